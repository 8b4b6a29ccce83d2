import { type Backend, buckets } from '@quorate/backend';
import { CorruptionError } from '@quorate/base';
import { type Codec, KvError, type KvErrorCode, Member, MemberAttributesSet, MemberRecord } from '@quorate/proto';
import fc from 'fast-check';
import { beforeEach, describe, expect, test } from 'vitest';
import type { MembershipChange } from './membership-change.ts';
import { MembershipStore, withHistoryMark } from './membership-store.ts';
import { dump, emptyBackend } from './testing/test-state-machine.ts';

const record = (id: bigint, more: Partial<MemberRecord> = {}): MemberRecord =>
  MemberRecord.create({ id, peerUrls: [`http://m${id}`], ...more });
const add = (id: bigint, more: Partial<MemberRecord> = {}, learnersMax = 0): MembershipChange => ({
  kind: 'add',
  member: record(id, more),
  learnersMax,
});

let backend: Backend;
let members: MembershipStore;

/** Members 1 and 2, learner 3; 4 was removed. */
beforeEach(async () => {
  backend = await emptyBackend();
  members = MembershipStore.open(backend);
  for (const id of [2n, 1n, 4n]) change(add(id));
  change(add(3n, { isLearner: true }));
  change({ kind: 'remove', id: 4n });
});

function change(one: MembershipChange): void {
  members.check(one);
  members.apply(one);
}

test('lists members by id, with an empty name for unstarted ones', () => {
  members.setAttributes(MemberAttributesSet.create({ memberId: 1n, name: 'one', clientUrls: ['http://c1'] }));
  expect(members.list()).toEqual([
    Member.create({ id: 1n, name: 'one', peerURLs: ['http://m1'], clientURLs: ['http://c1'] }),
    Member.create({ id: 2n, peerURLs: ['http://m2'] }),
    Member.create({ id: 3n, peerURLs: ['http://m3'], isLearner: true }),
  ]);
  expect(members.get(3n)).toMatchObject({ id: 3n, isLearner: true });
  expect(members.get(4n)).toBeUndefined();
  expect(members.wasRemoved(4n)).toBe(true);
  expect(members.wasRemoved(1n)).toBe(false);
});

describe('invalid changes', () => {
  test.each<[string, MembershipChange, KvErrorCode]>([
    ['adding a member twice', add(1n, { peerUrls: ['http://new'] }), 'memberExist'],
    ['re-adding a removed member', add(4n, { peerUrls: ['http://new'] }), 'memberNotFound'],
    ['a peer URL in use', add(5n, { peerUrls: ['http://new', 'http://m2'] }), 'peerUrlExist'],
    ['removing an unknown member', { kind: 'remove', id: 9n }, 'memberNotFound'],
    ['removing a member again', { kind: 'remove', id: 4n }, 'memberNotFound'],
    ['promoting a voter', { kind: 'promote', id: 1n }, 'memberNotLearner'],
    ['promoting an unknown member', { kind: 'promote', id: 9n }, 'memberNotFound'],
    ['URLs for an unknown member', { kind: 'update', id: 9n, peerUrls: [] }, 'memberNotFound'],
    ['exceeding the learner limit', add(5n, { isLearner: true }, 1), 'tooManyLearners'],
    ['URLs that another member uses', { kind: 'update', id: 1n, peerUrls: ['http://m2'] }, 'peerUrlExist'],
  ])('%s', (_name, one, code) => {
    const before = dump(backend);
    expect(() => members.check(one)).toThrow(new KvError(code));
    expect(dump(backend)).toBe(before);
  });
});

test('rejects removing the last voter, even if learners remain', () => {
  change({ kind: 'remove', id: 1n });
  expect(() => members.check({ kind: 'remove', id: 2n })).toThrow(new KvError('notEnoughStarted'));
  change({ kind: 'promote', id: 3n });
  change({ kind: 'remove', id: 2n });
  expect(members.list().map((member) => member.id)).toEqual([3n]);
});

test('counts learners, but not voters, against the limit in the change', () => {
  change(add(5n, { isLearner: true }, 2));
  change(add(6n));
  change(add(7n, { isLearner: true }));
  expect(() => members.check(add(8n, { isLearner: true }, 3))).toThrow(new KvError('tooManyLearners'));
});

