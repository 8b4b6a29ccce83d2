import { describe, expect, test } from 'vitest';
import { Queue } from '../queue.ts';
import { schedule } from '../scheduler.ts';
import { captureWarnings, QueueCluster } from './testing/queue-cluster.ts';

interface Closable {
  close(): Promise<void>;
}

/** Starts one run of a handler, which receives its worker or schedule. */
async function start(kind: string, cluster: QueueCluster<unknown>, handler: (own: Closable) => Promise<void>) {
  if (kind === 'worker') {
    const queue = new Queue(cluster.db, 'tasks');
    await queue.add('job');
    const worker: Closable = queue.work(() => handler(worker));
    return worker;
  }
  const report = schedule(cluster.db, 'report', { cron: '0 5 1 1 *' }, (): Promise<void> => handler(report));
  await cluster.settle(report.runNow());
  return report;
}

const jobsOf = ({ state }: QueueCluster<unknown>): string[] =>
  Object.keys(state).filter((key) => key.includes('/job/'));

describe.each(['worker', 'schedule'])('close of a %s', (kind) => {
  test.each([0, 5_000])('resolves in a handler that awaits it after %d ms, and the job completes', async (delayMs) => {
    const warnings = captureWarnings();
    const cluster = new QueueCluster<unknown>();
    let returnCount = 0;
    const own = await start(kind, cluster, async (own) => {
      const closing = own.close();
      if (delayMs > 0) await cluster.sleep(delayMs);
      await closing;
      returnCount++;
    });
    await cluster.clock.run(10_000);
    expect([returnCount, jobsOf(cluster)]).toEqual([1, []]);
    expect(warnings).toEqual(kind === 'worker' ? [expect.stringContaining('void worker.close()')] : []);
    await cluster.settle(own.close());
  });

  test.each(['outside', 'inside'])('waits quietly for a long handler that does not await it: %s', async (where) => {
    const warnings = captureWarnings();
    const cluster = new QueueCluster<unknown>();
    const events: string[] = [];
    const close = async (own: Closable): Promise<void> => {
      await own.close();
      events.push('closed');
    };
    const own = await start(kind, cluster, async (own) => {
      if (where === 'inside') void close(own);
      await cluster.sleep(60_000);
      events.push('returned');
    });
    await cluster.clock.run(2_000);
    if (where === 'outside') void close(own);
    await cluster.clock.run(55_000);
    expect([events, jobsOf(cluster).length]).toEqual([[], 1]);
    await cluster.clock.run(5_000);
    expect([events, warnings]).toEqual([['returned', 'closed'], []]);
  });
});

test("a handler that closes another worker waits for that worker's job", async () => {
  const cluster = new QueueCluster<unknown>();
  const events: string[] = [];
  const other = await start('worker', cluster, async () => {
    await cluster.sleep(5_000);
    events.push('returned');
  });
  await cluster.clock.run(100);
  await start('worker', cluster, async () => {
    await other.close();
    events.push('closed');
  });
  await cluster.clock.run(10_000);
  expect(events).toEqual(['returned', 'closed']);
});
