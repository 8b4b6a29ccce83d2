/** A job queue built on a stream, whose consumer group delivers each job to one worker. */
import { randomUUID } from 'node:crypto';
import { redis } from './connect.ts';

type Entry = [id: string, fields: [name: string, value: string]];
/** A job that is still pending after this time is assumed to belong to a crashed worker. */
const abandonedMs = 60_000;

export async function add(job: unknown): Promise<void> {
  await redis.xadd('jobs', '*', 'job', JSON.stringify(job));
}

export async function work(handler: (job: unknown) => Promise<void>, concurrency: number): Promise<never> {
  const name = randomUUID();
  // A blocking read would stall all other commands on the connection, so use a separate one.
  const waiting = redis.duplicate();
  await redis.xgroup('CREATE', 'jobs', 'workers', '0', 'MKSTREAM').catch((error: Error) => {
    if (!error.message.startsWith('BUSYGROUP')) throw error;
  });
  const options = ['GROUP', 'workers', name, 'COUNT', concurrency, 'BLOCK', 1_000, 'STREAMS', 'jobs', '>'] as const;
  for (;;) {
    const [, abandoned] = await waiting.xautoclaim('jobs', 'workers', name, abandonedMs, '0', 'COUNT', concurrency);
    const streams = (await waiting.xreadgroup(...options)) as [name: string, Entry[]][] | null;
    const jobs = [...(abandoned as Entry[]), ...(streams?.[0]?.[1] ?? [])];
    await Promise.all(jobs.map((job) => attempt(job, handler)));
  }
}

async function attempt([id, [, job]]: Entry, handler: (job: unknown) => Promise<void>): Promise<void> {
  try {
    await handler(JSON.parse(job));
    await redis.multi().xack('jobs', 'workers', id).xdel('jobs', id).exec();
  } catch (error) {
    process.emitWarning(`job ${id} failed and will be retried: ${error}`);
  }
}
