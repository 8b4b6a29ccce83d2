import { BootstrapPeer, BootstrapState, Member, PeerMember } from '@quorate/proto';
import {
  computeClusterId,
  computeMemberId,
  kvdSettingNames,
  memberDefaults,
  predecessorMarker,
  servedMarker,
} from '@quorate/server';
import { describe, expect, test } from 'vitest';
import {
  decideStart,
  decideToContinue,
  dependsOnNeighbors,
  type MemberDirectory,
  mustConfirmRecovery,
  type Neighbors,
  noNeighbors,
} from './directory-rules.ts';
import { standalonePeerUrl } from './formation-config.ts';
import type { Lineage } from './lineage.ts';
import type { FoundReplica } from './peer-search.ts';
import type { StartSettings } from './start-settings.ts';

const urlOf = (id: bigint): string => `http://h${id}:2380`;
const member = (id: bigint): PeerMember => PeerMember.create({ id, peerUrls: [urlOf(id)], incarnation: 10n + id });
const voter = { clusterId: 7n, memberId: 1n, incarnation: 11n, members: [1n, 2n, 3n].map(member) };
const soleVoter = { ...voter, members: [member(1n)] };
const standalone = { ...voter, members: [{ ...member(1n), peerUrls: [standalonePeerUrl] }] };

function settings(hosts: readonly bigint[], more: Partial<StartSettings> = {}): StartSettings {
  const initialCluster = hosts.map((id) => ({ name: `h${id}`, peerUrls: [urlOf(id)] }));
  return { ...memberDefaults, name: `h${hosts[0]}`, initialCluster, ...more };
}

function fleet(host = 1n, voters = 3): StartSettings {
  const discovery = { expected: voters, rejoins: true, fleet: { voters, graceMs: 60_000 } };
  return settings([host], { embedded: 'clustered', discovery });
}

function running(more: Partial<FoundReplica> = {}): FoundReplica {
  const identity = { clusterId: 8n, memberId: 5n, incarnation: 15n };
  const view = { members: [4n, 5n, 6n].map(member), leader: 5n, appliedIndex: 9, neededVersion: '0.1.0' };
  return { ...identity, ...view, url: urlOf(5n), isListed: true, ...more };
}

function directoryOf(own: Lineage): MemberDirectory {
  const members = own.members.map(({ id }) => Member.create({ id }));
  return { kind: 'member', ...own, stored: { members, appliedIndex: 9 } };
}

function decide(own: Lineage, given: StartSettings, neighbors: Partial<Neighbors> = {}): string {
  const found = dependsOnNeighbors(directoryOf(own), given) ? { ...noNeighbors, ...neighbors } : noNeighbors;
  const decision = decideStart(directoryOf(own), given, found, kvdSettingNames);
  return decision.at === 'reject' ? decision.reason : decision.at;
}

const secondCluster = /lead to another cluster/;

test('a pending restore with one seat is rejected next to another cluster, but a member that has served is not', () => {
  const neighbors = { running: [running()] };
  expect(decide({ ...soleVoter, isRecoveryPending: true }, fleet(1n, 1), neighbors)).toMatch(secondCluster);
  expect(decide(soleVoter, fleet(1n, 1), neighbors)).toBe('start');
});

describe('a standalone store that joins a fleet', () => {
  const client = (clusterId: bigint): BootstrapState =>
    BootstrapState.create({ clusterId, own: BootstrapPeer.create({ peerUrls: [urlOf(9n)] }) });
  const otherStandalone = running({ ...standalone, incarnation: 99n, members: [], leader: 0n });

  test.each<[string, Partial<Neighbors>]>([
    ['a voter of another cluster', { running: [running()] }],
    ['one that has no leader', { running: [running({ leader: 0n })] }],
    ['a replica of another cluster without a seat', { others: [client(8n)] }],
    ['a fleet that grew from another standalone store', { running: [running({ clusterId: 7n })] }],
    ['another standalone store that is starting', { starting: [{ ...otherStandalone, startupId: 1n }] }],
  ])('is rejected if it finds %s', (_name, neighbors) => {
    expect(decide(standalone, fleet(), neighbors)).toMatch(secondCluster);
  });

  test('starts next to empty replicas, and to learners that it added before a crash', () => {
    const learner = running({ clusterId: 7n, members: [] });
    expect(decide(standalone, fleet(), { others: [client(0n), client(7n)], running: [learner] })).toBe('start');
  });
});

