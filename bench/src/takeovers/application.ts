/**
 * A process of a shared directory. It updates random records, and holds a lock and a job, until it
 * is told to report. It then keeps the directory open, and closes it when it is told to.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from 'quorate';
import { Queue } from 'quorate/queue';
import { idOf, issuesOf } from './issues.ts';

export interface ApplicationSettings {
  readonly dataDir: string;
  readonly recordCount: number;
  readonly updatesPerSecond: number;
}

export interface Tally {
  updates: number;
  failedCalls: number;
  lostLocks: number;
  lostJobs: number;
  longestCallMs: number;
}

/** Each update has its own caller, up to this number. */
const callersMax = 100;

const { dataDir, recordCount, updatesPerSecond } = JSON.parse(process.argv[2]!) as ApplicationSettings;
const tally: Tally = { updates: 0, failedCalls: 0, lostLocks: 0, lostJobs: 0, longestCallMs: 0 };
process.on('disconnect', () => process.exit());
const db = await open({ dataDir, shared: true });
const issues = issuesOf(db);
const queue = new Queue<null>(db, `takeovers-${process.pid}`);
const reportRequested = once(process, 'message');
let isUpdating = true;

await queue.add(null);
const worker = queue.work(async (job) => {
  await db.withLock(`takeovers/${process.pid}`, async (lock) => {
    const callers = Array.from({ length: callersMax }, keepUpdating);
    process.send!('ready');
    await reportRequested;
    while (!db.isOwner) await sleep(10);
    // A new owner revokes the leases that have expired only once it serves.
    await db.text.put('takeovers/served', '');
    await sleep(1_000);
    isUpdating = false;
    await Promise.all(callers);
    tally.lostLocks = Number(lock.signal.aborted);
    tally.lostJobs = Number(job.signal.aborted);
    process.send!(tally);
  });
});
await reportRequested;
await once(process, 'message');
await worker.close();
await db.close();
process.exit();

async function keepUpdating(): Promise<void> {
  while (isUpdating) {
    await sleep((2_000 * Math.random() * callersMax) / updatesPerSecond);
    const startedMs = performance.now();
    await issues
      .update(idOf(Math.floor(Math.random() * recordCount)), (issue) => issue && { ...issue, updatedAt: Date.now() })
      .then(
        () => tally.updates++,
        () => tally.failedCalls++,
      );
    tally.longestCallMs = Math.max(tally.longestCallMs, performance.now() - startedMs);
  }
}
