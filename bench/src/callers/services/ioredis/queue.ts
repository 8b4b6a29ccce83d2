/** A job queue built on BullMQ. Like quorate's queue, it deletes completed jobs. */
import { Queue, Worker } from 'bullmq';
import { redis } from './connect.ts';

const jobs = new Queue('jobs', { connection: redis, defaultJobOptions: { removeOnComplete: true } });

export async function add(job: unknown): Promise<void> {
  await jobs.add('job', job);
}

export function work(handler: (job: unknown) => Promise<void>, concurrency: number): Worker {
  // BullMQ requires unlimited retries on a worker's connection.
  const connection = redis.duplicate({ maxRetriesPerRequest: null });
  return new Worker('jobs', ({ data }) => handler(data), { connection, concurrency });
}
