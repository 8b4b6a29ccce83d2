import { ConsistentIndex, MembershipStore, readConsistentIndex, withNeeded } from '@quorate/apply';
import { type Backend, buckets, MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk, SeededRandom, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { compactionMarks, decodeMark, encodeMark, rowKey as rowKeyAt } from '@quorate/mvcc';
import { ConfState, KeyValue, LeaseRecord, MemberRecord } from '@quorate/proto';
import {
  computeClusterId,
  computeMemberId,
  epochMarker,
  epochOf,
  pendingEpochEntry,
  predecessorMarker,
} from '@quorate/server';
import { backupOf, fileOf, storedRow, streamBackupOf } from '@quorate/server/testing';
import { crc32c, verifyWal } from '@quorate/wal';
import { describe, expect, test } from 'vitest';
import { BackupError } from '../backup-error.ts';
import { type Restored, type RestoreOptions, restoreBackup } from './restore.ts';

const rowKey = '\0\0\0\0\0\0\0\x07_\0\0\0\0\0\0\0\0';
const row = storedRow(rowKey, KeyValue.encode(KeyValue.create({ key: Buffer.from('key') })));
const ids = ['http://a:1', 'http://b:1'].map((url) => computeMemberId([url], 'new'));
const members = ['a', 'b'].map((name) => ({ name, peerUrls: [`http://${name}:1`] }));

const newIndex = 1_000_000_003;
const nowMs = Date.UTC(2027, 0);
const clockAt = (wallMs: number) => Object.assign(new ManualClock(), { wallMs: () => wallMs });

/** A store of the old cluster at index 3 and term 2, with a row in each bucket. */
async function oldStore(): Promise<Backend> {
  const store = await new MemoryBackendFactory().open('db');
  const index = new ConsistentIndex(store);
  for (const term of [1, 1, 2]) index.moveTo({ index: index.index + 1, term });
  index.stage();
  index.setConfState(ConfState.create({ voters: [77n, 78n], learners: [79n] }));
  const list = MembershipStore.open(store);
  const member = MemberRecord.create({ id: 77n, name: 'old', peerUrls: ['http://a:1'], incarnation: 5n });
  list.apply({ kind: 'add', member, learnersMax: 0 });
  list.apply({ kind: 'add', member: { ...member, id: 78n, peerUrls: ['http://z:1'] }, learnersMax: 0 });
  list.apply({ kind: 'remove', id: 78n });
  list.setClusterVersion('3.6.0');
  for (const bucket of [buckets.alarm, buckets.lease, buckets.auth, buckets.authUsers, buckets.authRoles]) {
    store.put(bucket, 'row', Buffer.from(bucket.name));
  }
  store.put(buckets.key, rowKey, row);
  return store;
}

async function storeWithoutUsers(): Promise<Backend> {
  const store = await oldStore();
  store.remove(buckets.authUsers, 'row');
  return store;
}

interface Made extends Restored {
  readonly store: Backend;
  readonly disk: MemoryDisk;
}

async function restore(bytes: Buffer, more: Partial<RestoreOptions> = {}): Promise<Made> {
  const disk = new MemoryDisk();
  const backends = new MemoryBackendFactory();
  const restored = await restoreBackup({
    file: await fileOf(bytes),
    disk,
    backends,
    clock: new ManualClock(),
    random: new SeededRandom(1),
    logger: silentLogger,
    checksum: crc32c,
    name: 'b',
    members,
    clusterToken: 'new',
    skipHashCheck: false,
    bumpRevision: 0,
    ...more,
  });
  return { ...restored, disk, store: await backends.open('db') };
}

describe('restored directory', { timeout: 60_000 }, () => {
  test('has the member IDs of a bootstrap with the same flags, the term of the backup and a higher index', async () => {
    const made = await restore(await backupOf(await oldStore()));
    expect(made).toMatchObject({ memberId: ids[1], index: newIndex, revision: 7 });
    expect(made.clusterId).not.toBe(computeClusterId(ids));
    const { index, term, confState } = readConsistentIndex(made.store);
    expect({ index, term, voters: new Set(confState.voters), learners: confState.learners }).toEqual({
      index: newIndex,
      term: 2,
      voters: new Set(ids),
      learners: [],
    });
  });

  test('has a WAL for the new member that starts after the backup and is committed up to it', async () => {
    const { disk, clusterId, memberId } = await restore(await backupOf(await oldStore()));
    const report = await verifyWal({ disk, directory: 'wal', logger: silentLogger }, { committedAtLeast: newIndex });
    expect(report).toMatchObject({ snapshotIndex: newIndex, lastIndex: newIndex, commitIndex: newIndex, tornBytes: 0 });
    expect(report.metadata).toMatchObject({ clusterId, memberId });
  });

  test('lists the new members as unstarted, and drops old members, removed members and alarms', async () => {
    const { store } = await restore(await backupOf(await storeWithoutUsers()));
    const list = MembershipStore.open(store);
    expect(new Map(list.records().map((record) => [record.id, record]))).toEqual(
      new Map(
        members.map(({ peerUrls }, i) => [ids[i], MemberRecord.create({ id: ids[i]!, peerUrls: [...peerUrls] })]),
      ),
    );
    expect(list.removedIds()).toEqual([]);
    // The old cluster's version is not kept.
    expect(list.clusterVersion).toBe('3.7.0');
    expect(store.range(buckets.alarm, { from: '' })).toEqual([]);
  });

  test('of a single member supersedes the fleet that made the backup in a new epoch, which is pending', async () => {
    const fleetId = 2n ** 63n + 9n;
    const backup = await backupOf(await oldStore(), fleetId);
    const { store, disk, index } = await restore(backup, { members: members.slice(1) });
    const removedIds = MembershipStore.open(store).removedIds();
    expect(new Set(removedIds)).toEqual(
      new Set([77n, predecessorMarker(fleetId, 77n), epochMarker(epochOf(removedIds))]),
    );
    const { entries } = await verifyWal({ disk, directory: 'wal', logger: silentLogger });
    expect([pendingEpochEntry(entries)?.index, entries.length]).toEqual([index + 1, 2]);
  });

  test('of a single member has its own cluster ID and a higher index at each restore, even without a bump', async () => {
    const backup = await backupOf(await oldStore());
    const at = (ms: number) =>
      restore(backup, { members: members.slice(1), clock: clockAt(ms), random: new SeededRandom(ms % 7) });
    const [first, second] = [await at(nowMs), await at(nowMs + 1_000)];
    expect(second.clusterId).not.toBe(first.clusterId);
    expect(second.index).toBe(first.index + 200_000);
  });

  test('of several members has another cluster ID for another bump or other content', async () => {
    const other = await oldStore();
    other.put(buckets.authUsers, 'row', Buffer.from('another password'));
    const backup = await backupOf(await oldStore());
    const byTime = { bumpRevision: undefined, bumpTimeMs: nowMs };
    const all = await Promise.all([
      restore(backup),
      restore(backup, { bumpRevision: 1 }),
      restore(backup, byTime),
      restore(backup, { ...byTime, bumpTimeMs: nowMs + 1 }),
      restore(await backupOf(other), byTime),
    ]);
    expect(new Set(all.map(({ clusterId }) => clusterId)).size).toBe(all.length);
  });

  test.for<[string, Partial<RestoreOptions>, number]>([
    ['the clock for a single member', { members: members.slice(1) }, 6_307_200_000_000],
    ['1,000,000,000 if that clock is behind', { members: members.slice(1), clock: clockAt(0) }, 1_000_000_007],
    ['the time that several members are given', { bumpTimeMs: nowMs + 1 }, 6_307_200_000_200],
    ['the rate of a later recovery by 0.18.0', { bumpTimeMs: nowMs, laterRevision: 1.2e14 }, 126_144_000_000_000],
  ])('is bumped by default, by %s', async ([, options, revision]) => {
    const defaults = { bumpRevision: undefined, clock: clockAt(nowMs) };
    const made = await restore(await backupOf(await oldStore()), { ...defaults, ...options });
    expect([made.revision, decodeMark(made.store.get(buckets.meta, compactionMarks.scheduled)!)]).toEqual([
      revision,
      revision,
    ]);
  });

  test('is not created with a bump that exceeds the safe integers', async () => {
    const restored = restore(await backupOf(await oldStore()), { bumpRevision: Number.MAX_SAFE_INTEGER });
    await expect(restored).rejects.toThrow('exceeds the maximum revision');
  });

  test.each(['0.1.0', '0.10.0', '0.17.0'])('requires kvd 0.17.0 if the old cluster required %s', async (needed) => {
    const old = await storeWithoutUsers();
    MembershipStore.open(old).setClusterVersion(withNeeded('3.7.0', needed));
    const { store } = await restore(await backupOf(old));
    expect(MembershipStore.open(store)).toMatchObject({ neededVersion: '0.17.0', hasLegacyHistory: false });
  });

  test.each([
    ['the current version', backupOf],
    ['kvd 0.2.0', streamBackupOf],
  ])('keeps keys, leases, users and roles byte for byte from a backup of %s', async (_, save) => {
    const { store } = await restore(await save(await oldStore()));
    for (const bucket of [buckets.lease, buckets.auth, buckets.authUsers, buckets.authRoles]) {
      expect(store.range(bucket, { from: '' })).toEqual([{ key: 'row', value: Buffer.from(bucket.name) }]);
    }
    expect(store.range(buckets.key, { from: '' })).toEqual([{ key: rowKey, value: row }]);
    expect(store.get(buckets.meta, compactionMarks.scheduled)).toBeUndefined();
  });

  test('detaches live keys from nonexistent leases, and changes no other version', async () => {
    const old = await oldStore();
    old.remove(buckets.key, rowKey);
    old.put(buckets.lease, '\0\0\0\0\0\0\0\x05', LeaseRecord.encode(LeaseRecord.create({ id: 5n, ttl: 60 })));
    const rowsWith = (orphanLease: bigint) =>
      [
        { name: 'orphan', lease: 6n },
        { name: 'orphan', lease: orphanLease },
        { name: 'leased', lease: 5n },
        { name: 'rewritten', lease: 6n },
        { name: 'rewritten', lease: 0n },
        { name: 'expired', lease: 6n },
        { name: 'expired', lease: 0n, isTombstone: true },
      ].map(({ name, lease, isTombstone = false }, i) => {
        const key = rowKeyAt(i + 2, 0, isTombstone);
        const record = KeyValue.create({ key: Buffer.from(name), value: Buffer.from('v'), modRevision: i + 2, lease });
        return { key, value: storedRow(key, KeyValue.encode(record)) };
      });
    for (const { key, value } of rowsWith(6n)) old.put(buckets.key, key, value);
    const { store, detachedKeys, revision } = await restore(await backupOf(old));
    expect(store.range(buckets.key, { from: '' })).toEqual(rowsWith(0n));
    expect({ detachedKeys, revision }).toEqual({ detachedKeys: ['orphan'], revision: 8 });
  });

  test('marks everything below a bumped revision as compacted', async () => {
    const old = await oldStore();
    const once = await restore(await backupOf(old), { bumpRevision: 1_000 });
    expect(once.revision).toBe(1_007);
    expect(decodeMark(once.store.get(buckets.meta, compactionMarks.scheduled)!)).toBe(1_007);
    // The bump also starts from a compaction that removed the latest row.
    old.put(buckets.meta, compactionMarks.finished, encodeMark(50));
    expect(await restore(await backupOf(old), { bumpRevision: 10 })).toMatchObject({ revision: 60 });
  });

  test('is identical on all members except for the member ID and incarnation in the WAL', async () => {
    const bytes = await backupOf(await oldStore());
    const hostOf = (name: string, i: number) => ({ name, clock: clockAt(nowMs + i), random: new SeededRandom(i) });
    const all = await Promise.all(
      ['a', 'b'].map((name, i) => restore(bytes, { ...hostOf(name, i), bumpRevision: undefined, bumpTimeMs: nowMs })),
    );
    const rows = all.map(({ store }) => Object.values(buckets).map((bucket) => store.range(bucket, { from: '' })));
    expect(rows[0]).toEqual(rows[1]);
    expect(new Set(all.map(({ clusterId }) => clusterId)).size).toBe(1);
    expect(new Set(all.map(({ memberId }) => memberId)).size).toBe(2);
  });

  test('is not created from a file with a contradictory consistent index or from an empty store', async () => {
    const empty = await new MemoryBackendFactory().open('db');
    await expect(restore(await backupOf(empty))).rejects.toThrow(BackupError);
    const bytes = await streamBackupOf(await oldStore());
    bytes[60]! ^= 1;
    await expect(restore(bytes)).rejects.toThrow('checksum mismatch');
  });
});
