/**
 * Child process that runs one workload of the `recipes` benchmark with one library. For each
 * duration that its parent sends, it runs that long and responds with the rate.
 *
 *   turns.js ioredis|quorate WORKLOAD
 */
import type { Workload } from '../recipes-report.ts';
import { type Call, rateOf } from './rate.ts';
import { type Limiter, type Lock, type Plain, type Queue, serviceOf } from './service.ts';

const [library, workload] = process.argv.slice(2) as [string, Workload];
const limiterKeys = 10_000;

const workloads: Readonly<Record<Workload, { readonly callers: number; open(): Promise<Call> }>> = {
  locks: { callers: 100, open: () => locking((caller) => `job-${caller}`) },
  'contended-lock': { callers: 20, open: () => locking(() => 'contended') },
  'one-lock': { callers: 1, open: () => locking(() => 'alone') },
  'one-put': {
    callers: 1,
    open: async () => {
      const { put } = await serviceOf<Plain>(library, 'plain');
      return () => put('key', 'value');
    },
  },
  limiter: {
    callers: 100,
    open: async () => {
      const { consume } = await serviceOf<Limiter>(library, 'limiter');
      return () => consume(`user-${Math.floor(Math.random() * limiterKeys)}`);
    },
  },
  jobs: {
    callers: 100,
    open: async () => {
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
  },
};

async function locking(nameOf: (caller: number) => string): Promise<Call> {
  const { withLock } = await serviceOf<Lock>(library, 'lock');
  return (caller) => withLock(nameOf(caller), async () => {});
}

const { callers, open } = workloads[workload];
const opened = open();
process.on('message', async (durationMs: number) => process.send!(await rateOf(await opened, callers, durationMs)));
// Exit without waiting for workers and connections to close.
process.on('disconnect', () => process.exit());
