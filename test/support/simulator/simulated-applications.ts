/**
 * Small applications as users of `quorate/testing` write them, each with switches for typical
 * bugs. They measure whether `simulate` finds such bugs, and whether it accepts correct code.
 */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, CompactedError, compare, Election, EventType, op, Session } from 'quorate/client';
import { publish, subscribe } from 'quorate/pubsub';
import { Queue } from 'quorate/queue';
import type { SimulateOptions } from 'quorate/testing';

type Scenario = SimulateOptions<unknown, boolean>;

export interface ApplicationBug {
  readonly name: string;
  readonly options: Scenario;
  /** Matches the message of the assertion that the bug violates. */
  readonly symptom: RegExp;
}

/** The clock skew that the cron job is meant to tolerate. */
const clockSkewMs = 10_000;
/** Longer than the sessions' TTL, so that a failover can happen within one period. */
const periodMs = 10_000;

export const applicationBugs: readonly ApplicationBug[] = [
  { name: 'payments: new idempotency key per attempt', options: payments('key-per-attempt'), symptom: /charged/ },
  { name: 'payments: new idempotency key per request', options: payments('key-per-request'), symptom: /charged/ },
  { name: 'outbox: deletes the whole prefix', options: outbox('deletes-prefix'), symptom: /never published/ },
  { name: 'outbox: deletes before publishing', options: outbox('deletes-first'), symptom: /never published/ },
  { name: 'cron: caches the last run', options: cron('caches-last-run'), symptom: /ran twice/ },
  { name: 'cron: writes without fencing', options: cron('no-fencing'), symptom: /ran twice/ },
  { name: 'cron replicas: write without fencing', options: asReplicas(cron('no-fencing')), symptom: /ran twice/ },
  { name: 'cache: gap between read and watch', options: configCache('gap'), symptom: /is stale/ },
  { name: 'cache: skips compacted events', options: configCache('skips-ahead'), symptom: /is stale/ },
  { name: 'cache: keeps deleted keys', options: configCache('keeps-deleted'), symptom: /is stale/ },
  {
    name: 'cache replicas: skip compacted events',
    options: asReplicas(configCache('skips-ahead')),
    symptom: /is stale/,
  },
  { name: 'cron: trusts clocks', options: { ...cron('trusts-clocks'), clockSkewMs }, symptom: /ran twice/ },
  { name: 'wallet: retries after an unknown outcome', options: wallet('retries-blindly'), symptom: /credited twice/ },
  { name: 'shop: acknowledges before its write resolves', options: shop(1, 'does-not-await'), symptom: /was lost/ },
  { name: 'shop replicas: acknowledge before the write', options: shop(3, 'does-not-await'), symptom: /was lost/ },
  { name: 'ledger: writes without fencing', options: ledger(false, 'no-fencing'), symptom: /does not match/ },
  { name: 'ledger replicas: write without fencing', options: ledger(true, 'no-fencing'), symptom: /does not match/ },
  { name: 'uploads: write to a service without fencing', options: uploads(), symptom: /update was lost/ },
  { name: 'upload replicas: write without fencing', options: asReplicas(uploads()), symptom: /update was lost/ },
  { name: 'list replicas: retry an update', options: asReplicas(retriedAppends()), symptom: /appended twice/ },
  { name: 'prices: ignores gaps', options: prices(false, 'ignores-gaps'), symptom: /is stale/ },
  { name: 'price replicas: ignore gaps', options: prices(true, 'ignores-gaps'), symptom: /is stale/ },
];

export const correctApplications: Readonly<Record<string, Scenario>> = {
  payments: payments(),
  outbox: outbox(),
  cron: cron(),
  'cron with clock skew': { ...cron(), clockSkewMs },
  'cron replicas': asReplicas(cron()),
  cache: configCache(),
  'cache replicas': asReplicas(configCache()),
  wallet: wallet(),
  shop: shop(1),
  'shop replicas': shop(3),
  'ledger replicas': ledger(true),
  'price replicas': prices(true),
};

