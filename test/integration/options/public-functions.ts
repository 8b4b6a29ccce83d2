/** A call of every public function that takes options. The options themselves are not listed here. */
import { inspect } from 'node:util';
import {
  type AtomicTransaction,
  atomically,
  Client,
  Election,
  grpcTransport,
  Mirror,
  Mutex,
  op,
  Session,
  type ValueSpace,
} from '@quorate/client';
import { kvService, watchService } from '@quorate/proto';
import { type OpenOptions, Quorate } from '@quorate/quorate';
import { openOn, type Platform } from '@quorate/quorate/internal';
import { Cache } from '@quorate/recipes/cache';
import { Collection } from '@quorate/recipes/collection';
import { SessionStore as ExpressStore } from '@quorate/recipes/express-session';
import { SessionStore as FastifyStore } from '@quorate/recipes/fastify-session';
import { exportMetrics } from '@quorate/recipes/metrics';
import { publish, subscribe } from '@quorate/recipes/pubsub';
import { Queue } from '@quorate/recipes/queue';
import { RateLimiter } from '@quorate/recipes/rate-limiter';
import { removeSchedule, schedule } from '@quorate/recipes/scheduler';
import { createAdapter } from '@quorate/recipes/socket.io';
import { quorateDriver } from '@quorate/recipes/unstorage';
import { StandbyAdmin, StandbyFleet, StandbyGroup, StandbyMember } from '@quorate/standby';
import { vi } from 'vitest';
import type { PublicFunction, World } from './scenario.ts';

type Functions = Record<string, PublicFunction>;

/** `simulate` passes its options only to this function, and would take seconds to run. */
const simulation = await vi.importActual<{ settingsOf(options: never, faultKinds: string[]): unknown }>(
  '../../../packages/sim/src/simulate/options.ts',
);

const { mockJob } = await vi.importActual<{ mockJob(members: never): { attempt: number } }>(
  '../../../packages/sim/src/mock-job.ts',
);

const nothing = (): void => {};
const failing = (): never => {
  throw new Error('failed');
};
const everySecond = { cron: '* * * * * *' };
const session = { cookie: {} } as never;

const client = ({ db }: World): Client => db;
const openSession = ({ db }: World): Promise<Session> => Session.open(db);

const keys: Functions = {
  ...methodsOf('kv', ({ db }) => db.kv, {
    get: (kv, o) => kv.get('k', o),
    'get, call': (kv, o) => kv.get('k', { timeoutMs: 900 } as object, o),
    getStream: (kv, o) => kv.getStream('k', o),
    'getStream, call': (kv, o) => kv.getStream('k', { prefix: true }, o),
    put: (kv, o) => kv.put('k', 'v', o),
    'put, call': (kv, o) => kv.put('k', 'v', {}, o),
    delete: (kv, o) => kv.delete('k', o),
    'delete, call': (kv, o) => kv.delete('k', {}, o),
    txn: (kv, o) => kv.txn({ success: [op.get('k')] }, o),
    compact: (kv, o) => kv.compact(1, o),
  }),
  ...methodsOf('op', () => op, {
    get: (_, o) => op.get('k', o),
    put: (_, o) => op.put('k', 'v', o),
    delete: (_, o) => op.delete('k', o),
    txn: (_, o) => op.txn(o),
  }),
  ...methodsOf('lease', async ({ db }) => ({ lease: db.lease, id: (await db.lease.grant(3)).id }), {
    grant: ({ lease }, o) => lease.grant(5, o),
    revoke: ({ lease, id }, o) => lease.revoke(id, o),
    timeToLive: ({ lease, id }, o) => lease.timeToLive(id, o),
    list: ({ lease }, o) => lease.list(o),
    keepAliveOnce: ({ lease, id }, o) => lease.keepAliveOnce(id, o),
    keepAlive: ({ lease, id }, o) => lease.keepAlive(id, o).isAlive,
  }),
  ...methodsOf('db', client, {
    watch: (db, o) => db.watch('k', o),
    'namespace().kv.get': (db, o) => db.namespace('n/').kv.get('k', {}, o),
    'rpc.kv.range': (db, o) => db.rpc.kv.range({ key: Buffer.from('k') }, o),
    unary: (db, o) => db.unary(kvService.methods.range, { key: Buffer.from('k') }, o),
    serverStream: (db, o) => db.serverStream(kvService.methods.rangeStream, {}, o),
    bidiStream: async (db, o) => (await db.bidiStream(watchService.methods.watch, o)).endpoint,
  }),
  'new Mirror': call((db, o) => new Mirror(db, o).base()),
  'Mirror.base': call((db, o) => new Mirror(db).base(o)),
  'Mirror.updates': call((db, o) => new Mirror(db, { revision: 2 }).updates(o), { bufferBytesMax: 1_000 }),
};

