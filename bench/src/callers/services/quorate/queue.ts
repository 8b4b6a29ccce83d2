/** A job queue built on quorate's `Queue`. */
import { Queue, type Worker } from 'quorate/queue';
import { db } from './connect.ts';

const jobs = new Queue(db, 'jobs');

export async function add(job: unknown): Promise<void> {
  await jobs.add(job);
}

export function work(handler: (job: unknown) => Promise<void>, concurrency: number): Worker<unknown> {
  return jobs.work(({ data }) => handler(data), { concurrency });
}
