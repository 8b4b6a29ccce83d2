#!/usr/bin/env node
// Until it has a handler, this signal makes Node.js open a debugger, so nothing precedes this line.
process.on('SIGUSR1', () => {});
const [major, minor] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 19)) {
  console.error(`kvctl needs Node.js 20.19 or newer, this is ${process.version}`);
  process.exit(1);
}
// Node.js 22.8 and newer. Other users can write to the default location, so it is not used.
require('node:module').enableCompileCache?.(require('node:path').join(__dirname, '../../../dist/.compile-cache'));
require('../../../dist/kvctl.cjs').main();