/** Workers charge each order of a queue through a gateway that deduplicates by idempotency key. */
function payments(bug?: 'key-per-attempt' | 'key-per-request'): Scenario {
  const orders = ['o1', 'o2', 'o3', 'o4', 'o5'];
  return scenario({
    setup: ({ db }) => new Queue<string>(db, 'payments').addAll(orders, { attempts: 100 }),
    async run({ spawn, service }) {
      const charges = new Map<string, string>();
      const gateway = service('gateway', {
        async charge(key: string, order: string) {
          charges.set(key, order);
          await sleep(50 + Math.random() * 200);
        },
      });
      for (const name of ['a', 'b']) {
        void spawn(name, ({ db }) => {
          new Queue<string>(db, 'payments').work(async (job) => {
            const jobKey = bug === 'key-per-attempt' ? randomUUID() : job.id;
            await retry(() =>
              within(2_000, gateway.charge(bug === 'key-per-request' ? randomUUID() : jobKey, job.data)),
            );
          });
          return new Promise(() => {});
        });
      }
      while (new Set(charges.values()).size < orders.length) await sleep(100);
      return charges;
    },
    async check({ db }, charges) {
      const isBusy = async (): Promise<boolean> => {
        const { ready, delayed, active } = await new Queue(db, 'payments').counts();
        return ready + delayed + active > 0;
      };
      while (await isBusy()) await sleep(500);
      assert.deepEqual([...charges.values()].sort(), orders, 'an order was charged twice');
    },
  });
}

/** An API stores each order together with an event, which a relay publishes at least once. */
function outbox(bug?: 'deletes-prefix' | 'deletes-first'): Scenario {
  return scenario({
    async run({ spawn, service }) {
      const published = new Set<string>();
      const accepted: string[] = [];
      const broker = service('broker', { publish: (id: string) => void published.add(id) });
      const relay = async (db: Client): Promise<void> => {
        const events = await db.text.map('outbox/');
        for (const [key, id] of events) {
          if (bug === 'deletes-first') await db.kv.delete(key);
          await retry(() => broker.publish(id));
          if (bug === undefined) await db.kv.delete(key);
        }
        if (bug === 'deletes-prefix' && events.size > 0) await db.kv.delete('outbox/', { prefix: true });
      };
      void spawn('relay', async ({ db, log }) => {
        for (; ; await sleep(200)) await relay(db).catch((error: Error) => log(error.message));
      });
      await spawn('api', async ({ db, log }) => {
        while (accepted.length < 10) {
          const id = randomUUID();
          await db.kv.txn({ success: [op.put(`order/${id}`, 'paid'), op.put(`outbox/${id}`, id)] }).then(
            () => accepted.push(id),
            (error: Error) => log(error.message),
          );
          await sleep(Math.random() * 1_000);
        }
      });
      return { published, accepted };
    },
    async check({ db }, { published, accepted }) {
      while ((await db.text.map('outbox/')).size > 0) await sleep(500);
      // A paused relay may still hold an event.
      await sleep(31_000);
      for (const id of accepted) assert.ok(published.has(id), `event ${id} was never published`);
    },
  });
}

/** The elected one of three processes runs a job at most once per period. */
function cron(bug?: 'caches-last-run' | 'no-fencing' | 'trusts-clocks'): Scenario {
  return scenario({
    async run({ spawn }) {
      const runs: number[] = [];
      const readLastRun = async (db: Client): Promise<{ last: number; modRevision: number }> => {
        const [stored] = (await db.kv.get('cron/last')).kvs;
        return { last: Number(stored?.value ?? 0), modRevision: stored?.modRevision ?? 0 };
      };
      const lead = async (db: Client, session: Session, cached: { last: number }): Promise<void> => {
        const election = new Election(session, 'cron/leader');
        await election.campaign('');
        for (; session.isAlive; await sleep(250)) {
          const period = Math.floor(Date.now() / periodMs);
          const { last, modRevision } = await readLastRun(db);
          const previous = bug === 'caches-last-run' ? cached.last : last;
          // With one clock, the period never decreases, so a different one is a later one.
          if (bug === 'trusts-clocks' ? period === previous : period <= previous) continue;
          await sleep(100); // prepares the run
          const fences = [election.isOwner(), compare.modRevision('cron/last', '=', modRevision)];
          const success = [op.put('cron/last', `${period}`)];
          if (!(await db.kv.txn({ compare: bug === 'no-fencing' ? [] : fences, success })).succeeded) return;
          cached.last = period;
          runs.push(period);
        }
      };
      for (const name of ['a', 'b', 'c']) {
        void spawn(name, async ({ db, log }) => {
          const cached = await retry(() => readLastRun(db));
          for (; ; await sleep(500)) {
            const session = await retry(() => Session.open(db, { ttl: 5 }));
            await lead(db, session, cached).catch((error: Error) => log(error.message));
            await session.close().catch((error: Error) => log(error.message));
          }
        });
      }
      await sleep(3 * periodMs);
      return runs;
    },
    async check(_, runs) {
      await sleep(31_000);
      const repeated = runs.find((period, i) => runs.indexOf(period) < i);
      assert.equal(repeated, undefined, `the job of period ${repeated} ran twice`);
    },
  });
}

