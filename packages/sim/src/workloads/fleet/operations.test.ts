/** Feeds violations to the checks of the deployer's operations and of a settled fleet. */
import { LiveMap } from '@quorate/client';
import { Startup } from '@quorate/formation';
import { afterEach, expect, test, vi } from 'vitest';
import { assertNoViolations } from '../../cluster/sim-cluster.ts';
import { contextOf } from '../testing/sabotage.ts';
import { operations } from './deployer.ts';
import { Fleet } from './fleet.ts';
import { followEverywhere, fork, reunite } from './forks.ts';
import { Replica } from './replica.ts';
import { checkSettled, expectStatus, settled } from './settled.ts';
import { expectIsolation } from './volumes.ts';

type Sabotage = (fleet: Fleet) => unknown;

const seedsMax = 20;
const outage = 'an outage';
const leftover = 'a host that once ran alone';
const never = (): Promise<never> => new Promise(() => {});
const stallStartups: Sabotage = () => vi.spyOn(Startup.prototype, 'recover').mockImplementation(never);
const neverReady: Sabotage = () => vi.spyOn(Replica.prototype, 'db', 'get').mockReturnValue(undefined);
const keepMembers: Sabotage = ({ checks }) => vi.spyOn(checks, 'isMember').mockReturnValue(true);

/** Gives a property of each replica that is created from now on a constant value. */
function newReplicas(property: keyof Replica, value: unknown): Sabotage {
  return (fleet) => {
    const create = fleet.create.bind(fleet);
    fleet.create = (...args) => Object.defineProperty(create(...args), property, { get: () => value, set() {} });
  };
}

function eachDb(change: (db: NonNullable<Replica['db']>, fleet: Fleet) => unknown): Sabotage {
  return (fleet) => fleet.site.apps.map(({ db }) => change(db!, fleet));
}

function reportStatus(changes: object): Sabotage {
  return eachDb(({ cluster }, { voters }) => {
    const replicas = voters.map(({ sim }) => ({ peerURLs: [sim.url], role: 'voter' }));
    const status = { seats: 3, voters: 3, spares: 1, handover: false, canLoseVoter: true, canLoseZone: false };
    vi.spyOn(cluster, 'fleetStatus').mockResolvedValue({ ...status, replicas, ...changes } as never);
  });
}

/** Lets the history fork without stale replicas, breaks something, and waits for one history. */
function duringFork(sabotage: Sabotage): Sabotage {
  return async (fleet) => {
    fork(fleet, []);
    await sabotage(fleet);
    await reunite(fleet);
  };
}

const staleMaps: Sabotage = async (fleet) => {
  vi.spyOn(LiveMap.prototype, 'keys').mockImplementation(() => new Set(['fleet/0']).keys());
  const expectMaps = followEverywhere(fleet);
  await fleet.cluster.scheduler.sleep(500);
  await expectMaps();
};

/** Runs an operation in a healthy fleet with one spare, checks the result, and returns the violation. */
async function violationOf(seed: number, sabotage: Sabotage, name: string | undefined): Promise<string> {
  const context = contextOf({ seed, size: 3, config: {} }, 0);
  const { cluster, injector } = context;
  const fleet = new Fleet(context);
  const main = async (): Promise<void> => {
    injector.heal();
    await fleet.ready(Array.from({ length: 4 }, () => fleet.create()));
    await settled(fleet);
    await fleet.expectService('at first');
    fleet.isHealthy = true;
    // Saves the CPU time of waiting for the real time limits.
    const waitFor = cluster.waitFor.bind(cluster);
    cluster.waitFor = (missing) => waitFor(missing, name === undefined ? 1_000 : fleet.options.voterGraceMs + 4_000);
    await sabotage(fleet);
    await operations.find((operation) => operation.name === name)?.run(fleet);
    assertNoViolations(await checkSettled(fleet));
    await expectStatus(fleet);
  };
  return cluster.simulate(main).then(() => '', String);
}

afterEach(() => vi.restoreAllMocks());