describe('a recovery or a restore', () => {
  const recovered = { ...soleVoter, epoch: 5, removedIds: [2n, 3n, predecessorMarker(8n, 2n)] };
  const pending = { ...recovered, isRecoveryPending: true };
  const second = { ...pending, removedIds: [2n, 3n, servedMarker(3)] };
  const old = running({ ...voter, memberId: 2n, incarnation: 12n, leader: 3n, epoch: 1 });
  const learners = old.members.map((one) => ({ ...one, isLearner: one.id === 2n }));

  test.each<[string, Lineage, Partial<FoundReplica>, RegExp]>([
    ['yields to an old quorum while it is pending', pending, {}, /Abandon a recovery/],
    ['starts next to one that an earlier recovery has superseded', second, {}, /^start$/],
    ['yields to the quorum of that earlier recovery', second, { epoch: 3 }, /Abandon a recovery/],
    ['starts next to one once it has served', recovered, {}, /^start$/],
    ['starts next to an old voter without a leader', pending, { leader: 0n }, /^start$/],
    ['starts next to an old learner, which never forgets its leader', pending, { members: learners }, /^start$/],
    ['starts next to a quorum that is not listed', pending, { isListed: false }, /^start$/],
    ['yields to the fleet of its backup while it is pending', pending, { clusterId: 8n }, secondCluster],
    ['starts next to that fleet once it has served', recovered, { clusterId: 8n }, /^start$/],
  ])('%s', (_name, own, other, expected) => {
    expect(decide(own, fleet(), { running: [{ ...old, ...other }] })).toMatch(expected);
  });

  test('takes effect without a write only next to a listed quorum that an earlier recovery has superseded', () => {
    const others = [{}, { leader: 0n }, { isListed: false }, { epoch: 3 }];
    expect(others.map((other) => mustConfirmRecovery(second, [{ ...old, ...other }]))).toEqual([
      true,
      false,
      false,
      false,
    ]);
  });

  test.each<[string, Partial<FoundReplica>, RegExp]>([
    ['stops the voters of its backup', {}, /superseded by its restored backup/],
    ['does not stop them from an address that is not listed', { isListed: false }, /^start$/],
    ['does not stop them while kvd serves it', { runsInFleet: false }, /^start$/],
    ['does not stop those of another cluster', { removedIds: [9n] }, /^start$/],
    ['does not stop them while it has no quorum', { leader: 0n }, /^start$/],
    ['does not stop a fleet at the addresses of a recovered one', { removedIds: [2n, 3n] }, /^start$/],
    ['does not stop one at the addresses of its origin', { removedIds: [2n, predecessorMarker(9n, 2n)] }, /^start$/],
    ['does not stop them after their own, later recovery', { epoch: 2 }, /^start$/],
  ])('%s', (_name, other, expected) => {
    const restored = running({
      epoch: 5,
      removedIds: [2n, 3n, predecessorMarker(7n, 2n)],
      runsInFleet: true,
      ...other,
    });
    expect(decide({ ...voter, epoch: 3 }, fleet(), { running: [restored] })).toMatch(expected);
  });
});

test('a voter that has found its restored backup refuses to start without it, until it is forced', () => {
  const directory = { ...directoryOf(voter), isSupersededByRestore: true };
  const decisions = [false, true].map((forceNewCluster) =>
    decideStart(directory, { ...fleet(), forceNewCluster }, noNeighbors, kvdSettingNames),
  );
  expect(decisions.map(({ at }) => at)).toEqual(['reject', 'start']);
});

