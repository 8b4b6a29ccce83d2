/** One connection to a queue, with quorate or with BullMQ. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as client from 'quorate/client';
import type * as recipe from 'quorate/queue';

export interface Target {
  readonly queue: string;
  /** Client ports of the servers, on loopback. */
  readonly ports: readonly number[];
  /** The built checkout whose queue is used. Without it, BullMQ is. */
  readonly checkout?: string;
  /** The number of completed jobs to keep. Default: none. */
  readonly keepCount?: number | undefined;
}

export interface JobData {
  readonly addedMs: number;
}

export interface QueueConnection {
  add(job: JobData): Promise<unknown>;
  addAll(jobs: readonly JobData[]): Promise<unknown>;
  /** Starts a worker, which {@link close} stops. */
  work(handler: (job: JobData) => Promise<void>, concurrency: number): Promise<unknown>;
  close(): Promise<void>;
}

/** The most jobs that quorate's `addAll` has in flight, and the size of BullMQ's batches. */
const bulkSize = 1_000;

export function connect(target: Target): Promise<QueueConnection> {
  return target.checkout === undefined ? connectBullMq(target) : connectQuorate(target, target.checkout);
}

async function connectQuorate({ queue: name, ports, keepCount }: Target, checkout: string): Promise<QueueConnection> {
  const load = <Module>(path: string): Promise<Module> => import(pathToFileURL(join(checkout, 'dist', path)).href);
  const { Client } = await load<typeof client>('client.js');
  const { Queue } = await load<typeof recipe>('parts/queue.js');
  const db = new Client({ endpoints: ports.map((port) => `127.0.0.1:${port}`) });
  const queue = new Queue<JobData>(db, name, keepCount === undefined ? {} : { keepCompletedCount: keepCount });
  let worker: recipe.Worker<JobData> | undefined;
  return {
    add: (job) => queue.add(job),
    addAll: (jobs) => queue.addAll(jobs),
    work: (handler, concurrency) => {
      worker = queue.work(({ data }) => handler(data), { concurrency });
      return queue.counts();
    },
    close: async () => {
      await worker?.close();
      db.close();
    },
  };
}

async function connectBullMq({ queue: name, ports, keepCount }: Target): Promise<QueueConnection> {
  const [{ Queue, Worker }, { Redis }] = await Promise.all([import('bullmq'), import('ioredis')]);
  const connection = new Redis({ host: '127.0.0.1', port: ports[0]!, maxRetriesPerRequest: null });
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: keepCount ?? true } });
  let worker: InstanceType<typeof Worker<JobData>> | undefined;
  return {
    add: (job) => queue.add('job', job),
    addAll: async (jobs) => {
      for (let i = 0; i < jobs.length; i += bulkSize)
        await queue.addBulk(jobs.slice(i, i + bulkSize).map((data) => ({ name: 'job', data })));
    },
    work: (handler, concurrency) => {
      worker = new Worker<JobData>(name, ({ data }) => handler(data), { connection, concurrency });
      return worker.waitUntilReady();
    },
    close: async () => {
      await worker?.close();
      await queue.close();
      connection.disconnect();
    },
  };
}
