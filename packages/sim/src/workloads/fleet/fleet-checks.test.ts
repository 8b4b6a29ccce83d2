import type { Member } from '@quorate/server';
import { expect, test, vi } from 'vitest';
import { Volume } from '../../cluster/volume.ts';
import { contextOf } from '../testing/sabotage.ts';
import { calmOf, calmWorkload } from '../topology/calm.ts';
import type { EmbeddedHandle } from '../topology/hosted-app.ts';
import { FleetChecks } from './fleet-checks.ts';
import type { Replica } from './replica.ts';

/** The checks of a fleet of the voters a, b and c, which run no process. `list` makes a apply a member list. */
function fakeFleet() {
  const context = contextOf({ seed: 1, size: 3, config: {} }, 0);
  const violations: string[] = [];
  context.scheduler.fail = (error) => void violations.push((error as Error).message);
  const replicas = ['a', 'b', 'c'].map(replicaNamed);
  const checks = new FleetChecks(context, { voters: 3, voterGraceMs: 60_000 }, replicas);
  let appliedIndex = 0;
  const list = (voters: bigint[], learners: bigint[] = []): unknown => {
    const records = [...voters, ...learners].map((id) => ({ id, isLearner: learners.includes(id), peerUrls: [] }));
    const state = { members: { records: () => records, removedIds: () => [] } };
    const running = { ...memberWith({}), isServing: true, appliedIndex: ++appliedIndex, state };
    Object.assign(replicas[0]!.sim, { running });
    return checks.members;
  };
  for (const [i, replica] of replicas.entries()) checks.started(replica, memberWith({ memberId: BigInt(i + 1) }));
  list([1n, 2n, 3n]);
  return { context, checks, replicas, list, violations };
}

function replicaNamed(name: string): Replica {
  return { name, sim: { name }, spec: { volume: new Volume() } } as Replica;
}

function memberWith(identity: Partial<Member['identity']>): Member {
  return { identity: { clusterId: 1n, memberId: 1n, incarnation: 1n, ...identity } } as Member;
}

test.for<[string, bigint[], bigint[]]>([
  ['a replica was added although no seat was vacant', [1n, 2n, 3n], [4n]],
  ['a replica was promoted although no seat was vacant', [1n, 2n, 3n, 4n], []],
  ['voter 3 was removed without a successor, although it was not absent for long', [1n, 2n], []],
  ['there are 1 voters instead of 3', [1n], []],
])('reports that %s', ([violation, voters, learners]) => {
  const { list, violations } = fakeFleet();
  expect(violations).toEqual([]);
  list(voters, learners);
  expect(violations).toContain(violation);
});

test('reports what a replica must not do', () => {
  const { checks, replicas, violations } = fakeFleet();
  const [a, b, c] = replicas as [Replica, Replica, Replica];
  const added = replicaNamed('d');

  checks.started(added, memberWith({ memberId: 4n, clusterId: 2n }));
  checks.started(added, memberWith({}));
  checks.started(a, memberWith({ incarnation: 2n }));
  checks.retiring(a, memberWith({}));
  checks.left(a);
  checks.deleted(b);
  checks.created(added);
  checks.opened(added, { db: { isOwner: true }, startedMs: 0 } as EmbeddedHandle);
  checks.deleted(c);

  expect(violations).toEqual([
    'd is in a second cluster',
    'd runs member 1 on a second data directory',
    'a runs member 1 on a second data directory',
    'a discards its data, but is still a member',
    'leave() resolved on a, which is a voter',
    'd opened with an empty disk while 1 of 3 voters were gone',
    'd opened although the cluster had no quorum',
    'the disks of 2 of 3 voters are gone',
  ]);
});

test('lets a new replica open if the cluster can lose another voter, or lost one only later', async () => {
  const { context, checks, replicas, list, violations } = fakeFleet();
  const [early, late] = [replicaNamed('d'), replicaNamed('e')];
  checks.created(early);
  await context.cluster.run(1);
  checks.deleted(replicas[1]!);
  checks.created(late);

  checks.opened(early, { db: {} } as EmbeddedHandle);
  checks.isFormed = false;
  list([1n, 2n, 3n, 4n, 5n]);
  checks.opened(late, { db: {} } as EmbeddedHandle);

  expect(violations).toEqual([]);
});

test('lets the first voter open alone after the promotion of a second one, but not of a third', () => {
  const { checks, replicas, list, violations } = fakeFleet();
  const violationsAfter = (voters: bigint[]): string[] => {
    list(voters);
    violations.length = 0;
    checks.opened(replicas[0]!, { db: { isOwner: true }, startedMs: 0 } as EmbeddedHandle);
    return violations;
  };
  list([1n]);

  expect(violationsAfter([1n, 2n])).toEqual([]);
  expect(violationsAfter([1n, 2n, 3n])).toEqual(['a opened although the cluster had no quorum']);
});

test('reports a voter that keeps its seat although a spare is known', () => {
  const { context, checks, replicas, violations } = fakeFleet();
  calmWorkload.start(context);
  vi.spyOn(calmOf(context.cluster)!, 'isInEffect', 'get').mockReturnValue(true);
  const spare = Object.assign(replicaNamed('d'), { openedMs: 0 });
  replicas.push(spare);
  checks.keptSeat(replicas[0]!);
  expect(violations).toEqual([]);
  spare.openedMs = -2_000;
  checks.keptSeat(replicas[0]!);
  expect(violations).toEqual(['leave() resolved on a without a handover, although d is a spare']);
});

test('accepts a retirement after a removal that was applied during a fork', () => {
  const { context, checks, replicas, violations } = fakeFleet();
  const records = [1n, 2n].map((id) => ({ id, isLearner: false, peerUrls: [] }));
  const state = { members: { records: () => records, removedIds: () => [3n] } };
  const leader = { ...memberWith({}), isServing: true, appliedIndex: 9, leadership: { isLeader: true }, state };
  Object.assign(replicas[0]!.sim, { running: leader });
  context.cluster.network.isForked = true;
  checks.reunited(leader as unknown as Member);
  context.cluster.network.endFork();

  checks.retiring(replicas[2]!, memberWith({ memberId: 3n }));
  checks.retiring(replicas[1]!, memberWith({ memberId: 2n }));
  expect(violations).toEqual(['b discards its data, but is still a member']);
});
