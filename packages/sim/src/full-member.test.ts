/** A member whose disk another program has filled must not hold up the applications of the others. */
import { type Clock, sleep } from '@quorate/base';
import { Election, Session } from '@quorate/client';
import type { Services } from '@quorate/client/internal';
import { services } from '@quorate/proto';
import { Queue } from '@quorate/recipes/queue';
import { schedule } from '@quorate/recipes/scheduler';
import { StandbyGroup } from '@quorate/standby';
import { describe, expect, test } from 'vitest';
import { appsOf } from './apps/sim-apps.ts';
import type { SimProcess } from './cluster/process.ts';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';
import { FaultInjector } from './faults/injector.ts';
import { EmbeddedMembers } from './simulate/embedded-members.ts';
import type { Replica } from './workloads/fleet/replica.ts';
import { Scenario } from './workloads/testing/fleet-scenario.ts';

/** Shorter than the time that a fleet takes to notice a stalled voter. */
const ttl = 6;
const ttlMs = 1_000 * ttl;
/** Covers the TTL, and the longer failover delay of a standby group. */
const failoverMsMax = 20_000;

/** An application, and the host of its member. */
interface App {
  readonly db: Services;
  readonly clock: Clock;
  readonly process: SimProcess;
  readonly host: SimMember;
}

/** The applications of three members. `full` is the one whose disk will fill. */
interface Apps {
  readonly cluster: SimCluster;
  readonly full: App;
  readonly healthy: readonly [App, App];
}

/** `outsider` has no member of its own. */
type OutsiderScript = (apps: Apps, outsider: App) => Promise<void>;

/** A period in which an application has a lock or a role. Its signal aborts when it is lost. */
type Hold = (signal: AbortSignal) => Promise<void>;
/** Competes for something exclusive, and calls `hold` on winning it. */
type Compete = (app: App, hold: Hold) => Promise<unknown>;

const lock: Compete = ({ db }, hold) => db.withLock('report', ({ signal }) => hold(signal), { ttl });

const election: Compete = async ({ db, host }, hold) => {
  const session = await Session.open(db, { ttl });
  await new Election(session, 'primary').campaign(host.name);
  await hold(session.done);
  await session.close();
};

const standbyRole: Compete = ({ db, host }, hold) =>
  new StandbyGroup(db, 'reports', { name: host.name, onProblem: () => {} }).run(({ signal }) => hold(signal));

const job: Compete = async ({ db }, hold) => {
  const queue = new Queue(db, 'reports');
  await queue.add({}, { id: 'march', attempts: 5 });
  queue.work(({ signal }) => hold(signal), { ttl });
};

const scheduledRun: Compete = async ({ db }, hold) =>
  schedule(db, 'report', { cron: '* * * * * *', ttl }, ({ signal }) => hold(signal));

const exclusives = { lock, election, 'standby role': standbyRole };

function embedded(role: 'leader' | 'follower', script: (apps: Apps) => Promise<void>): Promise<void> {
  const cluster = new SimCluster({ seed: 1, size: 3, config: {} });
  cluster.limitsToDisk = true;
  const members = new EmbeddedMembers(cluster, new FaultInjector(cluster));
  const open = (host: SimMember): Promise<App> =>
    new Promise((resolve) => {
      const app = members.add({
        name: `app of ${host.name}`,
        main: async (context) => {
          resolve({ db: await app.openMember(context), clock: context.clock, process: context.process, host });
          await new Promise(() => {});
        },
      });
    });
  return cluster.simulate(async () => script(await cast(cluster, await Promise.all(cluster.members.map(open)), role)));
}

/** Runs three members, each with a client that knows only that one, and a client that knows all. */
function remote(script: OutsiderScript): Promise<void> {
  const cluster = new SimCluster({ seed: 1, size: 3, config: {} });
  cluster.limitsToDisk = true;
  const connect = (name: string, host: SimMember, endpoints: string[]): Promise<App> =>
    new Promise((resolve) => {
      appsOf(cluster).add({
        name,
        main: async ({ clock, connect, process }) => resolve({ db: connect({ endpoints }), clock, process, host }),
      });
    });
  cluster.start();
  return cluster.simulate(async () => {
    const leader = await cluster.converge();
    const endpoints = appsOf(cluster).endpoints();
    const apps = await Promise.all(cluster.members.map((host, i) => connect(`app ${i}`, host, [endpoints[i]!])));
    await script(await cast(cluster, apps, 'follower'), await connect('client', leader, endpoints));
  });
}

