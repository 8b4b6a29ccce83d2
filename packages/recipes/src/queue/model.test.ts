import { SeededRandom } from '@quorate/base';
import { type Client, compare, op } from '@quorate/client';
import fc from 'fast-check';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { JobHandler } from './job.ts';
import { collect, QueueCluster } from './testing/queue-cluster.ts';

interface Task {
  /** How many attempts fail before one commits the effect. */
  readonly failures: number;
  readonly errorLength: number;
  readonly durationMs: number;
}

const task = fc.record({
  failures: fc.constantFrom(0, 0, 1, 5),
  errorLength: fc.constantFrom(10, 100_000),
  durationMs: fc.constantFrom(0, 300, 3_000),
});
const workerIndex = fc.nat(1);
const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constantFrom('add' as const, 'prepare' as const),
      tasks: fc.array(task, { minLength: 1, maxLength: 3 }),
      attempts: fc.integer({ min: 1, max: 3 }),
      delayMs: fc.constantFrom(0, 0, 500),
    }),
  },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('wait' as const), ms: fc.constantFrom(0, 200, 4_000) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('kill' as const, 'redeploy' as const), workerIndex }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('toggle full' as const, 'compact' as const) }) },
);
const scenario = fc.record({
  steps: fc.array(step, { minLength: 5, maxLength: 30, size: 'max' }),
  faultSeed: fc.nat(),
  faultPercent: fc.constantFrom(0, 10, 30),
});

test('every accepted job has exactly one guarded effect or is reported dead', async () => {
  const totals = { effects: 0, dead: 0, rejected: 0 };
  const jitter = vi.spyOn(Math, 'random').mockReturnValue(0.5);
  onTestFinished(() => jitter.mockRestore());
  const property = fc.asyncProperty(scenario, async ({ steps, faultSeed, faultPercent }) => {
    const cluster = new QueueCluster<Task>();
    const { clock, db, queue } = cluster;
    const random = new SeededRandom(faultSeed);
    const isFaulty = (): boolean => random.below(100) < faultPercent;
    cluster.fault = () => (isFaulty() ? (['before', 'after', 'after'] as const)[random.below(3)]! : 'none');
    cluster.lateByMs = () => (random.below(3) === 0 && isFaulty() ? random.below(5_000) : undefined);

    // An effect deletes one of two keys, so that it also commits in a full store. A repeated effect
    // deletes the second one.
    const credits = (id: string): string[] => [0, 1].map((i) => `credit/${id}/${i}`);
    const effectCount = (id: string): number => credits(id).filter((key) => !(key in cluster.state)).length;
    const handler =
      (client: Client): JobHandler<Task> =>
      async (job) => {
        await cluster.sleep(job.data.durationMs);
        if (job.attempt <= job.data.failures) throw new Error('x'.repeat(job.data.errorLength));
        const [first, second] = credits(job.id) as [string, string];
        const effect = op.txn({
          compare: [compare.version(first, '>', 0)],
          success: [op.delete(first)],
          failure: [op.delete(second)],
        });
        await client.kv.txn({ compare: [job.isOwner()], success: [effect, ...job.finishOps()] });
      };
    // A worker that stops between its write and the response cannot report the outcome.
    const unreportable = new Set<string>();
    const start = () => cluster.startWorker(handler, { concurrency: 2 });
    const workers = [start(), start()];

    const accepted = new Map<string, boolean>();
    const calls: Promise<unknown>[] = [];
    for (const step of steps) {
      if (step.kind === 'add' || step.kind === 'prepare') {
        for (const data of step.tasks) {
          const id = `job-${accepted.size}`;
          const options = { id, attempts: step.attempts, delayMs: step.delayMs, backoffMs: 100 };
          for (const key of credits(id)) cluster.put(key, '');
          accepted.set(id, false);
          const call =
            step.kind === 'add'
              ? queue.add(data, options)
              : db.kv.txn({ success: queue.prepare(data, options).ops }, { retry: 'always' });
          calls.push(call.then(() => accepted.set(id, true)).catch(() => totals.rejected++));
        }
      } else if (step.kind === 'wait') await clock.run(step.ms);
      else if (step.kind === 'compact') cluster.compact();
      else if (step.kind === 'toggle full') cluster.isFull = !cluster.isFull;
      else if (step.kind === 'kill' || step.kind === 'redeploy') {
        const { worker, kill } = workers[step.workerIndex]!;
        if (step.kind === 'redeploy') await cluster.settle(worker.close({ timeoutMs: 500 }).catch(() => undefined));
        kill();
        for (const key of cluster.queueKeys) if (key.startsWith('dead/')) unreportable.add(key.slice('dead/'.length));
        workers[step.workerIndex] = start();
      }
    }
    await cluster.settle(Promise.all(calls));
    await clock.run(20_000);
    cluster.isFull = false;
    cluster.fault = () => 'none';
    cluster.lateByMs = () => undefined;
    await clock.run(150_000);

    const dead = await collect(queue.dead());
    const reported = cluster.failures.flatMap(({ job, isDead }) => (isDead ? [job.id] : []));
    expect(await queue.counts()).toEqual({ ready: 0, delayed: 0, active: 0, dead: dead.length });
    expect(cluster.queueKeys.filter((key) => !/^(?:dead\/|worker\/|expiry\/|inbox\/.*\/offer$)/.test(key))).toEqual([]);
    for (const [id, isAccepted] of accepted) {
      const isDead = dead.some((job) => job.id === id);
      expect(effectCount(id) + Number(isDead), id).toBeOneOf(isAccepted ? [1] : [0, 1]);
      if (faultPercent === 0 || !unreportable.has(id)) expect(reported.includes(id), id).toBe(isDead);
      totals.effects += effectCount(id);
    }
    totals.dead += dead.length;
    for (const { kill } of workers) kill();
  });
  await fc.assert(property, { seed: 20_261_226, numRuns: 60 });
  expect(Math.min(...Object.values(totals))).toBeGreaterThan(20);
});
