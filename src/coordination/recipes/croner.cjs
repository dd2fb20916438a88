// Only CommonJS can load a package on demand and synchronously in a way that bundlers understand.
exports.loadCroner = () => require('croner');