test('keeps a member’s first incarnation, rejects a different one and ignores a missing one', () => {
  const says = (incarnation: bigint, name: string): void =>
    members.setAttributes(MemberAttributesSet.create({ memberId: 1n, name, incarnation }));
  expect(members.incarnationOf(1n)).toBe(0n);
  says(77n, 'one');
  expect(() => says(78n, 'wiped')).toThrow(new KvError('memberExist'));
  says(0n, 'renamed');
  expect(members.get(1n)?.name).toBe('renamed');
  change({ kind: 'update', id: 1n, peerUrls: ['http://moved'] });
  expect(MembershipStore.open(backend).incarnationOf(1n)).toBe(77n);
});

test('a learner stays a learner when its peer URLs change', () => {
  change({ kind: 'update', id: 3n, peerUrls: ['http://moved'] });
  expect(members.get(3n)).toMatchObject({ isLearner: true, peerURLs: ['http://moved'] });
});

test('promotes a learner, and replaces peer URLs even if they overlap the member’s old ones', () => {
  change({ kind: 'promote', id: 3n });
  change({ kind: 'update', id: 1n, peerUrls: ['http://m1', 'http://m1b'] });
  expect(members.get(3n)).toMatchObject({ isLearner: false });
  expect(members.get(1n)).toMatchObject({ peerURLs: ['http://m1', 'http://m1b'] });
});

test('ignores attributes from a removed member and rejects those from an unknown one', () => {
  const before = dump(backend);
  members.setAttributes(MemberAttributesSet.create({ memberId: 4n, name: 'late' }));
  expect(() => members.setAttributes(MemberAttributesSet.create({ memberId: 9n }))).toThrow(
    new KvError('memberNotFound'),
  );
  expect(dump(backend)).toBe(before);
});

test('persists the cluster version', () => {
  expect(members.clusterVersion).toBeUndefined();
  members.setClusterVersion('3.6.0');
  expect(MembershipStore.open(backend).clusterVersion).toBe('3.6.0');
});

test.each([
  [undefined, '3.7.0', false],
  ['3.7.0', '3.8.0', false],
  ['3.6.0', '3.7.0-history', true],
  ['3.7.0-history+kvd.0.2.0', '3.8.0-history', true],
  ['3.7.0-history', '3.6.0', true],
])('carries legacy history from cluster version %s to %s', (from, to, hasLegacyHistory) => {
  if (from !== undefined) members.setClusterVersion(from);
  const clusterVersion = to.slice(0, 5);
  expect(withHistoryMark(clusterVersion, members)).toBe(to);
  members.setClusterVersion(to);
  expect(MembershipStore.open(backend)).toMatchObject({ clusterVersion, hasLegacyHistory });
});

describe('the minimum kvd version', () => {
  const kvd2 = (): MembershipStore => MembershipStore.open(backend, '0.2.0');

  test('is stored independently of the cluster version and never decreases', () => {
    members = kvd2();
    expect(members.neededVersion).toBe('0.1.0');
    members.setClusterVersion('3.6.0+kvd.0.2.0');
    for (const version of ['3.6.0', '3.5.0', '3.6.0+kvd.0.1.5']) {
      members.setClusterVersion(version);
      expect(members).toMatchObject({ clusterVersion: version.slice(0, 5), neededVersion: '0.2.0' });
      expect(kvd2()).toMatchObject({ clusterVersion: version.slice(0, 5), neededVersion: '0.2.0' });
    }
  });

  test('stops an older member, both when it is set and when the store is opened', () => {
    const text = 'written by a later version: the cluster needs kvd 0.2.0; install a version that knows it';
    const before = dump(backend);
    expect(() => MembershipStore.open(backend, '0.1.9').setClusterVersion('3.6.0+kvd.0.2.0')).toThrow(text);
    expect(dump(backend)).toBe(before);
    kvd2().setClusterVersion('3.6.0+kvd.0.2.0');
    expect(() => MembershipStore.open(backend, '0.1.9')).toThrow(text);
  });

  test('detects a store on which kvd 0.1.0 skipped newer entries', () => {
    backend.put(buckets.cluster, 'clusterVersion', Buffer.from('3.6.0+kvd.0.2.0'));
    expect(kvd2).toThrow(CorruptionError);
    expect(kvd2).toThrow(
      'kvd 0.1.0 ran on this store and skipped entries that it does not support (decided=0.2.0, kept=0.1.0)',
    );
  });
});

