/** Tests schedules with several participants, on a member with a test clock. */
import { once } from 'node:events';
import { op, open, TestClock } from 'quorate';
import { Queue } from 'quorate/queue';
import { type Run, type ScheduleOptions, schedule } from 'quorate/scheduler';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { waitFor } from '../../support/servers/kvd-process.ts';

const minuteMs = 60_000;

let clock: TestClock;
let db: Awaited<ReturnType<typeof open>>;
beforeEach(async () => {
  clock = new TestClock();
  db = await open({ inMemory: true, clock });
});
afterEach(() => db.close());

/** Starts a participant that appends its runs to `runs`. */
function begin(runs: Run[], options: Partial<ScheduleOptions> = {}, body: (run: Run) => unknown = () => {}) {
  return schedule(db, 'report', { cron: '* * * * *', ...options }, (run) => {
    runs.push(run);
    return body(run);
  });
}

/**
 * Advances the clock until `count` runs have happened, and a little further to reveal an extra one.
 */
async function pass(runs: readonly Run[], count: number): Promise<void> {
  while (runs.length < count) await clock.advance(minuteMs / 4);
  await clock.advance(5_000);
}

describe('a schedule', () => {
  test('runs each scheduled time once across several processes', async () => {
    const runs: Run[] = [];
    const schedules = [1, 2, 3].map(() => begin(runs));
    await pass(runs, 3);
    await Promise.all(schedules.map((one) => one.close()));
    const [first, ...others] = runs.map(({ dueAt }) => dueAt.getTime()) as [number, ...number[]];
    expect(first % minuteMs).toBe(0);
    expect(others).toEqual(others.map((_, i) => first + (i + 1) * minuteMs));
  });

  test.each([
    ['once', [3]],
    ['all', [1, 2, 3]],
    ['skip', []],
  ] as const)('handles missed times according to missed: %s', async (missed, minutes) => {
    // Start in the middle of a minute.
    await clock.advance(1.5 * minuteMs - (clock.wallMs() % minuteMs));
    const startMs = Math.floor(clock.wallMs() / minuteMs) * minuteMs;
    const runs: Run[] = [];
    const before = begin(runs, { missed });
    await waitFor('the first record', 30_000, () => db.json.get('queue/schedule:report/last-run'));
    await before.close();
    await clock.advance(3 * minuteMs);
    const after = begin(runs, { missed });
    await pass(runs, minutes.length + 1);
    await after.close();
    expect(runs.map(({ dueAt }) => (dueAt.getTime() - startMs) / minuteMs)).toEqual([...minutes, 4]);
  });

  test('retries a failed run, and delays the next one until it finishes', async () => {
    const runs: Run[] = [];
    let end = (): void => {};
    const schedules = [1, 2].map(() =>
      begin(runs, { backoffMs: 10 }, ({ attempt }) => {
        if (attempt === 1) throw new Error('no');
        return new Promise<void>((resolve) => {
          end = resolve;
        });
      }),
    );
    await pass(runs, 2);
    await clock.advance(2 * minuteMs);
    expect(runs.map(({ attempt }) => attempt)).toEqual([1, 2]);
    end();
    await pass(runs, 4);
    end();
    await Promise.all(schedules.map((one) => one.close()));
    const [first, again, next] = runs.map(({ dueAt }) => dueAt.getTime()) as [number, number, number];
    expect(again).toBe(first);
    expect(next - first).toBeGreaterThanOrEqual(2 * minuteMs);
  });
});

test('reports a last run in the future and keeps running', async () => {
  const job = await new Queue(db, 'schedule:report').add({}, { delayMs: 1e12 });
  await db.json.put('queue/schedule:report/last-run', { dueMs: Date.parse('2999-01-01T00:00Z'), job });
  const runs: Run[] = [];
  const problems: unknown[] = [];
  const report = begin(runs, { onProblem: (problem) => problem && problems.push(problem) });
  await pass(runs, 2);
  await report.close();
  expect(problems).toEqual([expect.objectContaining({ message: expect.stringContaining('future (2999-01-01') })]);
});

test('a run can finish in the same transaction as its effect', async () => {
  const runs: Run[] = [];
  const report = begin(runs, {}, async (run) => {
    await db.kv.txn({ compare: [run.isOwner()], success: [op.put('report', 'written'), ...run.finishOps()] });
    throw new Error('too late to fail');
  });
  await pass(runs, 1);
  await report.close();
  expect([await db.text.get('report'), runs.filter(({ attempt }) => attempt > 1)]).toEqual(['written', []]);
});

test('retries a run that exceeds attemptTimeoutMs', async () => {
  const runs: Run[] = [];
  const report = begin(
    runs,
    { attemptTimeoutMs: 1_000 },
    ({ attempt, signal }) => attempt === 1 && once(signal, 'abort'),
  );
  await pass(runs, 2);
  await report.close();
  expect(runs.slice(0, 2).map(({ attempt }) => attempt)).toEqual([1, 2]);
});

test('keeps the last outcome and the last error for every process', async () => {
  const runs: Run[] = [];
  const options = { attempts: 2, backoffMs: 20_000, onFailed() {} };
  const report = begin(runs, options, () => runs.length < 5 && Promise.reject(new Error(`failure ${runs.length}`)));
  const outcomes = [await report.lastOutcome()];
  for (let count = 1; count <= 5; count++) {
    while (runs.length < count) await clock.advance(1_000);
    await expect.poll(() => report.lastOutcome(), { timeout: 30_000 }).toMatchObject({ token: runs[count - 1]!.token });
    outcomes.push(await report.lastOutcome());
  }
  await report.close();
  expect(outcomes.map((one) => one && [one.status, one.failedRuns, one.lastError?.message])).toEqual([
    undefined,
    ['retrying', 0, 'failure 1'],
    ['failed', 1, 'failure 2'],
    ['retrying', 1, 'failure 3'],
    ['failed', 2, 'failure 4'],
    ['completed', 0, 'failure 4'],
  ]);
  expect(await report.lastOutcome()).toMatchObject({ dueMs: runs[4]!.dueAt.getTime() });
});

test('rejects an expression that never fires', () => {
  expect(() => begin([], { cron: '0 0 30 2 *' })).toThrow('schedule report would never run');
});

test('warns of an expression whose times have all passed', async () => {
  const warning = once(process, 'warning');
  await begin([], { cron: '0 0 0 1 1 * 2001' }).close();
  expect(await warning).toMatchObject([{ message: expect.stringContaining('schedule report has ended') }]);
});

test('rejects invalid options', () => {
  const make = (options: object) => () => schedule(db, 'a', options as ScheduleOptions, () => {});
  expect(make({ cron: '0 3 * *' })).toThrow('exactly five, six, or seven');
  expect(make({ cron: '0 3 * * *', timeZone: 'Europe/Berlinn' })).toThrow('Europe/Berlinn');
  expect(make({ cron: '0 3 * * *', timezone: 'Europe/Berlin' })).toThrow('it is called timeZone');
  expect(make({ cron: '0 3 * * *', missed: 'none' })).toThrow('missed must be one of once, all, skip');
});