/** Runs a fleet of three voters and a spare. */
function fleet(role: 'leader' | 'follower', script: OutsiderScript): Promise<void> {
  const scenario = new Scenario(1, 3);
  const { cluster } = scenario.fleet;
  cluster.limitsToDisk = true;
  // The spare must not get the full voter's seat first.
  Object.assign(scenario.fleet.options, { voterGraceMs: 600_000 });
  const appOf = ({ apps, sim }: Replica): App => ({ ...apps[0]!.handle!, host: sim });
  return cluster.simulate(async () => {
    const voters = [1, 2, 3].map(() => scenario.fleet.create({ processCount: 1 }));
    await scenario.fleet.ready(voters);
    const spare = scenario.fleet.create({ processCount: 1 });
    await scenario.fleet.ready([spare]);
    await script(await cast(cluster, voters.map(appOf), role), appOf(spare));
  });
}

/** Picks the application whose member has `role`. Another one keeps writing, so that every disk is in use. */
async function cast(cluster: SimCluster, apps: readonly App[], role: 'leader' | 'follower'): Promise<Apps> {
  await cluster.scheduler.sleep(2_000);
  const full = apps.find(({ host }) => host.running!.leadership.isLeader === (role === 'leader'))!;
  const healthy = apps.filter((app) => app !== full) as [App, App];
  start(healthy[0], async ({ db, clock }) => {
    for (; ; await sleep(clock, 250)) await db.kv.put('event', 'value').catch(() => {});
  });
  return { cluster, full, healthy };
}

/** Runs `task` in the process of `app`, and ignores its failure. */
function start(app: App, task: (app: App) => Promise<unknown>): void {
  app.process.guard(() => void task(app).catch(() => {}))();
}

function setFull({ conditions }: SimMember, isFull: boolean): void {
  conditions.isDiskFull = isFull;
}

/** Records when each application wins and loses. */
class Holders {
  readonly events: string[] = [];
  /** Makes the latest holder let go. */
  release = (): void => {};
  readonly #cluster: SimCluster;
  readonly #compete: Compete;

  constructor(cluster: SimCluster, compete: Compete) {
    this.#cluster = cluster;
    this.#compete = compete;
  }

  /** Resolves once `app` has had the time to win or to queue up. */
  enter(name: string, app: App): Promise<void> {
    const hold: Hold = (signal) =>
      new Promise((resolve, reject) => {
        const lose = (): void => {
          this.events.push(`${name} loses`);
          reject(signal.reason);
        };
        this.events.push(`${name} wins`);
        signal.addEventListener('abort', lose);
        this.release = app.process.guard(() => {
          signal.removeEventListener('abort', lose);
          resolve();
        });
      });
    start(app, () => this.#compete(app, hold));
    return this.#cluster.scheduler.sleep(2_000);
  }

  until(event: string, limitMs: number): Promise<void> {
    return this.#cluster.waitFor(
      () => (this.events.includes(event) ? undefined : `${event}, after ${this.events}`),
      limitMs,
    );
  }
}