test('a restored member starts next to the remains of its old cluster, but not next to one that serves', () => {
  expect(decide(soleVoter, fleet(), { running: [running({ leader: 0n })] })).toBe('start');
  expect(decide(soleVoter, fleet(), { running: [running()] })).toMatch(secondCluster);
});

test('an embedded member does not serve alone next to a cluster that its new peers bootstrapped', () => {
  const neighbors = { running: [running()] };
  const members = settings([1n, 2n, 3n], { embedded: 'clustered' });
  const join = settings([1n], { embedded: 'clustered', discovery: { expected: 3, rejoins: false } });
  expect(decide(soleVoter, members, neighbors)).toMatch(/lead to another cluster.*cluster.join and cluster.voters/);
  expect(decide(standalone, join, neighbors)).toMatch(secondCluster);
});

test('an ordinary restart polls its peers only with discovery', () => {
  expect(dependsOnNeighbors(directoryOf(soleVoter), fleet(1n, 1))).toBe(true);
  expect(dependsOnNeighbors(directoryOf(voter), fleet())).toBe(true);
  expect(dependsOnNeighbors(directoryOf(soleVoter), settings([1n]))).toBe(false);
});

test('a copy sets its data aside only while the original is in a working cluster of several voters', () => {
  const original = running({ ...voter, leader: 2n });
  expect(decide(voter, fleet(9n), { running: [original] })).toBe('quarantine');
  expect(decide(voter, fleet(9n), { running: [{ ...original, leader: 0n }] })).toMatch(/is a copy/);
  expect(decide(soleVoter, fleet(9n, 1), { running: [running(soleVoter)] })).toMatch(/is a copy/);
  expect(decide(voter, fleet(9n))).toBe('start');
});

describe('the directory that a move has left behind', () => {
  const listedAt = (...peerUrls: string[]): PeerMember[] => [{ ...member(1n), peerUrls }, member(2n), member(3n)];
  const own = { ...voter, epoch: 3, appliedIndex: 9, lastIndex: 9 };
  const moved = running({ ...own, members: listedAt(urlOf(5n)), leader: 2n });

  test.each<[string, Partial<FoundReplica>, string]>([
    ['yields to its member at the new address', {}, 'quarantine'],
    ['ignores a clone that is not listed', { isListed: false }, 'start'],
    ['ignores a copy without a leader', { leader: 0n }, 'start'],
    ['ignores a copy whose cluster has not recorded a move', { members: voter.members }, 'start'],
    ['ignores a copy that publishes no addresses yet', { members: listedAt() }, 'start'],
    ['ignores a copy that it has superseded', { epoch: 1 }, 'start'],
  ])('%s', (_name, changes, expected) => {
    const found = [{ ...moved, ...changes }];
    expect(decide(own, fleet(), { running: found })).toBe(expected);
  });

  test('does not stop a running member, which may be the current side', () => {
    expect(decideToContinue(own, fleet(), [moved], kvdSettingNames).at).toBe('start');
  });
});

test('kvd does not serve a standalone store next to another one in --initial-cluster', () => {
  const members = standalone.members.map((one) => ({ ...one, incarnation: 99n }));
  const other = running({ ...standalone, incarnation: 99n, members, leader: 1n });
  const flags = settings([1n, 2n, 3n]);
  expect(decide(standalone, flags, { running: [other] })).toMatch(/lead to another cluster.*member add.*--data-dir/);
  const own = { ...standalone, appliedIndex: 9, lastIndex: 9 };
  expect(decideToContinue(own, flags, [other], kvdSettingNames).at).toBe('reject');
});

