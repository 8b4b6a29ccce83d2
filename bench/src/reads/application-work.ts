/**
 * Imitates an application's own work. It occupies threads without using the CPU, so that three
 * processes on a small host behave like three hosts.
 */
import { execFileSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';

const busyShare = 0.7;
const neverNotified = new Int32Array(new SharedArrayBuffer(4));

export function block(durationMs: number): void {
  Atomics.wait(neverNotified, 0, 0, durationMs);
}

/** Runs tasks with Poisson arrivals, one per event loop iteration, that keep the loop 70% busy. */
export async function runTasks(taskMs: number, untilMs: number): Promise<void> {
  const gapMs = (): number => (-Math.log(1 - Math.random()) * taskMs) / busyShare;
  for (let dueMs = performance.now() + gapMs(); dueMs < untilMs; dueMs += gapMs()) {
    const waitMs = dueMs - performance.now();
    await (waitMs > 0 ? sleep(waitMs) : setImmediate());
    block(taskMs);
  }
}

/** Occupies libuv's pool until the result is called. Opening a FIFO blocks until it has a writer. */
export function occupyPool(): () => Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-bench-pool-'));
  const fifo = join(directory, 'fifo');
  execFileSync('mkfifo', [fifo]);
  const { UV_THREADPOOL_SIZE: size = 4 } = process.env;
  const readers = Array.from({ length: Number(size) }, () => open(fifo, 'r'));
  return async () => {
    const writer = openSync(fifo, 'r+');
    for (const reader of await Promise.all(readers)) await reader.close();
    closeSync(writer);
    rmSync(directory, { recursive: true });
  };
}