test('stores a downgrade in etcd’s format until it ends', () => {
  expect(members.downgrade).toEqual({ enabled: false, targetVersion: '' });
  members.setDowngrade({ enabled: true, targetVersion: '3.5.0' });
  expect(backend.get(buckets.cluster, 'downgrade')?.toString()).toBe('{"target-version":"3.5.0","enabled":true}');
  expect(MembershipStore.open(backend).downgrade).toEqual({ enabled: true, targetVersion: '3.5.0' });
  members.setDowngrade({ enabled: false, targetVersion: '3.5.0' });
  expect(MembershipStore.open(backend).downgrade).toEqual({ enabled: false, targetVersion: '' });
});

test('list() returns a copy', () => {
  members.list()[0]!.peerURLs.push('http://other');
  expect(members.get(1n)?.peerURLs).toEqual(['http://m1']);
});

test('the backend matches the in-memory state after any sequence of accepted changes', async () => {
  const id = fc.bigInt({ min: 1n, max: 5n }).map((small) => (small === 5n ? 2n ** 64n - 1n : small));
  const url = fc.constantFrom('http://a', 'http://b', 'http://c');
  const changes: fc.Arbitrary<MembershipChange> = fc.oneof(
    fc
      .tuple(id, fc.array(url, { maxLength: 1 }), fc.boolean())
      .map(([one, peerUrls, isLearner]) => add(one, { peerUrls, isLearner })),
    id.map((one) => ({ kind: 'promote', id: one }) as const),
    id.map((one) => ({ kind: 'remove', id: one }) as const),
    fc
      .tuple(id, fc.array(url, { maxLength: 2 }))
      .map(([one, peerUrls]) => ({ kind: 'update', id: one, peerUrls }) as const),
  );
  await fc.assert(
    fc.asyncProperty(fc.array(changes), async (history) => {
      const kept = await emptyBackend();
      const store = MembershipStore.open(kept);
      for (const one of history) {
        try {
          store.check(one);
        } catch {
          continue;
        }
        store.apply(one);
      }
      const reopened = MembershipStore.open(kept);
      expect(reopened.list()).toEqual(store.list());
      const ids = [1n, 2n, 3n, 4n, 2n ** 64n - 1n];
      expect(ids.map((one) => reopened.wasRemoved(one))).toEqual(ids.map((one) => store.wasRemoved(one)));
      const urls = store.list().flatMap((member) => member.peerURLs);
      expect(new Set(urls).size, 'each peer URL belongs to one member').toBe(
        store.list().reduce((sum, member) => sum + new Set(member.peerURLs).size, 0),
      );
    }),
  );
});

test('reports an invalid member row as corruption', () => {
  backend.put(buckets.members, 'not hex', MemberRecord.encode(record(1n)));
  expect(() => MembershipStore.open(backend)).toThrow(CorruptionError);
});

test('reports an invalid downgrade row as corruption', () => {
  backend.put(buckets.cluster, 'downgrade', Buffer.from('{"enabled"'));
  expect(() => MembershipStore.open(backend)).toThrow(CorruptionError);
});

test('persists published member attributes and includes them in the member list', () => {
  const namesIn = ({ fields }: Pick<Codec<never>, 'fields'>): string[] => fields.map(({ json }) => json.toLowerCase());
  const said = namesIn(MemberAttributesSet).filter((name) => name !== 'memberid');
  expect(namesIn(MemberRecord)).toEqual(expect.arrayContaining(said));
  // Only members use these, so they stay out of etcd's Member message.
  const internal = ['incarnation', 'localreads'];
  expect(namesIn(Member)).toEqual(expect.arrayContaining(said.filter((name) => !internal.includes(name))));
});
