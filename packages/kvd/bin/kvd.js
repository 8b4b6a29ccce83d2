#!/usr/bin/env node
// Until it has a handler, this signal makes Node.js open a debugger, so nothing precedes this line.
process.on('SIGUSR1', () => {});
const [major, minor] = process.versions.node.split('.').map(Number);
if (major < 20 || (major === 20 && minor < 19)) {
  console.error(`kvd needs Node.js 20.19 or newer, this is ${process.version}`);
  process.exit(1);
}
// This file is CommonJS because the libuv thread pool must be sized before its first use, and the
// ES module loader already uses it. WAL syncs, store commits and DNS lookups share the pool.
process.env.UV_THREADPOOL_SIZE ??= '8';

// Node.js 22.8 and newer. Other users can write to the default location, so it is not used.
const { enableCompileCache, flushCompileCache } = require('node:module');
enableCompileCache?.(require('node:path').join(__dirname, '../../../dist/.compile-cache'));
void import('../../../dist/kvd.js').then(async (program) => {
  const isServing = await program.main(process.argv.slice(2), process.env);
  if (!isServing) return;
  setTimeout(() => {
    // Node.js writes the cache only on exit, which would be too late for a restart after a crash.
    flushCompileCache?.();
    // Delayed until after startup: once a flag changes, V8 rejects all cached code.
    program.tuneGarbageCollection();
  }, 1_000).unref();
});