const values: Functions = {
  ...methodsOf('json', ({ db }) => db.json, {
    get: (json, o) => json.get('k', o),
    entry: (json, o) => json.entry('k', o),
    ttl: (json, o) => json.ttl('k', o),
    put: (json, o) => json.put('k', 5, o),
    save: (json, o) => json.save('k', 5, o),
    putAll: (json, o) => json.putAll([['k', 5]], o),
    update: (json, o) => json.update('k', () => 5, o),
    create: (json, o) => json.create('new', 5, o),
    delete: (json, o) => json.delete('k', o),
    map: (json, o) => json.map('k', o),
    getMany: (json, o) => json.getMany(['k'], o),
    count: (json, o) => json.count('k', o),
    deletePrefix: (json, o) => json.deletePrefix('k', o),
    keys: (json, o) => json.keys('k', o),
    scan: (json, o) => json.scan('k', o),
    pages: (json, o) => json.pages('k', o),
    watch: (json, o) => json.watch('k', o),
    follow: (json, o) => json.follow('k', o),
  }),
  'json.touch': call((db, o) => db.json.touch('k', o), { ttl: 60 }),
  ...methodsOf('LiveMap', ({ db }) => db.json.follow('k'), { sync: (map, o) => map.sync(o) }),
  atomically: call((db, o) => atomically(db, (atomic) => atomic.get('k'), o)),
  'atomic.put': inTransaction(({ json }, o) => json.put('k', 5, o)),
  'atomic.map': inTransaction(({ json }, o) => json.map('k', o)),
};

const locks: Functions = {
  withLock: call((db, o) => db.withLock('lock', nothing, o)),
  tryWithLock: call((db, o) => db.tryWithLock('lock', nothing, o)),
  'Session.open': call(async (db, o) => (await Session.open(db, o)).lease),
  ...methodsOf('Session', openSession, { close: (opened, o) => opened.close(o) }),
  ...methodsOf('Mutex', async (world) => new Mutex(await openSession(world), 'lock'), {
    lock: (mutex, o) => mutex.lock(o),
    tryLock: (mutex, o) => mutex.tryLock(o),
  }),
  ...methodsOf('Mutex', heldMutex, { unlock: (mutex, o) => mutex.unlock(o) }),
  ...methodsOf('Election', wonElection, {
    campaign: (election, o) => election.campaign('b', o),
    proclaim: (election, o) => election.proclaim('b', o),
    resign: (election, o) => election.resign(o),
    leader: (election, o) => election.leader(o),
    observe: (election, o) => election.observe(o),
  }),
};

/** The other methods of these services pass their options to `unary` in the same way. */
const administration: Functions = {
  ...methodsOf('cluster', ({ db }) => db.cluster, {
    memberList: (cluster, o) => cluster.memberList(o),
    memberAdd: (cluster, o) => cluster.memberAdd(['http://127.0.0.1:1'], o),
    memberRemove: (cluster, o) => cluster.memberRemove(1n, o),
  }),
  ...methodsOf('maintenance', ({ db }) => db.maintenance, {
    status: (maintenance, o) => maintenance.status('a:1', o),
    hashKv: (maintenance, o) => maintenance.hashKv('a:1', 0, o),
    defragment: (maintenance, o) => maintenance.defragment('a:1', o),
    alarmDisarmAll: (maintenance, o) => maintenance.alarmDisarmAll(o),
    snapshot: (maintenance, o) => maintenance.snapshot(o),
  }),
  // The invalid path fails the call before any real I/O, which virtual time would not wait for.
  'db.backup': call((db, o) => db.backup('\0', o).catch((error) => error.code ?? Promise.reject(error))),
  'db.eraseHistory': call((db, o) => db.eraseHistory(o)),
  ...methodsOf('auth', ({ db }) => db.auth, {
    userList: (auth, o) => auth.userList(o),
    roleGrantPermission: (auth, o) => auth.roleGrantPermission('role', 'READ', 'k', o),
    roleRevokePermission: (auth, o) => auth.roleRevokePermission('role', 'k', o),
  }),
};

