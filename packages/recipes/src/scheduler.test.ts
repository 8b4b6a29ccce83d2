import { describe, expect, test, vi } from 'vitest';
import { captureWarnings, QueueCluster } from './queue/testing/queue-cluster.ts';
import { Queue } from './queue.ts';
import { type ActiveRun, type ScheduleOptions, schedule } from './scheduler.ts';

const minuteMs = 60_000;
const everyMinute = '* * * * *';

/** Starts half a minute before a full hour. */
function setUp() {
  const cluster = new QueueCluster();
  const { clock, db } = cluster;
  const wall = { offsetMs: Date.parse('2027-03-01T02:59:30Z') };
  vi.spyOn(clock, 'wallMs').mockImplementation(() => wall.offsetMs + clock.nowMs());
  const problems: (string | undefined)[] = [];
  const start = (options: ScheduleOptions, run: (run: ActiveRun) => unknown = () => {}) => {
    const onProblem = (problem: unknown): unknown => problems.push((problem as Error | undefined)?.message);
    const report = schedule(db, 'report', { ttl: 600, onProblem, ...options }, run);
    return { report, overdueMs: async () => (await report.readMetrics({})).waitMs };
  };
  return { cluster, clock, db, wall, problems, start };
}

const overdue = expect.stringContaining('more than five minutes overdue');

describe('an overdue run', () => {
  test.each(['once', 'all', 'skip'] as const)('is reported until a long run ends; missed: %s', async (missed) => {
    const { cluster, clock, wall, problems, start } = setUp();
    let runCount = 0;
    const { overdueMs } = start(
      { cron: everyMinute, missed },
      () => ++runCount === 1 && cluster.sleep(1.25 * minuteMs),
    );
    await clock.run(0.6 * minuteMs);
    wall.offsetMs += 5 * minuteMs;
    expect([await overdueMs(), problems]).toEqual([246_000, []]);
    wall.offsetMs += minuteMs;
    await clock.run(1.1 * minuteMs);
    expect([await overdueMs(), problems]).toEqual([6.2 * minuteMs, [overdue]]);
    await clock.run(0.3 * minuteMs);
    expect([await overdueMs(), problems]).toEqual([0, [overdue, undefined]]);
  });

  test('causes a warning if it is enqueued but cannot start', async () => {
    const { clock, db, start } = setUp();
    const warnings = captureWarnings();
    await new Queue(db, 'schedule:report').pause();
    const { overdueMs } = start({ cron: '0 3 * * *', onProblem: undefined });
    await clock.run(7.5 * minuteMs);
    expect([await overdueMs(), warnings]).toEqual([7 * minuteMs, [overdue]]);
  });

  test('is reported if a full store keeps it from being enqueued', async () => {
    const { cluster, clock, problems, start } = setUp();
    const { overdueMs } = start({ cron: everyMinute });
    await clock.run(1_000);
    cluster.isFull = true;
    await clock.run(39_000);
    expect([await overdueMs(), problems]).toEqual([10_000, [expect.stringContaining('space')]]);
  });

  test('is not reported for the expression of a canary that was rolled back', async () => {
    const { cluster, clock, problems, start } = setUp();
    const { overdueMs } = start({ cron: '0 5 * * *' });
    await clock.run(1_000);
    const canary = start({ cron: everyMinute });
    await clock.run(1_000);
    await cluster.settle(canary.report.close());
    await clock.run(7 * minuteMs);
    expect([await overdueMs(), problems]).toEqual([0, []]);
  });

  test('is not reported if it starts immediately after a downtime', async () => {
    const { cluster, clock, wall, problems, start } = setUp();
    const before = start({ cron: everyMinute });
    await clock.run(1_000);
    await cluster.settle(before.report.close());
    wall.offsetMs += 60 * minuteMs;
    expect(await before.overdueMs()).toBeGreaterThan(59 * minuteMs);
    const processes = [start({ cron: everyMinute }), start({ cron: everyMinute })];
    await clock.run(2_000);
    expect([await processes[0]!.overdueMs(), problems]).toEqual([0, []]);
  });
});

test('keeps running after a handler ignores its timeout, and keeps reporting it', async () => {
  const { cluster, clock, problems, start } = setUp();
  let runCount = 0;
  const { report } = start(
    { cron: everyMinute, attemptTimeoutMs: 200 },
    () => ++runCount === 1 && new Promise(() => {}),
  );
  await clock.run(2 * minuteMs);
  await cluster.settle(report.close());
  expect([runCount, problems]).toEqual([3, [expect.stringContaining('timed out is still running')]]);
});

test('stores an outcome once the store has space, and only then reports recovery', async () => {
  const { cluster, clock, problems, start } = setUp();
  const { report } = start({ cron: '0 3 * * *' }, () => (cluster.isFull = true));
  await clock.run(2 * minuteMs);
  expect(problems).toEqual([expect.stringContaining('space')]);
  cluster.isFull = false;
  await clock.run(6_000);
  expect([await report.lastOutcome(), problems.slice(1)]).toMatchObject([{ status: 'completed' }, [undefined]]);
});

test.each([
  ['a clock that was a year ahead', 1_000, 365 * 1_440 * minuteMs, [1, 2]],
  ['a longer backoffMs', 360 * minuteMs, 0, [1, 2]],
  ['the current settings', undefined, 0, [1]],
])('checks the time of a retry that was scheduled with %s', async (_, oldBackoffMs, aheadMs, expected) => {
  const { cluster, clock, wall, start } = setUp();
  const options = { cron: '0 3 * * *', backoffMs: 30 * minuteMs };
  const attempts: number[] = [];
  const before = start({ ...options, backoffMs: oldBackoffMs ?? options.backoffMs }, async ({ attempt }) => {
    attempts.push(attempt);
    void before.report.close();
    wall.offsetMs += aheadMs;
    throw new Error('failed');
  });
  await clock.run(30_500);
  wall.offsetMs -= aheadMs;
  await cluster.settle(before.report.close());
  start(options, ({ attempt }) => attempts.push(attempt));
  await clock.run(5_000);
  expect(attempts).toEqual(expected);
});

test('names a thrown object in its warning', async () => {
  const { clock, start } = setUp();
  const warnings = captureWarnings();
  start({ cron: everyMinute, attempts: 1 }, () => Promise.reject({ status: 503 }));
  await clock.run(31_000);
  expect(warnings).toEqual(['a run of schedule report failed its last attempt: { status: 503 }']);
});