// biome-ignore format: one case per line
test.for<[violation: string, sabotage: Sabotage, operation?: string]>([
  ['exactly 3 voters', ({ checks }) => vi.spyOn(checks, 'votersAmong').mockReturnValue([])],
  ['the member list to have the address', ({ voters }) => vi.spyOn(voters[0]!.sim, 'url', 'get').mockReturnValue('moved')],
  ['to become a voter or a client', neverReady],
  ['a seat to move to zone b', ({ voters, replicas }) => replicas.map((one) => Object.assign(one.spec, { zone: voters.includes(one) ? 'a' : 'b' }))],
  ['has data but no seat', () => vi.spyOn(Replica.prototype, 'hasData').mockResolvedValue(true)],
  ['is lost', ({ cluster }) => vi.spyOn(cluster.truth, 'at').mockReturnValue(undefined)],
  ['status 3,3,0,false,true,false, not 3,3,1,false,true,false', reportStatus({ spares: 0 })],
  ['status 3,3,1,false,true,true, not', reportStatus({ canLoseZone: true })],
  ['does not find', eachDb(({ kv }) => vi.spyOn(kv, 'get').mockResolvedValue({ kvs: [] } as never)), outage],
  ['a write through', eachDb(({ kv }) => vi.spyOn(kv, 'put').mockImplementation(never)), outage],
  ['reports that a voter may be stopped', reportStatus({}), outage],
  ['opened with an empty disk while a voter was away', newReplicas('db', {}), outage],
  ['a spare to replace', (fleet) => { fleet.isHealthy = false; return keepMembers(fleet); }, outage],
  ['a spare to replace', keepMembers, 'a hung disk'],
  ['quarantines intact data', () => vi.spyOn(Replica.prototype, 'quarantined').mockReturnValue(false), 'a voter with bad data'],
  ['opened while the quorum was down', newReplicas('openedMs', 1), 'new replicas during an outage of the quorum'],
  ['a recovery serves revision', duringFork(({ site }) => (site.revisionFloor = 1_000))],
  ['does not find', duringFork(eachDb(({ kv }) => vi.spyOn(kv, 'get').mockResolvedValue({ kvs: [] } as never)))],
  ['to fail or be right about', staleMaps],
  ['no error names a procedure', duringFork(neverReady)],
  ['quarantines intact data', duringFork(({ voters }) => (voters[0]!.apps[0] as never as { quarantined(reason: string): void }).quarantined('a guess'))],
  ['of a clone reached the original', (fleet) => { expectIsolation(fleet); return fleet.replicas[0]!.db!.kv.put('clone/1', ''); }],
  ['is a member of the original', (fleet) => { expectIsolation(fleet); vi.spyOn(fleet.checks, 'members', 'get').mockReturnValue([{ id: 1n, peerUrls: ['http://clone-a:2380'] }] as never); }],
  ['to become ready', neverReady, 'scaling up'],
  ['the script to open', stallStartups, leftover],
  ['to reject its directory', newReplicas('exitError', undefined), leftover],
  ['leave() to resolve on', (fleet) => vi.spyOn(fleet.checks, 'opened').mockImplementation((_, { db }) => void vi.spyOn(db, 'leave').mockImplementation(never)), 'a reload after leave()'],
])('reports "%s" (%#)', async ([expected, sabotage, operation]) => {
  let violation = '';
  for (let seed = 1; seed <= seedsMax && !violation.includes(expected); seed++) {
    vi.restoreAllMocks();
    violation = await violationOf(seed, sabotage, operation);
  }
  expect(violation).toContain(expected);
});

test('a quorum with corrupt stores rebuilds them in place', async () => {
  let timeline = '';
  for (let seed = 1; seed <= seedsMax && !timeline.includes('have corrupt stores'); seed++) {
    let fleet!: Fleet;
    expect(await violationOf(seed, (started) => (fleet = started), 'a corrupt quorum')).toBe('');
    timeline = fleet.cluster.trace.timeline(Number.POSITIVE_INFINITY);
  }
  expect(timeline).toContain('rebuilding it from the log');
});

test('revisions keep rising across repeated restores of one backup', async () => {
  expect(await violationOf(1, () => {}, 'repeated restores of a backup')).toBe('');
});
