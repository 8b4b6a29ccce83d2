/**
 * A preload module (`--import`) that writes heap snapshots to the HEAP_SNAPSHOTS directory on
 * SIGUSR2 (all threads) and at exit (main thread). The file `written` marks that a signal has been
 * handled.
 */
import { createWriteStream, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { writeHeapSnapshot } from 'node:v8';
import threads from 'node:worker_threads';

const folder = process.env['HEAP_SNAPSHOTS'];

if (threads.isMainThread && folder !== undefined) {
  const workers = [];
  threads.Worker = class extends threads.Worker {
    constructor(...args) {
      super(...args);
      workers.push(this);
    }
  };
  syncBuiltinESMExports();
  const writeOwn = (when) => writeHeapSnapshot(join(folder, `${process.pid}-${when}.heapsnapshot`));
  process.on('SIGUSR2', async () => {
    writeOwn('running');
    for (const [i, worker] of workers.entries()) {
      const snapshot = await worker.getHeapSnapshot();
      await pipeline(snapshot, createWriteStream(join(folder, `${process.pid}-worker-${i}.heapsnapshot`)));
    }
    writeFileSync(join(folder, 'written'), '');
  });
  process.on('exit', () => writeOwn('end'));
}