const handles: Functions = {
  'new Client': { required: { endpoints: ['a:1'] }, prepare: () => (o) => new Client(o).acceptsLargeResponses },
  'new Client, inherited options': {
    conflicting: ['responseBytesMax', 'keepaliveTimeMs', 'keepaliveTimeoutMs'],
    prepare:
      ({ cluster: { clock, network } }) =>
      (o) => {
        const own = { endpoints: { value: ['a:1'] }, clock: { value: clock }, transport: { value: network.open } };
        return new Client(Object.create(o, own)).text.get('k');
      },
  },
  'new Client, tls': call((_, o) => new Client({ tls: o }).endpoints),
  grpcTransport: call((_, o) => grpcTransport(o)),
  ...methodsOf('Client', ({ cluster }) => cluster.client({ username: 'ann', password: 'secret', timeoutMs: 900 }), {
    login: (user, o) => user.login(o),
  }),
  open: opening((o) => o, { inMemory: true }),
  'open, tuning': opening((tuning) => ({ inMemory: true, tuning })),
  'open, periodic compaction': {
    ...opening((autoCompaction) => ({ inMemory: true, tuning: { autoCompaction } }), {
      mode: 'periodic',
      periodMs: 1_000,
    }),
    conflicting: ['revisions'],
  },
  'open, cluster': opening((cluster) => ({ inMemory: true, cluster }), {
    join: ['127.0.0.1:1'],
    listenPeerUrls: ['http://127.0.0.1:2'],
    voters: 3,
  }),
  ...methodsOf('Quorate', fleetReplica, { leave: (replica, o) => replica.leave(o) }),
  mockJob: call((_, o) => mockJob(o).attempt),
  simulate: call((_, o) => simulation.settingsOf(o, ['member-crash']), { run: nothing }),
};

const standby: Functions = {
  'new StandbyMember': call(async (db, o) => (await new StandbyMember(db, 'g', o).acquire()).slot, { name: 'a' }),
  'new StandbyGroup': call((db, o) => new StandbyGroup(db, 'g', o).run(failing), { name: 'a' }),
  'StandbyGroup.run': call((db, o) => new StandbyGroup(db, 'g', { name: 'a' }).run(nothing, o)),
  ...methodsOf('StandbyMember', standbyMember, { acquire: async (member, o) => (await member.acquire(o)).slot }),
  ...methodsOf('HeldRole', (world) => standbyMember(world).acquire(), {
    saveState: (role, o) => role.saveState('state', o),
    release: (role, o) => role.release(o),
  }),
  ...methodsOf('StandbyAdmin', (world) => withActiveMember(world, new StandbyAdmin(world.db, 'g')), {
    status: (admin, o) => admin.status(o),
    active: (admin, o) => admin.active(o),
    switch: (admin, o) => admin.switch('a', o),
    drain: (admin, o) => admin.drain('a', o),
    resume: (admin, o) => admin.resume('a', o),
    set: (admin, o) => admin.set({ actives: 2 }, o),
    forget: (admin, o) => admin.forget('a', o),
  }),
  ...methodsOf('StandbyFleet', (world) => withActiveMember(world, new StandbyFleet(world.db)), {
    groups: (fleet, o) => fleet.groups(o),
    overview: (fleet, o) => fleet.overview(o),
    drain: (fleet, o) => fleet.drain('a', o),
    resume: (fleet, o) => fleet.resume('a', o),
  }),
};

