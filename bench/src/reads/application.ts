/** A process of the `reads` and `busy` benchmarks. It runs the {@link Commands} of its parent. */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { type Meter, silentMeter } from '@quorate/base';
import type { Store as SessionStore } from 'express-session';
import { Histogram } from '../common/histogram.ts';
import { block, occupyPool, runTasks } from './application-work.ts';
import type { Commands, Operation, PacedResult, PacedTurn, Store, Turn, TurnResult } from './protocol.ts';
import { RedisSessions, serveSessions } from './session-service.ts';

interface Database {
  readonly isLeader: boolean;
  /** Whether the member has local reads on, but holds no read lease. */
  readonly lacksLease: boolean;
  readonly sessions: SessionStore;
  get(key: string): Promise<unknown>;
  getSerializable(key: string): Promise<unknown>;
  put(key: string, value: string): Promise<unknown>;
  term(): Promise<number>;
}

const keys = Array.from({ length: 10_000 }, (_, i) => String(i).padStart(8, '0'));
const serializableKeyCount = 100;
const value = 'v'.repeat(256);
const putShare = 0.05;
const backgroundReadMs = 5;
const leaseWaitMsMax = 60_000;
/** Serializable reads need no I/O, so their loop must yield for the member to keep running. */
const callsPerYield = 1_000;
const pauseMsMax = 40;

const connectingMs = performance.now();
const opened = connect(JSON.parse(process.argv[2]!) as Store);
const startupMs = opened.then(() => performance.now() - connectingMs);
let background: { isOver: boolean } | undefined;

const commands: Commands = {
  async fill() {
    const db = await opened;
    for (let at = 0; at < keys.length; at += 500)
      await Promise.all(keys.slice(at, at + 500).map((key) => db.put(key, value)));
  },
  isLeader: async () => (await opened).isLeader,
  listen: async () => serveSessions((await opened).sessions),
  async keepReading(isOn) {
    if (background !== undefined) background.isOver = true;
    background = isOn ? { isOver: false } : undefined;
    if (background === undefined) return;
    const db = await opened;
    void readUntilOver(db, background);
    for (const startedMs = performance.now(); db.lacksLease; await sleep(backgroundReadMs))
      if (performance.now() - startedMs > leaseWaitMsMax) throw new Error('the member got no read lease');
  },
  run: async (turn) => run(await opened, turn),
  runPaced: async (turn) => runPaced(await opened, turn),
  block: async (durationMs) => block(durationMs),
  fillPool: async (durationMs) => void setTimeout(occupyPool(), durationMs),
  term: async () => (await opened).term(),
  startupMs: () => startupMs,
  residentBytes: async () => process.memoryUsage.rss(),
};

process.on('message', async ([name, argument]: [keyof Commands, never]) => {
  process.send!({ result: await commands[name](argument) });
});
process.on('disconnect', () => process.exit());

async function connect(store: Store): Promise<Database> {
  if ('redisPort' in store) {
    const { Redis } = await import('ioredis');
    const redis = new Redis({ host: '127.0.0.1', port: store.redisPort, enableAutoPipelining: true });
    const get = (key: string): Promise<unknown> => redis.get(key);
    const sessions = new RedisSessions(redis);
    return {
      isLeader: false,
      lacksLease: false,
      sessions,
      get,
      getSerializable: get,
      put: (key, text) => redis.set(key, text),
      term: async () => 0,
    };
  }
  const load = (path: string): Promise<unknown> => import(pathToFileURL(`${store.library}/${path}`).href);
  const { open } = (await load('quorate.js')) as typeof import('quorate');
  const recipe = (await load('parts/express-session.js')) as typeof import('quorate/express-session');
  const gauges = new Map<string, () => number>();
  const meter: Meter = { ...silentMeter, observedGauge: ({ name }, read) => void gauges.set(name, read) };
  // A member on its own thread accepts no meter.
  const observesLease = store.options.localReads === true && !store.options.thread;
  const db = await open(observesLease ? { ...store.options, meter } : store.options);
  return {
    get lacksLease() {
      return observesLease && gauges.get('quorate_read_lease_held')!() === 0;
    },
    get isLeader() {
      return db.isLeader;
    },
    sessions: new recipe.SessionStore(db),
    get: (key) => db.text.get(key),
    getSerializable: (key) => db.kv.get(key, { serializable: true }),
    put: (key, text) => db.text.put(key, text),
    term: async () => Number((await db.maintenance.status()).raftTerm),
  };
}

async function readUntilOver(db: Database, load: { readonly isOver: boolean }): Promise<void> {
  while (!load.isOver) {
    await db.get(randomKey(keys.length));
    await sleep(backgroundReadMs);
  }
}

async function run(db: Database, { operation, callers, durationMs, valueBytes }: Turn): Promise<TurnResult> {
  const latencies = new Histogram();
  const call = callOf(db, operation, latencies, valueBytes === undefined ? value : 'v'.repeat(valueBytes));
  const startedMs = performance.now();
  let calls = 0;
  let isOver = false;
  setTimeout(() => {
    isOver = true;
  }, durationMs);
  const caller = async (): Promise<void> => {
    while (!isOver) {
      await call();
      calls++;
      if (operation === 'serializable' && calls % callsPerYield === 0) await setImmediate();
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const perSecond = (1_000 * calls) / (performance.now() - startedMs);
  return { perSecond, p99Ms: latencies.percentileMs(0.99), maxMs: latencies.maxMs };
}

async function runPaced(db: Database, { durationMs, taskMs }: PacedTurn): Promise<PacedResult> {
  const untilMs = performance.now() + durationMs;
  const meanMsOf = async (call: () => Promise<unknown>): Promise<number> => {
    const latencies = new Histogram();
    while (performance.now() < untilMs) {
      const startedMs = performance.now();
      await call();
      latencies.record(performance.now() - startedMs);
      await sleep(Math.random() * pauseMsMax);
    }
    return latencies.meanMs;
  };
  const [unchangedKey, writtenKey] = keys as [string, string];
  const [getMeanMs, writtenGetMeanMs, putMeanMs] = await Promise.all([
    meanMsOf(() => db.get(unchangedKey)),
    meanMsOf(() => db.get(writtenKey)),
    meanMsOf(() => db.put(writtenKey, value)),
    taskMs > 0 && runTasks(taskMs, untilMs),
  ]);
  return { getMeanMs, writtenGetMeanMs, putMeanMs };
}

function callOf(db: Database, operation: Operation, latencies: Histogram, text: string): () => Promise<unknown> {
  const get = (): Promise<unknown> => db.get(randomKey(keys.length));
  const put = async (): Promise<void> => {
    const startedMs = performance.now();
    await db.put(randomKey(keys.length), text);
    latencies.record(performance.now() - startedMs);
  };
  const mixed = (): Promise<unknown> => (Math.random() < putShare ? put() : get());
  const serializable = (): Promise<unknown> => db.getSerializable(randomKey(serializableKeyCount));
  return { get, put, mixed, serializable }[operation];
}

function randomKey(count: number): string {
  return keys[Math.floor(Math.random() * count)]!;
}