test.each([
  ['keeps running next to a cluster that only reuses a listed address', [2n], 'start'],
  ['stops next to a cluster that was bootstrapped with its address', [1n, 2n, 3n], 'reject'],
])('a single kvd %s', (_name, ids, expected) => {
  const other = running({ ...voter, clusterId: 99n, memberId: 2n, members: ids.map((id) => member(id)), leader: 2n });
  const own = { ...soleVoter, clusterId: 98n, appliedIndex: 9, lastIndex: 9 };
  expect(decideToContinue(own, settings([1n, 2n, 3n]), [other], kvdSettingNames).at).toBe(expected);
});

test('kvd starts a survivor whose flags still name the members that it has removed', () => {
  const survivor = { ...soleVoter, epoch: 5, removedIds: [2n, 3n] };
  const old = running({ ...voter, memberId: 2n, incarnation: 12n, leader: 3n, epoch: 1 });
  expect(decide(survivor, settings([1n, 2n, 3n]), { running: [old] })).toBe('start');
});

test('kvd starts a single member whose --initial-cluster lists absent peers, as etcd does', () => {
  expect(decide(standalone, settings([1n, 2n, 3n]))).toBe('start');
  expect(decide(standalone, settings([1n, 2n, 3n], { embedded: 'clustered' }))).toMatch(
    /cluster.join and cluster.voters/,
  );
});

test('a standalone store that is grown by hand starts, unless its peers have bootstrapped a cluster', () => {
  const growing = settings([1n, 2n], { embedded: 'clustered', initialClusterState: 'existing' });
  expect(decide(standalone, growing)).toBe('start');
  expect(decide(standalone, growing, { running: [running()] })).toMatch(secondCluster);
  expect(decide(standalone, growing, { running: [running({ leader: 0n })] })).toMatch(secondCluster);
});

test('refuses to restart if the configured peers all belong to another cluster', () => {
  const restart = (...members: FoundReplica[]): string => decide(voter, settings([1n, 2n, 3n]), { running: members });
  const peer = running({ ...voter, memberId: 2n, incarnation: 12n });
  expect([restart(), restart(peer), restart(running(), peer)]).toEqual(['start', 'start', 'start']);
  expect(restart(running())).toMatch(
    /the data directory belongs to member 1 of cluster 7, but http:\/\/h5:2380 belongs to cluster 8; give this member its own --data-dir.*imported from etcd/,
  );
});

test('refuses to restart if and only if the cluster has removed the member', () => {
  const given = settings([1n], { discovery: { expected: 3, rejoins: false } });
  const restart = (...members: FoundReplica[]): string => decide(voter, given, { running: members });
  const peer = running({ ...voter, memberId: 2n, incarnation: 12n });
  const without = { ...peer, members: voter.members.slice(1) };
  expect([restart(), restart(peer), restart({ ...without, clusterId: 8n })]).toEqual(['start', 'start', 'start']);
  // A lagging peer may not know the member yet, and a new peer has an empty member list.
  expect(restart({ ...without, appliedIndex: 8 }, { ...peer, members: [] })).toBe('start');
  const learners = without.members.map((one) => ({ ...one, isLearner: one.id === without.memberId }));
  expect(restart({ ...without, members: learners })).toBe('start');
  expect(restart(peer, without)).toContain('permanently removed');
});

