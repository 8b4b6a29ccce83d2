import type { MemberRecord } from '@quorate/proto';
import type { Member } from '@quorate/server';
import { expect, test, vi } from 'vitest';
import { SimCluster } from '../../cluster/sim-cluster.ts';
import { FaultInjector } from '../../faults/injector.ts';
import { steadyLoad } from '../client/load-shape.ts';
import { calmOf, calmWorkload } from '../topology/calm.ts';
import { checkReadiness } from './readiness-check.ts';
import { expectStatus } from './settled-fleet.ts';
import { SimFleet } from './sim-fleet.ts';

/** A fleet whose only host runs no process, and claims to have applied the given member lists. */
function fakeFleet() {
  const cluster = new SimCluster({ seed: 1, size: 3, config: {} });
  const { scheduler, trace, random } = cluster;
  const violations: string[] = [];
  scheduler.fail = (error) => void violations.push((error as Error).message);
  const context = {
    cluster,
    scheduler,
    trace,
    random,
    injector: new FaultInjector(cluster),
    load: steadyLoad,
    faultsMs: 0,
    tally() {},
  };
  const fleet = new SimFleet(context, { voters: 3, graceMs: 60_000 });
  vi.spyOn(fleet.site, 'add').mockReturnValue();
  const host = fleet.addHost();
  let appliedIndex = 0;
  const list = async (voters: bigint[], learners: bigint[] = []): Promise<void> => {
    const records = [...voters, ...learners].map(
      (id): Partial<MemberRecord> => ({
        id,
        isLearner: learners.includes(id),
        peerUrls: [id === 1n ? host.sim.url : ''],
      }),
    );
    const state = { members: { records: () => records, removedIds: () => [] } };
    appliedIndex += 5;
    vi.spyOn(host.sim, 'running', 'get').mockReturnValue({ isServing: true, appliedIndex, state } as never);
    await cluster.run(60);
  };
  return { context, fleet, host, list, violations };
}

function memberWith(identity: Partial<Member['identity']>): Member {
  return { identity: { clusterId: 1n, memberId: 1n, incarnation: 1n, ...identity } } as Member;
}

test.for<[string, bigint[], bigint[]]>([
  ['a replica was added although no seat was vacant', [1n, 2n, 3n], [4n]],
  ['a replica was promoted although no seat was vacant', [1n, 2n, 3n, 4n], []],
  ['voter 3 was removed without a successor, although it was not absent for long', [1n, 2n], []],
  ['there are 1 voters instead of 3', [1n], []],
])('reports that %s', async ([violation, voters, learners]) => {
  const { list, violations } = fakeFleet();
  await list([1n, 2n, 3n]);
  expect(violations).toEqual([]);
  await list(voters, learners);
  expect(violations).toContain(violation);
});

test('reports what a replica must not do', async () => {
  const { fleet, host, list, violations } = fakeFleet();
  await list([1n, 2n, 3n]);
  fleet.started(host, memberWith({}));
  fleet.started(host, memberWith({ clusterId: 2n }));
  fleet.started(host, memberWith({ incarnation: 2n }));
  fleet.opened(host, 0);
  fleet.retiring(host, memberWith({}));
  Object.assign(host, { isLeaving: true, hasLeft: true });
  await list([1n, 2n, 3n]);
  expect(violations).toEqual([
    'm1 is in a second cluster',
    'm1 runs member 1 on a second data directory',
    'm1 opened although the cluster had no quorum',
    'm1 discards its data, but is still a member',
    'leave() resolved on m1, which is a voter',
  ]);
});

test('reports a new replica that opens while the cluster could not lose another voter', () => {
  const lostMs = (id: bigint): number | undefined => (id === 1n ? 100 : undefined);
  expect(checkReadiness('a', 100, [1n, 2n, 3n], lostMs)).toBe(
    'a opened with an empty disk while 1 of 3 voters were gone',
  );
  expect(checkReadiness('a', 99, [1n, 2n, 3n], lostMs)).toBeUndefined();
  expect(checkReadiness('a', 100, [1n, 2n, 3n, 4n, 5n], lostMs)).toBeUndefined();
});

test('reports a voter that keeps its seat although a spare is known', async () => {
  const { context, fleet, host, violations } = fakeFleet();
  calmWorkload.start(context);
  vi.spyOn(calmOf(context.cluster)!, 'isInEffect', 'get').mockReturnValue(true);
  host.isLeaving = true;
  const spare = fleet.addHost();
  spare.openedMs = 0;
  fleet.keptSeat(host);
  expect(violations).toEqual([]);
  spare.openedMs = -2_000;
  fleet.keptSeat(host);
  expect(violations).toEqual(['leave() resolved on m1 without a handover, although z2 is a spare']);
});

test('reports a wrong status of the fleet', async () => {
  const { context, fleet } = fakeFleet();
  for (let i = 0; i < 3; i++) fleet.addHost();
  const status = { seats: 3, voters: 3, spares: 1, handover: false, canLoseVoter: true };
  const handle = { id: 'a', db: { cluster: { fleetStatus: () => Promise.resolve(status) } } };
  vi.spyOn(fleet.site, 'apps', 'get').mockReturnValue([{ handle }] as never);
  vi.spyOn(context.scheduler, 'sleep').mockResolvedValue();
  await expectStatus(fleet, context.random);
  status.spares = 0;
  await expect(expectStatus(fleet, context.random)).rejects.toThrow('status 3,3,0,false,true, not 3,3,1,false,true');
});
