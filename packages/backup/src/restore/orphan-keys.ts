/**
 * Detaches keys from leases that do not exist. Old etcd versions left such keys, and etcd keeps them
 * without a lease when it starts. To a kvd member, they would be a violated invariant.
 */
import { type Backend, buckets, isOfflineBatchFull, type Row } from '@quorate/backend';
import { type Key, KeyMap, keyFromBytes, type LeaseId, noLease } from '@quorate/base';
import { recordOf, sealRecord, verifyChecksum } from '@quorate/mvcc';
import { KeyValue, longLivedSlab } from '@quorate/proto';
import type { Checksum } from '@quorate/server';

/** Rows read at a time. Each can be as large as a request. */
const pageRows = 32;

/**
 * Clears the lease in the latest version of each such key, and returns the keys. No revision changes,
 * and older versions keep their leases, which have usually expired.
 */
export async function detachOrphanKeys(store: Backend, checksum: Checksum): Promise<Key[]> {
  const rowKeys = new KeyMap<Key>();
  for (const row of versionsOf(store)) {
    const { key, lease } = KeyValue.decode(recordOf(row.value));
    // Rows are in revision order, and a tombstone has no lease.
    if (lease === noLease || hasLease(store, lease)) rowKeys.delete(keyFromBytes(key));
    else rowKeys.set(keyFromBytes(key), row.key);
  }
  const slab = longLivedSlab();
  const detached: Key[] = [];
  for (const [key, rowKey] of rowKeys) {
    const value = store.get(buckets.key, rowKey)!;
    // A new checksum must not hide corruption.
    verifyChecksum({ key: rowKey, value }, checksum);
    const record = KeyValue.encode({ ...KeyValue.decode(recordOf(value)), lease: noLease });
    store.put(buckets.key, rowKey, sealRecord(rowKey, record, checksum, slab));
    detached.push(key);
    if (isOfflineBatchFull(store.stagedCount, store.stagedBytes)) await store.commit().done;
  }
  return detached.sort();
}

function* versionsOf(store: Backend): Generator<Row> {
  for (let from = ''; ; ) {
    const rows = store.range(buckets.key, { from, limit: pageRows });
    yield* rows;
    if (rows.length < pageRows) return;
    from = `${rows.at(-1)!.key}\0`;
  }
}

function hasLease(store: Backend, id: LeaseId): boolean {
  const key = Buffer.allocUnsafe(8);
  key.writeBigUInt64BE(id);
  return store.get(buckets.lease, keyFromBytes(key)) !== undefined;
}
