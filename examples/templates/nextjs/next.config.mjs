export default {
  serverExternalPackages: ['quorate'],
  output: 'standalone',
};
