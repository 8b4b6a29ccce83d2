import { ConsistentIndex, consistentIndexRow, MembershipStore } from '@quorate/apply';
import { type Backend, buckets, MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk, SeededRandom, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { rowKey } from '@quorate/mvcc';
import {
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  ConfState,
  InternalRaftRequest,
  KeyValue,
  LeaseGrantRequest,
  MemberRecord,
  PutRequest,
  User,
} from '@quorate/proto';
import { backupOf, storedRow } from '@quorate/server/testing';
import { crc32c } from '@quorate/wal';
import { expect, test } from 'vitest';
import { change, EtcdLogFiles, memberChange, message, snapshotFile } from '../testing/etcd-data.ts';
import { type Imported, importEtcd } from './import-etcd.ts';
import { initialClusterFromEtcd } from './new-cluster.ts';

const put = (key: string, value: string, lease = 0n): Buffer =>
  InternalRaftRequest.encode(
    InternalRaftRequest.create({ put: PutRequest.create({ key: Buffer.from(key), value: Buffer.from(value), lease }) }),
  );
const grant = InternalRaftRequest.encode(
  InternalRaftRequest.create({ leaseGrant: LeaseGrantRequest.create({ id: 5n, ttl: 60 }) }),
);
/** The v2 request with which a member of etcd 3.5 or earlier publishes its name. */
const oldRequest = message([
  [1, 77],
  [2, Buffer.from('PUT')],
  [3, Buffer.from('/0/members/7/attributes')],
]);

const m1 = { id: 7n, name: 'm1', peerUrls: ['http://a:1'], isLearner: false };
const m2 = { id: 8n, name: 'm2', peerUrls: ['http://b:1'], isLearner: false };
const m3 = { id: 9n, name: 'm3', peerUrls: ['http://c:1'], isLearner: false };

/** An etcd store without keys. */
async function storeAt(index: number, members: readonly Partial<MemberRecord>[] = [m1]): Promise<Backend> {
  const store = await new MemoryBackendFactory().open('db');
  const { key, value } = consistentIndexRow({ index, term: 1 });
  store.put(buckets.meta, key, value);
  new ConsistentIndex(store).setConfState(ConfState.create({ voters: [7n] }));
  const list = MembershipStore.open(store);
  for (const member of members) list.apply({ kind: 'add', member: MemberRecord.create(member), learnersMax: 0 });
  return store;
}

/** A WAL that starts by adding member 7. */
function logOfMember(): EtcdLogFiles {
  const log = new EtcdLogFiles();
  log.entry({ index: 1, type: 1, data: memberChange(change.add, 7n, { peerURLs: m1.peerUrls }) });
  return log;
}

interface ImportedHere extends Imported {
  readonly keys: string[];
  readonly store: Backend;
}

async function importOf(
  stores: Readonly<Record<string, Backend>>,
  log: EtcdLogFiles,
  snapshots: readonly ReturnType<typeof snapshotFile>[] = [],
): Promise<ImportedHere> {
  const source = new MemoryDisk();
  for (const [name, store] of Object.entries(stores)) {
    const file = await source.create(`snap/${name}`);
    await file.write(0, (await backupOf(store)).subarray(0, -32));
  }
  for (const { name, bytes } of snapshots) await (await source.create(`snap/${name}`)).write(0, bytes);
  await log.write(source, 'wal');
  const backends = new MemoryBackendFactory();
  const imported = await importEtcd({
    source,
    storeDirectory: 'snap',
    logDirectory: 'wal',
    disk: new MemoryDisk(),
    backends,
    // Loading the index of a store with keys yields to the event loop.
    clock: Object.assign(new ManualClock(), { soon: (callback: () => void) => void setImmediate(callback) }),
    random: new SeededRandom(1),
    logger: silentLogger,
    checksum: crc32c,
    clusterToken: 'etcd-cluster',
    hashPassword: async (password) => `hash of ${password}`,
    initialClusterFor: (old) => initialClusterFromEtcd(old, { name: '', initialCluster: '', advertisePeerUrls: '' }),
  });
  const store = await backends.open('db');
  const keys = store.range(buckets.key, { from: '' }).map(({ value }) => value.toString('latin1', 6, 7));
  return { ...imported, keys, store };
}

test('applies entries that are only in etcd’s WAL, and skips those that do not affect the state', async () => {
  const log = logOfMember();
  log.entry({ index: 2 });
  log.entry({ index: 3, data: oldRequest });
  log.entry({ index: 4, data: put('a', '1') });
  log.entry({ index: 5, data: Buffer.concat([message([[1, 99n]]), grant]) });
  log.entry({ index: 6, data: put('b', '2', 5n) });
  log.entry({ index: 7, data: put('c', '3', 6n) });
  log.entry({ index: 8, term: 3, data: message([[1300, message([[1, Buffer.from('3.5.0')]])]]) });
  log.commit(6);
  const { keys, revision, last, index, old } = await importOf({ db: await storeAt(2) }, log);
  // Lease 6 does not exist, so etcd rejected this put too.
  expect({ keys, revision, last, index }).toEqual({
    keys: ['a', 'b'],
    revision: 3,
    last: { term: 3, index: 8 },
    index: 8,
  });
  expect(old).toEqual({ memberId: 7n, members: [m1] });
});

test('uses a snapshot received from the etcd leader instead of the store if the WAL records it', async () => {
  const log = logOfMember();
  log.snapshot(20);
  log.commit(20);
  log.entry({ index: 21, data: put('x', '1') });
  const received = { '0000000000000014.snap.db': await storeAt(20), '0000000000000019.snap.db': await storeAt(25) };
  const snapshots = [snapshotFile(20, { voters: [7n] }), snapshotFile(25, { voters: [9n] })];
  const imported = await importOf({ db: await storeAt(1), ...received }, log, snapshots);
  expect(imported).toMatchObject({ keys: ['x'], index: 21, old: { members: [m1] } });
});

test('takes the membership from the latest snapshot file and the WAL, not from the store', async () => {
  const log = logOfMember();
  for (const index of [2, 3, 4]) log.entry({ index });
  // The store includes this change, but not the next two.
  log.entry({ index: 5, type: 1, data: memberChange(change.remove, 9n) });
  log.entry({ index: 6, type: 1, data: memberChange(change.update, 7n, { peerURLs: ['http://a:2'] }) });
  log.entry({ index: 7, type: 1, data: memberChange(change.remove, 11n) });
  const old = { id: 10n, name: 'm4', peerUrls: ['http://d:1'] };
  const gone = { id: 11n, name: 'm5', peerUrls: ['http://e:1'] };
  const snapshots = [snapshotFile(2, { voters: [7n, 10n] }), snapshotFile(4, { voters: [7n, 8n, 9n, 11n] })];
  const corrupted = { ...snapshotFile(5, { voters: [10n] }), bytes: Buffer.from([8, 1, 18, 0]) };
  const imported = await importOf({ db: await storeAt(5, [m1, m2, old, gone]) }, log, [...snapshots, corrupted]);
  expect(imported.old.members).toEqual([{ ...m1, peerUrls: ['http://a:2'] }, m2]);
});

test('keeps learners as learners, and promoted learners as voters', async () => {
  const log = logOfMember();
  log.entry({ index: 2, type: 1, data: memberChange(change.addLearner, 8n, { peerURLs: m2.peerUrls }) });
  log.entry({ index: 3, type: 1, data: memberChange(change.addLearner, 9n, { peerURLs: m3.peerUrls }) });
  log.entry({ index: 4, type: 1, data: memberChange(change.add, 9n, { isPromote: true }) });
  const stored = [m1, { ...m2, isLearner: true }, { ...m3, isLearner: true }];
  const { old, store } = await importOf({ db: await storeAt(4, stored) }, log);
  expect(old.members).toEqual([m1, { ...m2, isLearner: true }, m3]);
  const members = MembershipStore.open(store).records();
  const learner = members.find(({ peerUrls }) => peerUrls.includes('http://b:1'))!;
  expect(members.filter(({ isLearner }) => isLearner)).toEqual([learner]);
  const { voters, learners } = new ConsistentIndex(store).confState;
  expect({ voters: voters.length, learners }).toEqual({ voters: 2, learners: [learner.id] });
});

test('falls back to the store’s member list without a snapshot file or the start of the WAL', async () => {
  const log = new EtcdLogFiles(7n, 5);
  log.entry({ index: 5 });
  log.entry({ index: 6, type: 1, data: memberChange(change.remove, 8n) });
  expect((await importOf({ db: await storeAt(5, [m1, m2, m3]) }, log)).old.members).toEqual([m1, m3]);
});

test('hashes a plaintext password that is only in an etcd 3.4 WAL', async () => {
  const log = logOfMember();
  const add = { authUserAdd: AuthUserAddRequest.create({ name: 'app', password: 'secret' }) };
  const set = { authUserChangePassword: AuthUserChangePasswordRequest.create({ name: 'ops', password: 'new' }) };
  const hashed = { authUserAdd: AuthUserAddRequest.create({ name: 'ops', hashedPassword: 'b2xk' }) };
  for (const [i, request] of [add, hashed, set].entries()) {
    log.entry({ index: i + 2, data: InternalRaftRequest.encode(InternalRaftRequest.create(request)) });
  }
  const { store } = await importOf({ db: await storeAt(1) }, log);
  const users = store.range(buckets.authUsers, { from: '' }).map(({ value }) => User.decode(value));
  expect(users.map(({ name, password }) => `${name}: ${password}`)).toEqual([
    'app: hash of secret',
    'ops: hash of new',
  ]);
});

test('assigns different cluster IDs to members imported from WALs with different last entries', async () => {
  const clusterOf = async (lastTerm: number): Promise<bigint> => {
    const log = new EtcdLogFiles();
    log.entry({ index: 1, term: lastTerm });
    return (await importOf({ db: await storeAt(0, [m1, m2]) }, log, [snapshotFile(0, { voters: [7n, 8n] })])).clusterId;
  };
  expect(await clusterOf(2)).toBe(await clusterOf(2));
  expect(await clusterOf(2)).not.toBe(await clusterOf(3));
});

test('rejects an unknown request type and suggests a workaround', async () => {
  const log = logOfMember();
  log.entry({ index: 2, data: message([[1400, Buffer.from('news')]]) });
  await expect(importOf({ db: await storeAt(0) }, log)).rejects.toThrow(
    /^entry 2 of etcd's log cannot be applied \(unknown request 1400.*\); restart etcd .* save a snapshot/,
  );
});

test('detaches a key from a nonexistent lease before it applies the WAL', async () => {
  const db = await storeAt(1);
  const key = rowKey(2, 0, false);
  const record = KeyValue.create({ key: Buffer.from('a'), createRevision: 2, modRevision: 2, version: 1, lease: 6n });
  db.put(buckets.key, key, storedRow(key, KeyValue.encode(record)));
  const log = logOfMember();
  log.entry({ index: 2, data: put('b', '1') });
  log.commit(2);
  expect(await importOf({ db }, log)).toMatchObject({ keys: ['a', 'b'], detachedKeys: ['a'] });
});
