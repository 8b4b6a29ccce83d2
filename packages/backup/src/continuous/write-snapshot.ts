/**
 * Writes a state as a snapshot file (`backup export`, `backup restore`) that kvctl and etcd's tools
 * can restore. Each key has one version and no history. It has the leases of the full backup, and
 * those granted later that a key uses.
 */
import type { DiskFile, LeaseId } from '@quorate/base';
import { deadlineOf } from '@quorate/lease';
import { compactionMarks, encodeMark, rowKey } from '@quorate/mvcc';
import { LeaseRecord, readKeyValueLease } from '@quorate/proto';
import { type BoltRow, PagePacker, SnapshotWriter } from '@quorate/snapshot';
import { accessBuckets, accessRows } from './access-state.ts';
import { bucketNames, type FullBackup } from './full-backup.ts';
import type { StateAt } from './state-at.ts';

/**
 * TTL in seconds for a lease that was gone before its TTL could be fetched. A restore warns about its
 * keys, which expire soon unless a client renews the lease.
 */
export const unknownLeaseTtl = 60;

/** Receives buckets sorted by name, each with its rows sorted by key. */
interface RowTarget {
  beginBucket(name: string): void;
  add(key: string, value: Buffer): void;
}

/** Writes the snapshot to an empty file, and syncs it. */
export async function writeSnapshot(state: StateAt, file: DiskFile): Promise<void> {
  let sizeBytes = 0;
  for await (const piece of snapshotPieces(state)) {
    await file.write(sizeBytes, piece);
    sizeBytes += piece.length;
  }
  await file.sync();
}

/** Yields the bytes of the snapshot. The last piece is the SHA-256 of the others. */
export async function* snapshotPieces(state: StateAt): AsyncGenerator<Buffer, void, undefined> {
  const packer = new PagePacker();
  const lengths = {
    beginBucket: (name: string) => packer.beginBucket(name),
    add: (key: string, value: Buffer) => packer.add(key, value.length),
  };
  for await (const _ of exportRows(state, lengths));
  const writer = new SnapshotWriter(packer.finish());
  for await (const _ of exportRows(state, writer)) yield* writer.take();
  writer.finish();
  yield* writer.take();
  yield writer.trailer();
}

/** Yields after each batch, so that the caller can drain the output of `target`. */
async function* exportRows(state: StateAt, target: RowTarget): AsyncGenerator<void, void, undefined> {
  const { full, access } = state;
  const names = new Set([...full.buckets, ...Object.values(bucketNames), ...(access ? accessBuckets : [])]);
  const leases = await leaseRows(full);
  for (const name of [...names].sort()) {
    target.beginBucket(name);
    if (name === bucketNames.keys) {
      for await (const versions of state.versions()) {
        for (const { main, sub, record } of versions) {
          target.add(rowKey(main, sub, false), record);
          const lease = full.decode(() => readKeyValueLease(record));
          addLease(leases, lease, state);
        }
        yield;
      }
    } else if (name === bucketNames.leases) {
      addInOrder(target, leases);
    } else if (name === bucketNames.meta) {
      addInOrder(target, await metaRows(state));
    } else if (access !== undefined && accessBuckets.includes(name)) {
      addInOrder(target, accessRows(access, name));
    } else {
      for await (const rows of full.rows(name)) {
        for (const { key, value } of rows) target.add(key, value);
        yield;
      }
    }
  }
}

type Rows = Map<string, Buffer>;

/** Renewals are not recorded, so a remaining TTL holds only for a lease with a deadline, which is never renewed. */
async function leaseRows(full: FullBackup): Promise<Rows> {
  const rows = await copyOf(full.rows(bucketNames.leases));
  for (const [key, value] of rows) {
    const { id, ttl } = full.decode(() => LeaseRecord.decode(value));
    if (deadlineOf(id, ttl) === undefined) rows.set(key, LeaseRecord.encode(LeaseRecord.create({ id, ttl })));
  }
  return rows;
}

function addLease(rows: Rows, id: LeaseId, { leases }: StateAt): void {
  if (id === 0n || leases.isInFull(id)) return;
  const record = LeaseRecord.create({ id, ttl: leases.ttlOf(id) ?? unknownLeaseTtl });
  rows.set(uint64(id).toString('latin1'), LeaseRecord.encode(record));
}

/**
 * Marks everything before the state's revision as compacted. The log index depends only on the
 * revision, not on the full backup used: members restored to different indexes could not form a
 * cluster.
 */
async function metaRows({ full, revision }: StateAt): Promise<Rows> {
  const rows = await copyOf(full.rows(bucketNames.meta));
  for (const mark of Object.values(compactionMarks)) rows.set(mark, encodeMark(revision));
  rows.set('consistent_index', uint64(revision));
  rows.set('term', uint64(1));
  return rows;
}

function uint64(value: number | bigint): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)));
  return bytes;
}

async function copyOf(pages: AsyncIterable<readonly BoltRow[]>): Promise<Rows> {
  const copy: Rows = new Map();
  for await (const rows of pages) for (const { key, value } of rows) copy.set(key, Buffer.from(value));
  return copy;
}

function addInOrder(target: RowTarget, rows: Rows): void {
  for (const [key, value] of [...rows].sort(([a], [b]) => (a < b ? -1 : 1))) target.add(key, value);
}