describe.each([
  { topology: 'a cluster', run: embedded, role: 'follower' },
  { topology: 'a cluster', run: embedded, role: 'leader' },
  { topology: 'a fleet', run: fleet, role: 'follower' },
] as const)('while a disk stays full in $topology, on the $role', ({ run, role }) => {
  test.each(Object.entries(exclusives))('its waiter does not block the %s', (_name, compete) =>
    run(role, async ({ cluster, full, healthy }) => {
      const holders = new Holders(cluster, compete);
      await holders.enter('first', healthy[0]);
      await holders.enter('full', full);
      await holders.enter('last', healthy[1]);
      setFull(full.host, true);
      await cluster.scheduler.sleep(3_000);
      holders.release();
      await holders.until('last wins', failoverMsMax);
      expect(holders.events).toEqual(['first wins', 'last wins']);
    }),
  );

  test.each(Object.entries({ ...exclusives, job, 'scheduled run': scheduledRun }))(
    'its %s moves to another member, without an overlap',
    (_name, compete) =>
      run(role, async ({ cluster, full, healthy }) => {
        const holders = new Holders(cluster, compete);
        await holders.enter('full', full);
        await holders.enter('healthy', healthy[0]);
        setFull(full.host, true);
        await holders.until('healthy wins', failoverMsMax);
        expect(holders.events).toEqual(['full wins', 'full loses', 'healthy wins']);
      }),
  );
});

test.each(Object.entries(exclusives))(
  'a member that predicts a full disk, and rejects deletes, gives up its %s',
  (_name, compete) =>
    embedded('follower', async ({ cluster, full, healthy }) => {
      const holders = new Holders(cluster, compete);
      // This lock keeps the shared lease alive, so the other one moves only if its release is admitted.
      start(full, ({ db }) => db.withLock('other', () => new Promise(() => {}), { ttl }));
      await holders.enter('full', full);
      await holders.enter('healthy', healthy[0]);
      // Its own writes still succeed, because they reuse allocated space.
      full.host.capacityBytes = 2 ** 30;
      await cluster.scheduler.sleep(1_500);
      full.host.capacityBytes = full.host.running!.state.backend.sizeBytes();
      await cluster.scheduler.sleep(1_500);
      const { error } = await cluster.requests.send(full.host, services.kv.methods.deleteRange, {
        key: Buffer.from('event'),
      });
      expect(error).toBe('noSpace');
      holders.release();
      await holders.until('healthy wins', failoverMsMax);
    }),
);

test('a full follower serves serializable reads immediately while its application keeps failing to renew a lease', () =>
  embedded('follower', async ({ cluster, full }) => {
    await new Holders(cluster, lock).enter('full', full);
    setFull(full.host, true);
    const waitsMs: number[] = [];
    start(full, async ({ db, clock }) => {
      for (; ; await sleep(clock, 10)) {
        const startedMs = clock.nowMs();
        await db.kv.get('event', { serializable: true });
        waitsMs.push(clock.nowMs() - startedMs);
      }
    });
    await cluster.scheduler.sleep(2 * ttlMs);
    expect(waitsMs.length).toBeGreaterThan(1_000);
    expect(Math.max(...waitsMs)).toBeLessThan(20);
  }));

test('a full follower fails a new keep-alive stream immediately, so that its client has time to try another member', () =>
  embedded('follower', async ({ cluster, full, healthy }) => {
    const { requests, scheduler } = cluster;
    const { leaseGrant, leaseKeepAlive } = services.lease.methods;
    const { id } = await cluster.retry('a grant', () => requests.send(healthy[0].host, leaseGrant, { ttl }));
    setFull(full.host, true);
    await scheduler.sleep(1_000);
    const startedMs = scheduler.nowMs;
    const { error } = await requests.send(full.host, leaseKeepAlive, { id });
    expect(error).toBe('timeout');
    // It takes one round trip to learn that the leader can write.
    expect(scheduler.nowMs - startedMs).toBeLessThan(50);
  }));

test.each(Object.entries({ lock, election, job }))(
  'a follower keeps its %s while all disks are full',
  (_name, compete) =>
    embedded('follower', async ({ cluster, full, healthy }) => {
      const holders = new Holders(cluster, compete);
      await holders.enter('holder', full);
      await holders.enter('waiter', healthy[0]);
      for (const host of cluster.members) setFull(host, true);
      await cluster.scheduler.sleep(6 * ttlMs);
      for (const host of cluster.members) setFull(host, false);
      await cluster.scheduler.sleep(2 * ttlMs);
      expect(holders.events).toEqual(['holder wins']);
    }),
);

