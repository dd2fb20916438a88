export default { serverExternalPackages: ['raftkv'] };