const recipes: Functions = {
  'new Cache': call((db, o) => new Cache(db, 'c', o).get('k', () => 5), { ttl: 60 }),
  ...methodsOf('Cache', ({ db }) => new Cache(db, 'c', { ttl: 60 }), {
    get: (cache, o) => cache.get('k', o as object),
    'get, with a loader': (cache, o) => cache.get('k', () => 5, o),
    set: (cache, o) => cache.set('k', 5, o),
    delete: (cache, o) => cache.delete('k', o),
    clear: (cache, o) => cache.clear(o),
  }),
  ...methodsOf('Queue', queueWithJob, {
    add: (queue, o) => queue.add(5, o),
    addAll: (queue, o) => queue.addAll([5], o),
    prepare: (queue, o) => queue.prepare(5, o),
    work: (queue, o) => void queue.work(failing, o),
    result: (queue, o) => queue.result('job', o),
    get: (queue, o) => queue.get('job', o),
    list: (queue, o) => queue.list('ready', o),
    dead: (queue, o) => queue.dead(o),
    retry: (queue, o) => queue.retry('job', o),
    remove: (queue, o) => queue.remove('job', o),
    cancel: (queue, o) => queue.cancel('job', o),
    watchProgress: (queue, o) => queue.watchProgress('none', o),
    clear: (queue, o) => queue.clear(o),
    pause: (queue, o) => queue.pause(o),
    resume: (queue, o) => queue.resume(o),
    isPaused: (queue, o) => queue.isPaused(o),
    counts: (queue, o) => queue.counts(o),
    exportMetrics: (queue, o) => exportMetrics([queue], o),
  }),
  ...methodsOf('JobHistory', async (context) => (await queueWithJob(context)).history, {
    get: (history, o) => history.get('job', o),
    list: (history, o) => history.list(o),
    clear: (history, o) => history.clear(o),
    removeIf: (history, o) => history.removeIf(() => true, o),
  }),
  'new Queue': call((db, o) => new Queue(db, 'q', o).add(5)),
  'new Queue, defaultJobOptions': call((db, o) => new Queue(db, 'q', { defaultJobOptions: o }).add(5)),
  'Queue.addAll, optionsFor': {
    ...call((db, o) => new Queue(db, 'q').addAll([5], { optionsFor: () => o })),
    isFromCallback: true,
  },
  ...methodsOf('Worker', async (world) => (await queueWithJob(world)).work(nothing), {
    close: (worker, o) => worker.close(o),
  }),
  schedule: call((db, o) => void schedule(db, 's', o, failing), everySecond),
  ...methodsOf('Schedule', ({ db }) => schedule(db, 's', everySecond, nothing), {
    lastOutcome: (running, o) => running.lastOutcome(o),
    runNow: (running, o) => running.runNow(o),
    close: (running, o) => running.close(o),
  }),
  removeSchedule: call((db, o) => removeSchedule(db, 's', o)),
  'new RateLimiter': call((db, o) => new RateLimiter(db, 'r', o).consume('k'), { points: 5, duration: 60 }),
  ...methodsOf('RateLimiter', ({ db }) => new RateLimiter(db, 'r', { points: 5, duration: 60 }), {
    consume: (limiter, o) => limiter.consume('k', 1, o),
    peek: (limiter, o) => limiter.peek('k', 1, o),
    reset: (limiter, o) => limiter.reset('k', o),
  }),
  'new Collection': call((db, o) => new Collection(db, 'c', o).count()),
  ...methodsOf('collection', ({ db }) => new Collection(db, 'c'), {
    get: (records, o) => records.get('k', o),
    getMany: (records, o) => records.getMany(['k'], o),
    entry: (records, o) => records.entry('k', o),
    map: (records, o) => records.map({}, o),
    scan: (records, o) => records.scan({}, o),
    count: (records, o) => records.count({}, o),
    follow: async (records, o) => {
      for await (const page of records.follow({}, o)) return page;
      return undefined;
    },
    updateAll: (records, o) => records.updateAll({}, (record) => record, o),
    put: (records, o) => records.put('k', {}, o),
    create: (records, o) => records.create('k', {}, o),
    putAll: (records, o) => records.putAll([['k', {}]], o),
    update: (records, o) => records.update('k', () => ({}), o),
    delete: (records, o) => records.delete('k', o),
    ready: (records, o) => records.ready(o),
    dropIndex: (records, o) => records.dropIndex('a', o),
    reindex: (records, o) => records.reindex(o),
  }),
  'collection.find': call((db, o) => new Collection(db, 'c', { unique: ['a'] }).find({ a: 1 }, o)),
  'collection.deleteAll': call((db, o) => new Collection(db, 'c', { unique: ['a'] }).deleteAll({ a: 1 }, o)),
  'collection.in.map': inTransaction((tx, o, db) => new Collection(db, 'c').in(tx).map({}, o)),
  'collection.in.put': inTransaction((tx, o, db) => new Collection(db, 'c').in(tx).put('k', {}, o)),
  publish: call((db, o) => publish(db, 'c', 1, o)),
  subscribe: call(async (db, o) => (await subscribe(db, 'c', nothing, o)).close()),
  createAdapter: call((db, o) => typeof createAdapter(db, o)),
  'new SessionStore, express': call((db, o) => new ExpressStore(db, o).set('id', session, nothing)),
  'new SessionStore, fastify': call((db, o) => new FastifyStore(db, o).set('id', session, nothing)),
  'SessionStore.endSessionsOf': call((db, o) => new ExpressStore(db, { userOf: () => 'ann' }).endSessionsOf('ann', o)),
  quorateDriver: call((db, o) => quorateDriver(db, o).setItem!('k', 'v', {})),
  'quorateDriver.setItem': call((db, o) => quorateDriver(db).setItem!('k', 'v', o)),
};

