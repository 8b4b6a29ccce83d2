import { SeededRandom, sleep } from '@quorate/base';
import { type CallOptions, RpcError, StatusCode } from '@quorate/client';
import type { Caller } from '@quorate/client/internal';
import { services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { HostClock } from '../cluster/host-clock.ts';
import { Scheduler } from '../scheduler.ts';
import { type CallFaultRates, CallFaults } from './call-faults.ts';

interface Outcome {
  appliedCount: number;
  result?: 'succeeded' | 'unsent' | 'unknown';
}

const mixed: CallFaultRates = { percent: 30, rarePercent: 0, lostPercent: 10 };

/** Makes writes with faults, over a client that fails to send `unsentPercent` of its calls. */
async function outcomesOf(
  options: CallOptions,
  { unsentPercent = 0, isActive = true, rates = mixed } = {},
): Promise<string[]> {
  const [scheduler, random] = [new Scheduler(), new SeededRandom(1)];
  const clock = new HostClock(scheduler).forProcess((run) => run);
  const outcomes = Array.from({ length: 1_000 }, (): Outcome => ({ appliedCount: 0 }));
  const unary = async (_method: unknown, { key }: { key: Buffer }): Promise<void> => {
    await sleep(clock, 1);
    if (random.below(100) < unsentPercent)
      throw new RpcError({ status: StatusCode.UNAVAILABLE, details: 'no endpoint', endpoint: '', sent: false });
    outcomes[Number(String(key))]!.appliedCount++;
  };
  const faults = new CallFaults({ random, rates, isActive: () => isActive, log: () => {} });
  const caller = faults.wrap({ clock, unary } as unknown as Caller, { id: 'app', clock, drawDelayMs: () => 50 });
  for (const [i, outcome] of outcomes.entries()) {
    caller.unary(services.kv.methods.put, { key: Buffer.from(String(i)) }, options).then(
      () => (outcome.result = 'succeeded'),
      (error: RpcError) => (outcome.result = error.sent ? 'unknown' : 'unsent'),
    );
  }
  await scheduler.run(1_000);
  return [...new Set(outcomes.map(({ result, appliedCount }) => `${result} ${appliedCount}`))].sort();
}

test('applies a write at most once, and reports what the client could', async () => {
  expect(await outcomesOf({})).toEqual(['succeeded 1', 'unknown 0', 'unknown 1', 'unsent 0']);
});

test('repeats a write that allows it, and then never reports it as unsent', async () => {
  const outcomes = await outcomesOf({ retry: 'always' }, { unsentPercent: 30 });
  expect(outcomes).toEqual(['succeeded 1', 'succeeded 2', 'unknown 0', 'unknown 1', 'unsent 0']);
});

test('loses responses at their own rate, and follows that with other faults', async () => {
  const rates = { percent: 0, rarePercent: 0, lostPercent: 10 };
  expect(await outcomesOf({}, { rates })).toEqual(['succeeded 1', 'unknown 0', 'unknown 1', 'unsent 0']);
});

test('only delays a write without a timeout', async () => {
  expect(await outcomesOf({ timeoutMs: Number.POSITIVE_INFINITY })).toEqual(['succeeded 1']);
});

test('injects nothing after the faults have ended', async () => {
  expect(await outcomesOf({ retry: 'always' }, { isActive: false })).toEqual(['succeeded 1']);
});

test.for([
  { limit: 1_000, isActive: true, isShortened: true },
  { limit: 1_000, isActive: false, isShortened: false },
  { limit: 20, isActive: true, isShortened: false },
])('shortens only the pages of scans, and only during faults: %o', async ({ limit, isActive, isShortened }) => {
  const [scheduler, random] = [new Scheduler(), new SeededRandom(1)];
  const clock = new HostClock(scheduler).forProcess((run) => run);
  const limits: number[] = [];
  const unary = async (_method: unknown, request: { limit: number }): Promise<void> => void limits.push(request.limit);
  const rates = { percent: 0, rarePercent: 100, lostPercent: 0 };
  const faults = new CallFaults({ random, rates, isActive: () => isActive, log: () => {} });
  const caller = faults.wrap({ clock, unary } as unknown as Caller, { id: 'app', clock, drawDelayMs: () => 50 });
  for (let i = 0; i < 20; i++) caller.unary(services.kv.methods.range, { limit }).catch(() => {});
  await scheduler.run(1_000);
  expect(limits.some((sent) => sent < limit)).toBe(isShortened);
});