test.each([
  { log: 'is fully committed', puts: 1 },
  { log: 'has an uncommitted entry', puts: 2 },
])("a follower keeps its lock if the leader's disk fills last, while its log $log", ({ puts }) =>
  embedded('follower', async ({ cluster, full, healthy }) => {
    const holders = new Holders(cluster, lock);
    await holders.enter('holder', full);
    await holders.enter('waiter', healthy[0]);
    const leader = healthy.find(({ host }) => host.running!.leadership.isLeader)!;
    for (const host of cluster.members) setFull(host, host !== leader.host);
    for (let i = 0; i < puts; i++) {
      start(leader, ({ db }) => db.kv.put('event', 'value'));
      await cluster.scheduler.sleep(1_000);
    }
    // The leader rejects all further writes, so it never stalls itself.
    setFull(leader.host, true);
    await cluster.scheduler.sleep(3 * ttlMs);
    for (const host of cluster.members) setFull(host, false);
    await cluster.scheduler.sleep(2 * ttlMs);
    expect(holders.events).toEqual(['holder wins']);
  }),
);

describe('a lock on a follower', () => {
  /** Repeats `fault` at every phase of the renewals. Resolves with what has happened to the lock. */
  async function eventsUnder(fault: (host: SimMember, cluster: SimCluster) => Promise<void>): Promise<string[]> {
    let events: string[] = [];
    await embedded('follower', async ({ cluster, full, healthy }) => {
      const holders = new Holders(cluster, lock);
      await holders.enter('holder', full);
      await holders.enter('waiter', healthy[0]);
      for (let i = 0; i < 5; i++) {
        await fault(full.host, cluster);
        await cluster.scheduler.sleep(ttlMs + 700 * i);
      }
      ({ events } = holders);
    });
    return events;
  }

  test('survives a fill of a third of its TTL', async () => {
    const events = await eventsUnder(async (host, { scheduler }) => {
      host.conditions.noSpacePercent = 100;
      await scheduler.sleep(ttlMs / 3);
      expect(host.running!.problems.current).toMatchObject([{ message: expect.stringContaining('the disk is full') }]);
      host.conditions.noSpacePercent = 0;
    });
    expect(events).toEqual(['holder wins']);
  });

  test('survives a sync that takes longer than its TTL', async () => {
    const events = await eventsUnder(async (host, { scheduler }) => {
      host.hangDisk(2 * ttlMs);
      await scheduler.sleep(2 * ttlMs);
    });
    expect(events).toEqual(['holder wins']);
  });
});

describe.each([
  { caller: 'a client with other endpoints', run: remote },
  { caller: 'a spare of a fleet', run: (script: OutsiderScript) => fleet('follower', script) },
])('$caller', ({ run }) => {
  /** The caller uses one of the members, so each gets a turn. */
  const indexes = [0, 1, 2];

  function fill({ full, healthy }: Apps, index: number): App {
    const apps = [full, ...healthy];
    const other = apps[(index + 1) % 3]!;
    setFull(apps[index]!.host, true);
    start(other, ({ db }) => db.kv.put('event', 'value'));
    return other;
  }

  test.each(indexes)('keeps its lock while the disk of member %i stays full', (index) =>
    run(async (apps, outsider) => {
      const holders = new Holders(apps.cluster, lock);
      await holders.enter('outsider', outsider);
      await holders.enter('waiter', fill(apps, index));
      await apps.cluster.scheduler.sleep(4 * ttlMs);
      expect(holders.events).toEqual(['outsider wins']);
    }),
  );

  test.each(indexes)('learns of its turn while the disk of member %i stays full', (index) =>
    run(async (apps, outsider) => {
      const holders = new Holders(apps.cluster, lock);
      await holders.enter('first', [apps.full, ...apps.healthy][(index + 1) % 3]!);
      await holders.enter('outsider', outsider);
      fill(apps, index);
      await apps.cluster.scheduler.sleep(3_000);
      holders.release();
      await holders.until('outsider wins', failoverMsMax);
      expect(holders.events).toEqual(['first wins', 'outsider wins']);
    }),
  );
});