/** Two processes keep a copy of the configuration, which an administrator edits. */
function configCache(bug?: 'gap' | 'skips-ahead' | 'keeps-deleted'): Scenario {
  const prefix = 'config/';
  const follow = async (db: Client, cache: Map<string, string>): Promise<void> => {
    const reload = async (): Promise<number> => {
      const { kvs, header } = await retry(() => db.kv.get(prefix, { prefix: true }));
      if (bug !== 'keeps-deleted') cache.clear();
      for (const { key, value } of kvs) cache.set(String(key), String(value));
      return header.revision + 1;
    };
    for (let next = await reload(); ; ) {
      try {
        for await (const update of db.watch(prefix, { prefix: true, ...(bug !== 'gap' && { startRevision: next }) })) {
          if (update.kind !== 'events') continue;
          for (const { type, kv } of update.events) {
            if (type === EventType.PUT) cache.set(String(kv.key), String(kv.value));
            else cache.delete(String(kv.key));
          }
        }
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
        next = bug === 'skips-ahead' ? error.compactRevision : await reload();
      }
    }
  };
  const initial = Array.from({ length: 8 }, (_, i) => [`${prefix}${i}`, 'initial'] as const);
  return scenario({
    // A cache can keep only a key that it has loaded.
    setup: bug === 'keeps-deleted' ? ({ db }) => db.text.putAll(initial) : undefined,
    async run({ spawn }) {
      const caches = new Map<string, Map<string, string>>();
      for (const name of ['a', 'b']) {
        void spawn(name, ({ db }) => follow(db, caches.set(name, new Map()).get(name)!));
      }
      await spawn('admin', async ({ db }) => {
        for (let i = 0; i < 20; i++) {
          await sleep(Math.random() * 1_000);
          const key = `${prefix}${Math.floor(Math.random() * 8)}`;
          await retry<unknown>(() => (Math.random() < 0.3 ? db.kv.delete(key) : db.kv.put(key, `${i}`)));
        }
      });
      return caches;
    },
    async check({ db }, caches) {
      await sleep(60_000);
      const stored = await db.text.map(prefix);
      for (const [name, cache] of caches) assert.deepEqual(cache, stored, `the cache of ${name} is stale`);
    },
  });
}

/** A wallet adds payments to a ledger, and retries after any error. */
function wallet(bug?: 'retries-blindly'): Scenario {
  return scenario({
    async run({ spawn }) {
      const pending = [1, 2, 3, 4, 5];
      await spawn('wallet', async ({ db }) => {
        for (; pending.length > 0; await sleep(200)) {
          const id = pending.shift()!;
          const credit = (ids: number[] = []): number[] => (bug === undefined && ids.includes(id) ? ids : [...ids, id]);
          await retry(() => db.json.update('ledger', credit));
        }
      });
    },
    async check({ db }) {
      const ids = (await db.json.get<number[]>('ledger')) ?? [];
      assert.equal(new Set(ids).size, ids.length, 'a payment was credited twice');
    },
  });
}

/** Each replica of a shop embeds a member, and acknowledges the orders that it has stored. */
function shop(members: number, bug?: 'does-not-await'): Scenario {
  return scenario({
    embedded: true,
    members,
    async run({ spawn }) {
      const pending = Array.from({ length: 5 * members }, (_, i) => `order/${i}`);
      const acknowledged: string[] = [];
      const replicas = Array.from({ length: members }, (_, i) =>
        spawn(`shop${i + 1}`, async ({ db }) => {
          // The last write has time to finish, so the bug needs a fault.
          for (; pending.length > 0; await sleep(200)) {
            const key = pending.shift()!;
            const write = retry(() => db.text.put(key, 'paid'));
            if (bug === undefined) await write;
            acknowledged.push(key);
          }
        }),
      );
      await Promise.all(replicas);
      return acknowledged;
    },
    async check({ db }, acknowledged) {
      for (const key of acknowledged) assert.equal(await db.text.get(key), 'paid', `${key} was lost`);
    },
  });
}