export const publicFunctions: Functions = {
  ...keys,
  ...values,
  ...locks,
  ...administration,
  ...handles,
  ...standby,
  ...recipes,
};

function call(run: (db: Client, options: never) => unknown, required: object = {}): PublicFunction {
  return { required, prepare: (world) => (options) => run(world.db, options) };
}

function methodsOf<Subject>(
  name: string,
  create: (world: World) => Subject | Promise<Subject>,
  methods: Record<string, (subject: Subject, options: never) => unknown>,
): Functions {
  const entries = Object.entries(methods).map(([method, run]): [string, PublicFunction] => [
    `${name}.${method}`,
    {
      async prepare(world) {
        const subject = await create(world);
        return (options) => run(subject, options);
      },
    },
  ]);
  return Object.fromEntries(entries);
}

/** Stops `open` at its first use of the host, with an error that shows the options passed on. */
function opening(optionsWith: (options: never) => OpenOptions, required: object = {}): PublicFunction {
  const openStorage = (options: OpenOptions): Promise<never> => Promise.reject(inspect(options, { depth: 4 }));
  return {
    required,
    prepare: ({ db: { clock } }) => {
      const platform = { clock, hostname: () => 'host', openStorage } satisfies Partial<Platform>;
      return (options) => openOn(platform as unknown as Platform, optionsWith(options));
    },
  };
}

/** Returns a handle whose replica rejects `leave` with the mode that it was given. */
function fleetReplica({ cluster: { clock, network } }: World): Quorate {
  const channel = network.open({ text: 'a:1', host: 'a', port: 1, security: 'plain' });
  const replica = { channel, leave: (mode: string) => Promise.reject(mode) };
  return new Quorate({ platform: { clock }, replica, broken: new AbortController().signal, canLeave: true } as never);
}

async function heldMutex(world: World): Promise<Mutex> {
  const mutex = new Mutex(await openSession(world), 'lock');
  await mutex.lock();
  return mutex;
}

async function wonElection(world: World): Promise<Election> {
  const election = new Election(await openSession(world), 'election');
  await election.campaign('a');
  return election;
}

function standbyMember({ db }: World): StandbyMember {
  return new StandbyMember(db, 'g', { name: 'a' });
}

async function withActiveMember<Subject>(world: World, subject: Subject): Promise<Subject> {
  await standbyMember(world).acquire();
  return subject;
}

async function queueWithJob({ db }: { readonly db: ValueSpace }): Promise<Queue> {
  const queue = new Queue(db, 'q');
  await queue.add(1, { id: 'job' });
  return queue;
}

/** Calls a method of a transaction that is already running, and then commits it. */
function inTransaction(method: (atomic: AtomicTransaction, options: never, db: ValueSpace) => unknown): PublicFunction {
  return {
    prepare: ({ db }) =>
      new Promise((resolve) => {
        const committed = atomically(
          db,
          (atomic) =>
            new Promise<unknown>((done) =>
              resolve((o) => {
                done(method(atomic, o, db));
                return committed;
              }),
            ),
        );
        committed.catch(nothing);
      }),
  };
}
