#!/usr/bin/env node
const [major, minor] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 19)) {
  console.error(`kvd needs Node.js 20.19 or newer, this is ${process.version}`);
  process.exit(1);
}
// CommonJS (see package.json beside this file), because the size of libuv's thread pool must be set before anything uses it, and
// Node's loader of ES modules already does. The pool is shared by syncs of the log, commits of the store and name look-ups.
process.env.UV_THREADPOOL_SIZE ??= '8';
const { setFlagsFromString } = require('node:v8');
// The young generation is collected on this thread alone: little of it survives, and to wake helpers for that costs more CPU than it
// saves time, on cores that other members, clients and the kernel want too.
setFlagsFromString('--no-parallel-scavenge');

const { loadProgram } = require('../dist/run-program.cjs');
const { exports: program, keepCompiled } = loadProgram(require.resolve('../dist/program.cjs'));
program.main(process.argv.slice(2), process.env).then((isServing) => {
  // By then it has answered those who waited for it.
  if (isServing) setTimeout(settle, 1_000).unref();
});

function settle() {
  // A first start compiles nothing of what reads the data, catches up with others or answers clients.
  keepCompiled({ grows: true });
  // Last: it changes a flag of V8, which then refuses what was compiled before, Node's own modules included.
  program.leaveHeapRoom();
}