describe('a directory whose cluster has gone on without it', () => {
  const own = { ...voter, epoch: 1, removedIds: [] };
  const forced = { clusterId: 7n, memberId: 3n, incarnation: 13n, members: [member(3n)], removedIds: [1n, 2n] };
  const recovered = running({ ...forced, epoch: 50, leader: 0n });
  const remover = running({ ...forced, epoch: 1 });
  const whileRunning = (lineage: Lineage, other: FoundReplica, lastIndex = 9): string =>
    decideToContinue({ ...lineage, appliedIndex: 9, lastIndex }, fleet(), [other], kvdSettingNames).at;

  test('stops for a forced recovery at a listed address, even one without a leader', () => {
    expect([decide(own, fleet(), { running: [recovered] }), whileRunning(own, recovered)]).toEqual([
      'quarantine',
      'quarantine',
    ]);
  });

  test('identifies a successor that shows no members by the member that responded', () => {
    const replaying = { ...recovered, members: [], removedIds: [] };
    const decision = decideStart(directoryOf(own), fleet(), { ...noNeighbors, running: [replaying] }, kvdSettingNames);
    expect(decision).toMatchObject({ successor: { epoch: 50, members: [{ id: 3n, incarnation: 13n }] } });
  });

  test.each([recovered, remover])('ignores a forced copy at an address that is not listed', (copy) => {
    const unlisted = { ...copy, isListed: false };
    expect([decide(own, fleet(), { running: [unlisted] }), whileRunning(own, unlisted)]).toEqual(['start', 'start']);
  });

  test('keeps voting after a removal in the same epoch, unless the histories prove a fork', () => {
    expect([decide(own, fleet(), { running: [remover] }), whileRunning(own, remover)]).toEqual(['start', 'start']);
    const history = (runId: number) => ({ runs: [{ index: 1, term: 2, runId }], lastIndex: 9, commitIndex: 9 });
    expect(whileRunning({ ...own, history: history(5) }, { ...remover, history: history(6) })).toBe('quarantine');
  });

  test('does not serve alone from before the cluster grew', () => {
    const grown = running({ ...own, memberId: 2n, incarnation: 12n, appliedIndex: 20 });
    const alone = { ...own, members: standalone.members };
    expect([decide(alone, fleet(), { running: [grown] }), whileRunning(alone, grown)]).toEqual([
      'quarantine',
      'quarantine',
    ]);
    // The promotion may be in its own log, and only not applied yet.
    expect(whileRunning(alone, grown, 20)).toBe('start');
  });

  test('starts as the survivor next to the voters that it has removed, whatever they run', () => {
    const survivor = { ...forced, epoch: 50 };
    const stale = [1, 0].map((epoch) =>
      running({ ...own, epoch, members: [1n, 2n, 6n].map(member), removedIds: [3n] }),
    );
    expect(decide(survivor, fleet(3n), { running: stale.slice(0, 1) })).toBe('start');
    expect(decide(survivor, fleet(3n), { running: [{ ...stale[1]!, removedIds: [] }] })).toBe('start');
  });

  test('stays stopped after a restart, until it is forced itself', () => {
    const directory = { ...directoryOf(own), divergence: 'why' };
    const verdict = (given: StartSettings): string => decideStart(directory, given, noNeighbors, kvdSettingNames).at;
    expect([fleet(), settings([1n]), settings([1n], { forceNewCluster: true })].map(verdict)).toEqual([
      'quarantine',
      'quarantine',
      'start',
    ]);
  });
});

const forced = settings([1n], { forceNewCluster: true });
const initialId = computeMemberId([urlOf(1n)], forced.initialClusterToken);
const empty = { members: [], clusterId: computeClusterId([initialId]) };
test.each([
  ['a voter', {}, 'start'],
  ['a member that is not in its own list', { members: voter.members.slice(1) }, 'reject'],
  ['a member that has yet to install its snapshot', { members: voter.members.slice(1), hasGap: true }, 'start'],
  ['a new member that has received no entry', { members: [] }, 'reject'],
  ['a new member of a cluster that began with the same flags', empty, 'reject'],
  ['an interrupted bootstrap', { ...empty, memberId: initialId }, 'start'],
])('decides whether to force a new cluster on %s', (_name, changes, expected) => {
  expect(decideStart({ ...directoryOf(voter), ...changes }, forced, noNeighbors, kvdSettingNames).at).toBe(expected);
});

test('a restored standalone member without its store is not taken for a member of a cluster', () => {
  const alone = settings([1n], { embedded: 'standalone' });
  const decide = (hasGap: boolean) =>
    decideStart({ ...directoryOf({ ...standalone, members: [] }), hasGap }, alone, noNeighbors, kvdSettingNames).at;
  expect([decide(true), decide(false)]).toEqual(['start', 'reject']);
});
