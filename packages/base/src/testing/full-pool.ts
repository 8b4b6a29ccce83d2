/** Occupies libuv's thread pool, as an application that hashes passwords does. It needs `mkfifo`. */
import { execFileSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { env } from 'node:process';

/** Blocks every thread until the result is called. Opening a FIFO blocks until it has a writer. */
export function fillThreadPool(): () => Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-full-pool-'));
  const fifo = join(directory, 'fifo');
  execFileSync('mkfifo', [fifo]);
  const readers = Array.from({ length: Number(env['UV_THREADPOOL_SIZE'] ?? 4) }, () => open(fifo, 'r'));
  return async () => {
    const writer = openSync(fifo, 'r+');
    for (const reader of await Promise.all(readers)) await reader.close();
    closeSync(writer);
    rmSync(directory, { recursive: true });
  };
}
