export default { serverExternalPackages: ['raftkv'], output: 'standalone' };
