import { MembershipStore, type Release } from '@quorate/apply';
import { MemoryBackendFactory } from '@quorate/backend';
import { type MemberId, silentLogger } from '@quorate/base';
import { AlarmRequest, CompactionRequest, InternalRaftRequest, KvError, MemberRecord } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { FeatureGate } from './feature-gate.ts';

const release: Release = {
  version: '9.2.0',
  features: [{ name: 'compactions', since: '9.2.0', isIn: ({ compaction }) => compaction !== undefined }],
};
const compaction = InternalRaftRequest.create({ compaction: CompactionRequest.create({ revision: 1 }) });
const alarm = InternalRaftRequest.create({ alarm: AlarmRequest.create() });

/**
 * Sets up member 1 with voter 2 and learner 3, whose versions are in `programs`. Records proposals
 * and durable commits.
 */
async function setUp({ clusterVersion = '3.6.0', peerVersion = '3.6.0' } = {}) {
  const backend = await new MemoryBackendFactory().open('db');
  const members = MembershipStore.open(backend, release.version);
  for (const [i, name] of ['one', 'two', ''].entries()) {
    const member = MemberRecord.create({ id: BigInt(i + 1), name, peerUrls: [`http://m${i}`], isLearner: i === 2 });
    members.apply({ kind: 'add', member, learnersMax: 0 });
  }
  if (clusterVersion !== '') members.setClusterVersion(clusterVersion);
  const programs = new Map<MemberId, string>();
  const done: string[] = [];
  const peers = { programOf: (id: MemberId) => programs.get(id), versionOf: () => peerVersion };
  const commits = { commitDurably: async () => void done.push('durable') };
  const gate = new FeatureGate({
    memberId: 1n,
    runtime: { release, logger: silentLogger, peers } as never,
    state: () => ({ members, commits }) as never,
    reads: { confirm: (done: () => void) => done() } as never,
    proposals: {
      propose: ({ clusterVersionSet }, response) => {
        done.push(clusterVersionSet!.version);
        members.setClusterVersion(clusterVersionSet!.version);
        response({} as never, Buffer.alloc(0));
        return {} as never;
      },
    },
  });
  return { gate, programs, done, members };
}

test('rejects a new request type, naming the blocking members, until all voters and learners are connected and support it', async () => {
  const { gate, programs, done } = await setUp();
  const needs = 'etcdserver: not capable: all members must have kvd 9.2.0 or later; ';
  programs.set(2n, '9.1.0');
  await expect(gate.admit(compaction)).rejects.toEqual(new StatusError(9, `${needs}two has 9.1.0, 3 is not connected`));
  programs.set(2n, '9.2.0');
  await expect(gate.admit(compaction)).rejects.toEqual(new StatusError(9, `${needs}3 is not connected`));
  expect(() => gate.check(compaction)).toThrow(new KvError('notCapable'));
  expect(done).toEqual([]);
  await gate.admit(alarm);
  gate.check(alarm);
});

test('the first use of a feature durably raises the minimum version once, which still holds while members are down', async () => {
  const { gate, programs, done, members } = await setUp();
  for (const id of [2n, 3n]) programs.set(id, '9.3.0');
  await gate.admit(compaction);
  expect(done).toEqual(['3.6.0+kvd.9.2.0', 'durable']);
  expect(members.neededVersion).toBe('9.2.0');
  programs.clear();
  await gate.admit(compaction);
  gate.check(compaction);
  expect(done).toHaveLength(2);
});

test.each([
  ['', '3.7.0+kvd.9.2.0'],
  ['3.6.0', '3.7.0-history+kvd.9.2.0'],
  ['3.7.0', '3.7.0+kvd.9.2.0'],
])("cannot undo the leader's pending increase of the cluster version '%s'", async (clusterVersion, proposed) => {
  const { gate, programs, done } = await setUp({ clusterVersion, peerVersion: '3.7.4' });
  for (const id of [2n, 3n]) programs.set(id, '9.3.0');
  await gate.admit(compaction);
  expect(done).toEqual([proposed, 'durable']);
});

test.each([
  ['', ['3.7.0+kvd.0.17.0']],
  ['3.7.0+kvd.0.10.0', ['3.7.0+kvd.0.17.0']],
  ['3.6.0', ['3.7.0-history+kvd.0.17.0']],
  ['3.7.0-history+kvd.0.3.0', ['3.7.0-history+kvd.0.17.0']],
  ['3.7.0+kvd.0.17.0', []],
  ['3.7.0+kvd.9.2.0', []],
])("raises '%s' to the baseline version once, although members are down", async (clusterVersion, proposed) => {
  const { gate, done } = await setUp({ clusterVersion, peerVersion: '3.7.4' });
  await gate.requireBaselineVersion();
  await gate.requireBaselineVersion();
  expect(done).toEqual(proposed);
});
