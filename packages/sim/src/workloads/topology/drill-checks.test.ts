/** Feeds violations to the checks of the takeover and fleet drills. */
import { RpcError } from '@quorate/client';
import { Status } from '@quorate/proto';
import type { Quorate } from 'quorate/internal';
import { afterEach, expect, test, vi } from 'vitest';
import { appsOf } from '../../apps/sim-apps.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { type FleetDrill, FleetDrills } from '../fleet/fleet-drills.ts';
import { ReplicaHost } from '../fleet/replica-host.ts';
import { SimFleet } from '../fleet/sim-fleet.ts';
import { unreported } from '../testing/sabotage.ts';
import { HostedApp } from './hosted-app.ts';
import { TakeoverDrills } from './takeover-drills.ts';

const never = (): Promise<never> => new Promise(() => {});
const unavailable = new RpcError({
  status: Status.UNAVAILABLE,
  details: 'lost in a takeover',
  endpoint: '',
  sent: true,
});

/** Saves the CPU time of waiting for the real time limits. */
function shortenWaits(cluster: SimCluster, limitMs: number): void {
  const waitFor = cluster.waitFor.bind(cluster);
  vi.spyOn(cluster, 'waitFor').mockImplementation((missing) => waitFor(missing, limitMs));
}

/** Lets the first write through a handle succeed, and passes a function that sends each later one. */
function breakWrites(change: (send: () => Promise<unknown>) => Promise<unknown>): (db: Quorate) => void {
  return ({ kv }) => {
    const put = kv.put.bind(kv);
    vi.spyOn(kv, 'put')
      .mockImplementation((...args) => change(() => put(...args)) as never)
      .mockImplementationOnce(put);
  };
}

function breakWatches(next: () => Promise<unknown>): (db: Quorate) => void {
  return ({ text }) => vi.spyOn(text, 'watch').mockReturnValue({ [Symbol.asyncIterator]: () => ({ next }) } as never);
}

function ignoreExits(_: Quorate, app: HostedApp): void {
  vi.spyOn(app, 'close').mockReturnValue();
  vi.spyOn(app, 'crash').mockReturnValue();
}

/** Hides every owner of the directory from the drill after the first has exited. */
function hideSuccessors(_: Quorate, app: HostedApp): void {
  const owner = app.holdsLock ? app.handle!.process : undefined;
  vi.spyOn(app, 'holdsLock', 'get').mockImplementation(() => owner?.alive === true);
}

/** Makes the replicas that are added from now on count as open. */
function openEarly(fleet: SimFleet): void {
  const addHost = fleet.addHost.bind(fleet);
  vi.spyOn(fleet, 'addHost').mockImplementation(() => Object.assign(addHost(), { hasJoined: true }));
}

/** Makes the replicas that are added from now on never count as open. */
function neverOpen(fleet: SimFleet): void {
  const addHost = fleet.addHost.bind(fleet);
  const unopened = { get: () => false, set() {} };
  vi.spyOn(fleet, 'addHost').mockImplementation(() =>
    Object.defineProperties(addHost(), { hasJoined: unopened, isOpen: unopened }),
  );
}

function keepMembers(fleet: SimFleet): void {
  vi.spyOn(fleet, 'isMember').mockReturnValue(true);
}

function freezeStatus({ site, voterHosts }: SimFleet): void {
  const replicas = voterHosts.map(({ sim }) => ({ name: sim.name, role: 'voter' }));
  for (const { handle } of site.apps)
    vi.spyOn(handle!.db.cluster, 'fleetStatus').mockResolvedValue({ seats: 3, canLoseVoter: true, replicas } as never);
}

function hangInLeave({ site }: SimFleet): void {
  vi.spyOn(Object.getPrototypeOf(site.apps[0]!.handle!.db), 'leave').mockImplementation(never);
}

function keepSeats(): void {
  vi.spyOn(ReplicaHost.prototype, 'leave').mockImplementation(function (this: ReplicaHost) {
    this.isLeaving = true;
  });
}

afterEach(() => vi.restoreAllMocks());

test.for<[string, (db: Quorate, app: HostedApp) => unknown]>([
  ['waiting for a write through', ({ kv }) => vi.spyOn(kv, 'put').mockImplementation(never)],
  ['to end after an owner', breakWrites(never)],
  ['was not applied exactly once', breakWrites((send) => send().then(send))],
  ['lost in a takeover', breakWrites(() => Promise.reject(unavailable))],
  ['to deliver revision', breakWatches(never)],
  ['has ended', breakWatches(() => Promise.resolve({ done: true }))],
  ['to exit', ignoreExits],
  ['waiting for a new owner', hideSuccessors],
])('a takeover drill reports "%s"', async ([violation, sabotage]) => {
  const saboteur = (cluster: SimCluster): void => {
    const { run } = TakeoverDrills.prototype;
    vi.spyOn(TakeoverDrills.prototype, 'run').mockImplementation(function (this: TakeoverDrills) {
      shortenWaits(cluster, 4_000);
      for (const app of appsOf(cluster).all) if (app instanceof HostedApp) sabotage(app.handle!.db, app);
      return run.call(this);
    });
  };
  expect(await unreported('shared-directory', saboteur, [violation], { runMs: 500 })).toEqual([]);
});

test.for<[string, FleetDrill, (fleet: SimFleet) => unknown]>([
  ['reports that a voter may be stopped', 'a voter is away until it is replaced', freezeStatus],
  ['opened with an empty disk while the voter', 'a voter is away until it is replaced', openEarly],
  ['to open', 'a voter is away until it is replaced', neverOpen],
  ['to open', 'a replica misses the replacement of all voters', neverOpen],
  ['a spare to replace', 'a replica misses the replacement of all voters', keepMembers],
  ['to leave', 'a replica misses the replacement of all voters', keepSeats],
  ['opened while the quorum was down', 'new replicas start while the quorum is down', openEarly],
  ['leave() to resolve on the spare', 'the processes of a host restart after leave()', hangInLeave],
])('a fleet drill reports "%s" when %s', async ([violation, drill, sabotage]) => {
  const saboteur = (cluster: SimCluster): void => {
    const { run } = FleetDrills.prototype;
    vi.spyOn(FleetDrills.prototype, 'run').mockImplementation(function (this: FleetDrills) {
      // This is the last step of a drill's preparation.
      vi.spyOn(SimFleet.prototype, 'forgetAbsences').mockImplementation(function (this: SimFleet) {
        shortenWaits(cluster, this.settings.graceMs + 6_000);
        sabotage(this);
      });
      return run.call(this, [drill]);
    });
  };
  expect(await unreported('fleet', saboteur, [violation], { size: 3, runMs: 2_100 })).toEqual([]);
});
