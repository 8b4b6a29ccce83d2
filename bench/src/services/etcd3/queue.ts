/** A job queue. A worker claims a job with a leased key, which expires if the worker crashes. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { etcd } from './connect.ts';

export async function add(job: unknown): Promise<void> {
  await etcd.put(`job/${Date.now()}-${randomUUID()}`).value(JSON.stringify(job));
}

export async function work(handler: (job: unknown) => Promise<void>, concurrency: number): Promise<never> {
  const lease = await etcd.lease(10).grant();
  for (;;) {
    const jobs = await etcd.getAll().prefix('job/').strings();
    const claims = new Set(await etcd.getAll().prefix('claim/').keys());
    const free = Object.entries(jobs).filter(([key]) => !claims.has(`claim/${key}`));
    await Promise.all(free.slice(0, concurrency).map(([key, job]) => attempt(key, job, lease, handler)));
    if (free.length === 0) await sleep(50);
  }
}

async function attempt(key: string, job: string, lease: string, handler: (job: unknown) => Promise<void>) {
  const claim = `claim/${key}`;
  const isFree = etcd.if(claim, 'Create', '==', 0).and(key, 'Create', '!=', 0);
  if (!(await isFree.then(etcd.put(claim).value('').lease(lease)).commit()).succeeded) return;
  try {
    await handler(JSON.parse(job));
    await etcd.delete().key(key);
  } catch (error) {
    process.emitWarning(`job ${key} failed and will be retried: ${error}`);
  }
  await etcd.delete().key(claim);
}
