/** The application of the `steady-memory` benchmark. It runs until it is killed or a call fails. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from 'quorate/client';
import { Queue } from 'quorate/queue';
import { RateLimiter } from 'quorate/rate-limiter';

export type StoreAddress = { readonly endpoint: string } | { readonly dataDir: string; readonly thread: boolean };

const intervalMs = 20;
/** After a stall, up to this many overdue rounds run concurrently. */
const roundsAtOnceMax = 10;
const overdueMax = 500;
const keyCount = 10_000;
const userCount = 100;
const ttl = (keyCount * intervalMs) / 1_000;
const value = 'v'.repeat(500);

process.once('disconnect', () => process.exit(1));
const store = JSON.parse(process.argv[2]!) as StoreAddress;
const db =
  'endpoint' in store ? new Client({ endpoints: [store.endpoint] }) : await (await import('quorate')).open(store);
const jobs = new Queue(db, 'jobs');
const limiter = new RateLimiter(db, 'requests', { points: 1_000, duration: 60 });
jobs.work(async () => {}, { concurrency: roundsAtOnceMax });

const startedMs = performance.now();
for (let next = 0; ; ) {
  const due = Math.floor((performance.now() - startedMs) / intervalMs) + 1 - next;
  if (due > overdueMax) throw new Error('the host cannot sustain the load, so the result would be too low');
  if (due > 0) await Promise.all(Array.from({ length: Math.min(due, roundsAtOnceMax) }, () => round(next++)));
  else await sleep(Math.max(1, startedMs + next * intervalMs - performance.now()));
}

function round(number: number): Promise<unknown> {
  const user = `user-${number % userCount}`;
  return Promise.all([
    jobs.add({ number }),
    db.text.put(`sessions/${number % keyCount}`, value, { ttl }),
    db.withLock(user, async () => {}),
    limiter.consume(user),
    db.json.update<number>('count', (count = 0) => count + 1),
  ]);
}