/** Three processes add deposits to a balance under a lock. */
function ledger(embedded: boolean, bug?: 'no-fencing'): Scenario {
  return scenario<void, boolean>({
    embedded,
    members: 3,
    async run({ spawn }) {
      const pending = Array.from({ length: 9 }, (_, i) => `deposit/${i}`);
      const replicas = ['a', 'b', 'c'].map((name) =>
        spawn(name, async ({ db, log }) => {
          for (; pending.length > 0; await sleep(20)) {
            const key = pending.shift()!;
            await db
              .withLock(
                'ledger',
                async (lock) => {
                  const balance = (await db.json.get<number>('balance')) ?? 0;
                  const success = [op.put('balance', `${balance + 1}`), op.put(key, '')];
                  await db.kv.txn({ compare: bug === undefined ? [lock.isOwner()] : [], success });
                },
                { ttl: 5 },
              )
              .catch((error: Error) => log(error.message));
          }
        }),
      );
      await Promise.all(replicas);
    },
    async check({ db }) {
      const { responses } = await db.kv.txn({ success: [op.get('balance'), op.get('deposit/', { prefix: true })] });
      const [balance, deposits] = responses.map(({ responseRange }) => responseRange!.kvs);
      assert.equal(Number(balance![0]?.value ?? 0), deposits!.length, 'the balance does not match the deposits');
    },
  });
}

/** Three processes cache prices, and drop an entry when a message announces its change. */
function prices(embedded: boolean, bug?: 'ignores-gaps'): Scenario {
  const keys = Array.from({ length: 10 }, (_, i) => `price/${i}`);
  return scenario<Map<string, Set<string>>, boolean>({
    embedded,
    members: 3,
    async run({ db, spawn }) {
      const caches = new Map<string, Set<string>>();
      for (const name of ['a', 'b', 'c']) {
        void spawn(name, async ({ db }) => {
          const cache = caches.set(name, new Set()).get(name)!;
          const onGap = (): void => void (bug === undefined && cache.clear());
          await retry(() => subscribe<string>(db, 'changes', (key) => cache.delete(key), { onGap }));
          // Only a process that has subscribed before all changes caches anything.
          if (!hasChanged) for (const key of keys) cache.add(key);
          await new Promise(() => {});
        });
      }
      let hasChanged = false;
      await sleep(3_000);
      hasChanged = true;
      for (const key of keys) {
        await retry(() => db.text.put(key, 'new'));
        await retry(() => publish(db, 'changes', key));
        await sleep(300);
      }
      return caches;
    },
    async check(_, caches) {
      const staleName = (): string | undefined => [...caches].find(([, cache]) => cache.size > 0)?.[0];
      for (let seconds = 0; seconds < 60 && staleName() !== undefined; seconds++) await sleep(1_000);
      assert.equal(staleName(), undefined, `the cache of ${staleName()} is stale`);
    },
  });
}

/** Three processes increment a counter in an external store, under a lock but without its fencing token. */
function uploads(): Scenario {
  return scenario({
    async run({ spawn, service }) {
      const written: number[] = [];
      const store = service('store', { get: () => written.at(-1) ?? 0, put: (count: number) => written.push(count) });
      const increment = async (): Promise<number> => store.put((await store.get()) + 1);
      const workers = ['a', 'b', 'c'].map((name) =>
        spawn(name, async ({ db }) => {
          for (let i = 0; i < 2; i++) await db.withLock('locks/counter', increment).catch(() => {});
        }),
      );
      await Promise.all(workers);
      assert.equal(written.at(-1) ?? 0, written.length, 'an update was lost');
    },
  });
}

/** A process retries an update that is not idempotent, although a rejected one may have committed. */
function retriedAppends(): Scenario {
  return scenario({
    run({ spawn }) {
      let lastId = 0;
      return spawn('app', async ({ db }) => {
        while (lastId < 3) {
          const id = ++lastId;
          await retry(() => db.json.update<number[]>('ids', (ids = []) => [...ids, id]));
        }
      });
    },
    async check({ db }) {
      const ids = (await db.json.get<number[]>('ids')) ?? [];
      assert.equal(new Set(ids).size, ids.length, 'an ID was appended twice');
    },
  });
}

function asReplicas(options: Scenario): Scenario {
  return { ...options, embedded: true, members: 3 };
}

/** Checks the types of `run` and `check` against each other, and then erases the result type. */
function scenario<Result, Embedded extends boolean = false>(options: SimulateOptions<Result, Embedded>): Scenario {
  return options as Scenario;
}

/** Retries until the simulation's time limit. */
async function retry<Result>(call: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await call();
    } catch {
      await sleep(200);
    }
  }
}

function within<Result>(timeoutMs: number, call: Promise<Result>): Promise<Result> {
  return Promise.race([call, sleep(timeoutMs).then(() => Promise.reject(new Error('timeout')))]);
}
