/**
 * Measures how long a page of completed jobs takes to list as their number grows, compared with
 * BullMQ. The libraries alternate, and results are medians.
 *
 *   npm run bench -- queue-history [--sizes 10000,100000] [--directory DIR]
 *
 * It needs `redis-server`.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { count, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';
import { root } from '../common/results.ts';
import { connect, type QueueConnection } from '../queue-workers/libraries.ts';
import { startStores } from '../servers/stores.ts';

const pageSize = 50;
const turns = 500;
const { values } = parseArgs({
  options: {
    sizes: { type: 'string', default: '10000,100000' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-queue-history') },
  },
});
const sizes = values.sizes.split(',').map(Number);
const stores = await startStores(1, values.directory);
const queues: { readonly size: number; readonly queue: QueueConnection; readonly timesMs: number[] }[] = [];
try {
  for (const size of sizes) {
    const own = { queue: `jobs-${size}`, keepCount: size };
    for (const target of [
      { ...own, ports: stores.kvd.ports, checkout: root },
      { ...own, ports: stores.redis.ports },
    ]) {
      const queue = await connect(target);
      queues.push({ size, queue, timesMs: [] });
      await complete(queue, size);
    }
  }
  for (let i = 0; i < turns; i++) {
    for (const { queue, timesMs } of queues) {
      const startedMs = performance.now();
      if ((await queue.listCompleted(pageSize)) !== pageSize) throw new Error('a page is incomplete');
      timesMs.push(performance.now() - startedMs);
    }
  }
} finally {
  await Promise.all(queues.map(({ queue }) => queue.close()));
  await stores.stop();
}

const rows = sizes.map((size) => {
  const [own = 0, bullMq = 0] = queues.filter((one) => one.size === size).map(({ timesMs }) => median(timesMs));
  return [count(size), own.toFixed(2), bullMq.toFixed(2), times(own / bullMq)];
});
process.stdout.write(`${markdownTable(['completed jobs', 'quorate (ms)', 'BullMQ (ms)', 'ratio'], rows)}\n`);

async function complete(queue: QueueConnection, jobCount: number): Promise<void> {
  let left = jobCount;
  await queue.work(async () => void left--, 100);
  await queue.addAll(Array.from({ length: jobCount }, () => ({ addedMs: Date.now() })));
  for (const deadlineMs = Date.now() + jobCount * 10; left > 0; await sleep(100))
    if (Date.now() > deadlineMs) throw new Error(`${left} of ${jobCount} jobs were not processed`);
}
