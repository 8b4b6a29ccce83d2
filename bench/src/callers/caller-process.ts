/**
 * Child process of the `callers` benchmark. It runs each turn that its parent sends with one
 * library, and responds with the rate.
 *
 *   caller-process.js ioredis|etcd3|quorate [SERVER_PID...]
 */

import { type Call, rateOf } from '../common/rate.ts';
import { type Workload, workloads } from './report.ts';
import { type Limiter, type Lock, type Plain, type Queue, serviceOf } from './services/service.ts';

export interface Turn {
  readonly workload: Workload;
  readonly durationMs: number;
}

const [library, ...serverPids] = process.argv.slice(2) as [string, ...string[]];
const pids = [process.pid, ...serverPids.map(Number)];
const keyCount = 10_000;
const smallValue = 'v'.repeat(256);
/** Redis keeps every value in memory, in each replica. */
const largeKeyCount = 1_000;
const largeValue = 'v'.repeat(60 * 1_024);

const openers: Readonly<Record<Workload, () => Promise<Call>>> = {
  'put-1': () => putting('key', keyCount, smallValue),
  'put-100': () => putting('key', keyCount, smallValue),
  'large-put': () => putting('large', largeKeyCount, largeValue),
  'get-1': getting,
  'get-100': getting,
  'lock-1': () => locking(() => 'alone'),
  'lock-100': () => locking((caller) => `job-${caller}`),
  'contended-lock': () => locking(() => 'contended'),
  limiter: async () => {
    const { consume } = await serviceOf<Limiter>(library, 'limiter');
    return () => consume(randomKey('user', keyCount));
  },
  jobs: async () => {
    const { add, work } = await serviceOf<Queue>(library, 'queue');
    const waiting = new Map<unknown, () => void>();
    work(async (id) => waiting.get(id)?.(), workloads.jobs.callers);
    let lastId = 0;
    return async () => {
      const id = ++lastId;
      const handled = new Promise<void>((resolve) => waiting.set(id, resolve));
      await add(id);
      await handled;
      waiting.delete(id);
    };
  },
};

const calls: Partial<Record<Workload, Call>> = {};
let isFilled = false;

process.on('message', async ({ workload, durationMs }: Turn) => {
  calls[workload] ??= await openers[workload]();
  process.send!(await rateOf(calls[workload], workloads[workload].callers, durationMs, pids));
});
// Exit without waiting for workers and connections to close.
process.on('disconnect', () => process.exit());

async function putting(prefix: string, count: number, value: string): Promise<Call> {
  const { put } = await serviceOf<Plain>(library, 'plain');
  return () => put(randomKey(prefix, count), value);
}

async function getting(): Promise<Call> {
  const { get, put } = await serviceOf<Plain>(library, 'plain');
  for (let at = 0; !isFilled && at < keyCount; at += 100)
    await Promise.all(Array.from({ length: 100 }, (_, i) => put(`key/${at + i}`, smallValue)));
  isFilled = true;
  return () => get(randomKey('key', keyCount));
}

async function locking(nameOf: (caller: number) => string): Promise<Call> {
  const { withLock } = await serviceOf<Lock>(library, 'lock');
  return (caller) => withLock(nameOf(caller), async () => {});
}

function randomKey(prefix: string, count: number): string {
  return `${prefix}/${Math.floor(Math.random() * count)}`;
}
