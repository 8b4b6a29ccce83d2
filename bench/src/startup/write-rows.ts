/** Adds keys to the store of a stopped member, which is several times cheaper than putting them. */
import { buckets, isOfflineBatchFull, lmdbBackendFactory } from '@quorate/backend';
import { noCrashPoints, noLease, silentLogger, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { rowKey, sealRecord } from '@quorate/mvcc';
import { encodeKeyValue, longLivedSlab } from '@quorate/proto';
import { crc32c } from '@quorate/wal';
import { scatteredKey } from '../generator/fill.ts';

const firstRevision = 2;

/** Writes one revision per key, in a scattered key order. The store must have no keys yet. */
export async function writeRows(
  dataDir: string,
  { keys, valueBytes }: { readonly keys: number; readonly valueBytes: number },
): Promise<void> {
  const world = { clock: nodeClock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const store = await lmdbBackendFactory({ ...world, directory: dataDir }).open('db');
  const [slab, value] = [longLivedSlab(), Buffer.alloc(valueBytes, 'v')];
  try {
    for (let i = 0; i < keys; i++) {
      const revision = firstRevision + i;
      const key = scatteredKey(i, 0, keys).toString('latin1');
      const fields = { key, createRevision: revision, modRevision: revision, version: 1, value, lease: noLease };
      const row = rowKey(revision, 0, false);
      store.put(buckets.key, row, sealRecord(row, encodeKeyValue(fields), crc32c, slab));
      if (isOfflineBatchFull(store.stagedCount, store.stagedBytes)) await store.commit().durable;
    }
  } finally {
    await store.close();
  }
}
