/** The same queue, rate limiter, cache, sessions and pub/sub on an embedded member and on Redis. */
import { promisify } from 'node:util';
import type * as cacheRecipe from 'quorate/cache';
import type * as sessionRecipe from 'quorate/express-session';
import type * as pubsubRecipe from 'quorate/pubsub';
import type * as queueRecipe from 'quorate/queue';
import type * as limiterRecipe from 'quorate/rate-limiter';
import { startRedis } from '../../servers/redis.ts';
import { openMember } from '../member.ts';
import { countItems, importFrom, type SideOptions } from '../suite.ts';

export interface Recipes {
  queue(name: string): JobQueue;
  consume(key: string): Promise<unknown>;
  getCached(key: string, load: () => unknown): Promise<unknown>;
  setCached(key: string, value: unknown): Promise<unknown>;
  setSession(id: string): Promise<unknown>;
  /** Reads a session and extends its lifetime, like a request that does not change it. */
  touchSession(id: string): Promise<unknown>;
  publish(message: unknown): Promise<unknown>;
  /** Returns a function that unsubscribes. */
  subscribe(onMessage: (message: unknown) => void): Promise<() => unknown>;
}

export interface JobQueue {
  /** Returns the job's ID. */
  add(job: object): Promise<string>;
  addAll(jobs: object[]): Promise<unknown>;
  get(id: string): Promise<unknown>;
  countReady(): Promise<number>;
  /** Reads the first ready jobs, and returns their number. */
  list(limit?: number): Promise<number>;
  clear(): Promise<unknown>;
}

/** No key reaches this limit. */
const limits = { points: 1e6, duration: 60 };
const cacheTtlSeconds = 600;
const sessionTtlSeconds = 1_800;
const channel = 'news';
/** The most jobs that quorate's `addAll` has in flight, and the size of BullMQ's batches. */
const bulkSize = 1_000;

export function openRecipes(options: SideOptions): Promise<Recipes> {
  return options.setup === 'redis' || options.setup === 'synced-redis' ? onRedis(options) : onMember(options);
}

async function onMember(options: SideOptions): Promise<Recipes> {
  const load = <Module>(name: string): Promise<Module> => importFrom(options.checkout, `parts/${name}`);
  const { Queue } = await load<typeof queueRecipe>('queue');
  const { RateLimiter } = await load<typeof limiterRecipe>('rate-limiter');
  const { Cache } = await load<typeof cacheRecipe>('cache');
  const { SessionStore } = await load<typeof sessionRecipe>('express-session');
  const { publish, subscribe } = await load<typeof pubsubRecipe>('pubsub');
  const db = await openMember(options);
  const limiter = new RateLimiter(db, 'api', limits);
  const cache = new Cache<unknown>(db, 'cache', { ttl: cacheTtlSeconds });
  const sessions = new SessionStore(db);
  const getSession = promisify(sessions.get).bind(sessions) as (id: string) => Promise<object>;
  const [setSession, touchSession] = [sessions.set, sessions.touch].map(
    (method) => promisify(method).bind(sessions) as (id: string, session: object) => Promise<unknown>,
  );
  return {
    queue(name) {
      const queue = new Queue<object>(db, name);
      return {
        add: (job) => queue.add(job),
        addAll: (jobs) => queue.addAll(jobs),
        get: (id) => queue.get(id),
        countReady: async () => (await queue.counts()).ready,
        list: (limit) => countItems(queue.list('ready', limit === undefined ? {} : { limit })),
        clear: () => queue.clear(),
      };
    },
    consume: (key) => limiter.consume(key),
    getCached: (key, loadValue) => cache.get(key, loadValue),
    setCached: (key, value) => cache.set(key, value),
    setSession: (id) => setSession!(id, newSession()),
    touchSession: async (id) => touchSession!(id, { ...(await getSession(id)), cookie: newCookie() }),
    publish: (message) => publish(db, channel, message),
    async subscribe(onMessage) {
      const subscription = await subscribe(db, channel, onMessage);
      return () => subscription.close();
    },
  };
}

async function onRedis({ setup, directory, port }: SideOptions): Promise<Recipes> {
  const { Queue } = await import('bullmq');
  const { Redis } = await import('ioredis');
  const { RateLimiterRedis } = await import('rate-limiter-flexible');
  const fsync = setup === 'synced-redis' ? 'always' : 'everysec';
  await startRedis(directory, port, '--save', '', '--appendonly', 'yes', '--appendfsync', fsync);
  const connect = () => new Redis({ host: '127.0.0.1', port });
  const redis = connect();
  const limiter = new RateLimiterRedis({ storeClient: redis, ...limits });
  const setCached = (key: string, value: unknown): Promise<unknown> =>
    redis.set(key, JSON.stringify(value), 'EX', cacheTtlSeconds);
  return {
    queue(name) {
      const queue = new Queue(name, { connection: redis });
      return {
        add: async (job) => (await queue.add('job', job)).id!,
        async addAll(jobs) {
          for (let i = 0; i < jobs.length; i += bulkSize)
            await queue.addBulk(jobs.slice(i, i + bulkSize).map((data) => ({ name: 'job', data })));
        },
        get: (id) => queue.getJob(id),
        countReady: async () => (await queue.getJobCounts())['waiting']!,
        list: async (limit = 0) => (await queue.getJobs('waiting', 0, limit - 1, true)).length,
        clear: () => queue.drain(),
      };
    },
    consume: (key) => limiter.consume(key),
    async getCached(key, loadValue) {
      const text = await redis.get(key);
      return text === null ? setCached(key, loadValue()) : JSON.parse(text);
    },
    setCached,
    setSession: (id) => redis.set(id, JSON.stringify(newSession()), 'EX', sessionTtlSeconds),
    async touchSession(id) {
      JSON.parse((await redis.get(id))!);
      await redis.expire(id, sessionTtlSeconds);
    },
    publish: (message) => redis.publish(channel, JSON.stringify(message)),
    async subscribe(onMessage) {
      const subscriber = connect().on('message', (_, text) => onMessage(JSON.parse(text)));
      await subscriber.subscribe(channel);
      return () => subscriber.disconnect();
    },
  };
}

function newSession(): object {
  return { cookie: newCookie(), user: 'ada', cart: 'x'.repeat(200) };
}

function newCookie(): object {
  const originalMaxAge = 1_000 * sessionTtlSeconds;
  return { originalMaxAge, expires: new Date(Date.now() + originalMaxAge) };
}
