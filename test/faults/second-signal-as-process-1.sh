#!/bin/bash
# Repeatedly sends SIGTERM to a member that runs as PID 1 while a client has a watch open.
# Expected: the member exits.
. "${0%/*}/lib.bash"
wrap=("${process1[@]}")
one
js "$(child "$pid")" <<'JS'
import { Client } from 'quorate/client';
const client = new Client({ endpoints: ['127.0.0.1:23000'] });
const watcher = client.watch('a');
watcher.next().catch(() => {});
await watcher.created;
const main = Number(process.argv[2]);
const idle = new Int32Array(new SharedArrayBuffer(4));
try {
  // This client is blocked during the loop, so the member's graceful shutdown waits for it.
  for (let i = 0; i < 100; i++) {
    process.kill(main, 'SIGTERM');
    Atomics.wait(idle, 0, 0, 10);
  }
} catch {}
process.exit(0);
JS
ends "$pid" 10 || wrong "it still runs 10 s after the last signal"
right
