import type { Gauge, MemberId, MetricSpec } from '@quorate/base';
import { silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { DowngradeInfo, type InternalRaftRequest, KvError } from '@quorate/proto';
import { Role } from '@quorate/raft';
import { expect, test } from 'vitest';
import type { ProposalDone } from '../consensus/proposals.ts';
import { ClusterVersion, type ClusterVersionOptions } from './cluster-version.ts';

/** Sets up member 1 of 3. Its proposals queue up in `proposed`. */
function setUp({ lastIndex = 1 } = {}) {
  const clock = new ManualClock();
  const members = {
    clusterVersion: undefined as string | undefined,
    downgrade: DowngradeInfo.create(),
    hasLegacyHistory: false,
    isNewCluster: false,
    count: 3,
    records: () => [{ id: 1n }, { id: 2n }, { id: 3n }].slice(0, members.count),
    removedIds: (): MemberId[] => [],
  };
  const versions = new Map<MemberId, string>();
  const leadership = { isLeader: true, onChange: (run: (leader: MemberId) => void) => listeners.push(run) };
  const listeners: ((leader: MemberId) => void)[] = [];
  const proposed: { request: InternalRaftRequest; done: ProposalDone; term: number }[] = [];
  const shown = new Map<string, number>();
  const meter = {
    ...silentMeter,
    gauge: ({ labels }: MetricSpec): Gauge => {
      const label = labels!['cluster_version']!;
      return { set: (value: number) => void shown.set(label, value) };
    },
  };
  const live = { appliedIndex: 0, isServing: true, state: { members } };
  const options = {
    memberId: 1n,
    runtime: { clock, logger: silentLogger, meter, peers: { versionOf: (id: MemberId) => versions.get(id) } },
    leadership,
    proposals: {
      propose: (request: InternalRaftRequest, done: ProposalDone, term: number) =>
        proposed.push({ request, done, term }),
    },
    consensus: { rawNode: { role: Role.leader, term: 7, lastIndex } },
    live,
  };
  const version = new ClusterVersion(options as unknown as ClusterVersionOptions);
  const tick = (): void => {
    clock.advance(1_000);
    version.tick();
  };
  /** Applies the queued proposals and returns their descriptions. */
  const applied = (): string[] =>
    proposed.splice(0).map(({ request, done, term }) => {
      if (request.clusterVersionSet !== undefined)
        members.clusterVersion = request.clusterVersionSet.version.slice(0, 5);
      if (request.downgradeInfoSet !== undefined) members.downgrade = request.downgradeInfoSet;
      done({} as never, Buffer.alloc(0));
      return `${request.clusterVersionSet?.version ?? 'downgrade over'} in term ${term}`;
    });
  return { live, leadership, listeners, members, versions, proposed, shown, tick, applied };
}

test('a new leader immediately proposes the cluster version once, bound to its term', () => {
  const { listeners, proposed, tick, applied } = setUp();
  listeners[0]!(1n);
  tick();
  expect(proposed).toHaveLength(1);
  expect(applied()).toEqual(['3.7.0+kvd.0.17.0 in term 7']);
  tick();
  expect(proposed).toEqual([]);
});

test('marks legacy history that is found only in the entries of earlier terms', () => {
  const { live, members, versions, tick, applied } = setUp({ lastIndex: 5 });
  versions.set(2n, '3.7.4').set(3n, '3.7.4');
  tick();
  expect(applied()).toEqual([]);
  Object.assign(members, { clusterVersion: '3.6.0', hasLegacyHistory: true });
  live.appliedIndex = 5;
  tick();
  expect(applied()).toEqual(['3.7.0-history in term 7']);
});

test.each([
  ['the only member that a new cluster ever had', { isNewCluster: true, count: 1 }, ['3.7.0 in term 7']],
  ['a store of unknown origin', { isNewCluster: false, count: 1 }, []],
  ['one of several members', { isNewCluster: true, count: 3 }, []],
  ['the last of several members', { isNewCluster: true, count: 1, removedIds: () => [2n] }, []],
])('removes the legacy history mark only if it must be a mistake: %s', (_name, origin, proposals) => {
  const { members, versions, tick, applied } = setUp();
  versions.set(2n, '3.7.4').set(3n, '3.7.4');
  Object.assign(members, { clusterVersion: '3.7.0', hasLegacyHistory: true, ...origin });
  tick();
  expect(applied()).toEqual(proposals);
});

test('a canceled downgrade does not mark the history as legacy', () => {
  const { members, versions, tick, applied } = setUp();
  versions.set(2n, '3.7.4').set(3n, '3.7.4');
  members.clusterVersion = '3.7.0';
  tick();
  Object.assign(members, { clusterVersion: '3.6.0', hasLegacyHistory: true });
  tick();
  expect(applied()).toEqual(['3.7.0 in term 7']);
});

test('only the leader proposes the cluster version', () => {
  const { leadership, tick, proposed } = setUp();
  leadership.isLeader = false;
  tick();
  expect(proposed).toEqual([]);
});

test('retries a rejected cluster version proposal', () => {
  const { proposed, tick, applied } = setUp();
  tick();
  proposed.splice(0)[0]!.done(new KvError('leaderChanged'), Buffer.alloc(0));
  tick();
  expect(applied()).toEqual(['3.7.0+kvd.0.17.0 in term 7']);
});

test('raises the cluster version once all members report a higher version', () => {
  const { members, versions, tick, applied } = setUp();
  members.clusterVersion = '3.5.0';
  versions.set(2n, '3.6.0');
  tick();
  expect(applied()).toEqual([]);
  versions.set(3n, '3.5.9');
  tick();
  expect(applied()).toEqual([]);
  versions.set(3n, '3.6.2');
  tick();
  expect(applied()).toEqual(['3.6.0 in term 7']);
});

test('a downgrade lowers the version and canceling it restores it; the metric shows one version', () => {
  const { members, versions, shown, tick, applied } = setUp();
  versions.set(2n, '3.6.1').set(3n, '3.6.1');
  members.clusterVersion = '3.6.0';
  tick();
  members.downgrade = { enabled: true, targetVersion: '3.5.0' };
  tick();
  expect(applied()).toEqual(['3.5.0 in term 7']);
  tick();
  expect([...shown]).toEqual([
    ['3.6', 0],
    ['3.5', 1],
  ]);
  expect(applied()).toEqual([]);
  members.downgrade = DowngradeInfo.create();
  tick();
  expect(applied()).toEqual(['3.6.0 in term 7']);
  tick();
  expect([...shown]).toEqual([
    ['3.6', 1],
    ['3.5', 0],
  ]);
});
