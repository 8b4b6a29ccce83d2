/**
 * One process of the shared-directory scenario. It increments the counter while it holds a lock of
 * its own and watches the counter, and exits with code 1 at the first failed call or wrong count.
 * It prints the duration of each increment, and closes its handle when its input ends.
 *
 * Usage: shared-dir-worker.mjs NAME OPTIONS_JSON
 */
import assert from 'node:assert/strict';
import { writeSync } from 'node:fs';
import { open } from 'quorate';

const [name, options] = process.argv.slice(2);
const db = await open({ ...JSON.parse(options), shared: true });
let isRunning = true;
process.stdin.on('end', () => (isRunning = false)).resume();

const watching = watchCounter();
await db.withLock(`locks/${name}`, async ({ signal }) => {
  for (let count = 1; isRunning; count++) {
    const startMs = performance.now();
    const { by } = await db.json.update('counter', ({ total, by } = { total: 0, by: {} }) => ({
      total: total + 1,
      by: { ...by, [name]: (by[name] ?? 0) + 1 },
    }));
    assert.equal(by[name], count, 'an increment was lost or duplicated');
    signal.throwIfAborted();
    // Synchronous, so that a killed process has reported every increment but its last.
    writeSync(1, `${Math.ceil(performance.now() - startMs)}\n`);
  }
});
await db.close();
await watching;

async function watchCounter() {
  let last;
  for await (const update of db.watch('counter')) {
    for (const { kv } of update.events ?? []) {
      const { total } = JSON.parse(kv.value);
      assert.equal(total, (last ?? total - 1) + 1, 'the watch missed or repeated a change');
      last = total;
    }
  }
}
