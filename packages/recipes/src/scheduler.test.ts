import { once } from 'node:events';
import { ClosedError, KvError, RpcError, StatusCode } from '@quorate/client';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { captureWarnings, QueueCluster } from './queue/testing/queue-cluster.ts';
import { Queue } from './queue.ts';
import { type Run, removeSchedule, type Schedule, type ScheduleOptions, schedule } from './scheduler.ts';

const minuteMs = 60_000;
const everyMinute = '* * * * *';

/** Starts half a minute before a full hour. */
function setUp() {
  const cluster = new QueueCluster();
  const { clock, db } = cluster;
  const wall = { offsetMs: Date.parse('2027-03-01T02:59:30Z') };
  vi.spyOn(clock, 'wallMs').mockImplementation(() => wall.offsetMs + clock.nowMs());
  const problems: (string | undefined)[] = [];
  const start = (options: ScheduleOptions, run: (run: Run) => unknown = () => {}) => {
    const onProblem = (problem: unknown): unknown => problems.push((problem as Error | undefined)?.message);
    const report = schedule(db, 'report', { ttl: 600, onProblem, ...options }, run);
    return { report, overdueMs: async () => (await report.readMetrics({})).waitMs };
  };
  return { cluster, clock, db, wall, problems, start };
}

const nightly = { cron: '0 5 * * *' };
const keysUnder = ({ state }: QueueCluster<unknown>, prefix: string): string[] =>
  Object.keys(state).filter((key) => key.startsWith(`queue/schedule:${prefix}`));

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

  test.each([
    ['skip', 30 * minuteMs, 0, []],
    ['skip', Number.POSITIVE_INFINITY, 7.5 * minuteMs, [expect.stringMatching(/overdue.*set attemptTimeoutMs/)]],
    ['once', 30 * minuteMs, 7.5 * minuteMs, [expect.stringMatching(/overdue.*is free$/)]],
  ] as const)(
    'behind a long run with missed: %s and a timeout of %d ms',
    async (missed, attemptTimeoutMs, ...expected) => {
      const { clock, problems, start } = setUp();
      const { overdueMs } = start({ cron: everyMinute, missed, attemptTimeoutMs }, () => new Promise(() => {}));
      await clock.run(9 * minuteMs);
      expect([await overdueMs(), problems]).toEqual(expected);
    },
  );

  test('is not reported when a deploy interrupts a long run that skips times', async () => {
    const { cluster, clock, problems, start } = setUp();
    const options = { cron: everyMinute, missed: 'skip', attemptTimeoutMs: 30 * minuteMs } as const;
    const { report } = start(options, () => new Promise(() => {}));
    await clock.run(8 * minuteMs);
    await cluster.settle(report.close({ timeoutMs: 50 }).catch(() => {}));
    start(options, () => new Promise(() => {}));
    await clock.run(5_000);
    expect(problems).toEqual([]);
  });

  test('counts skipped times from the failure of an attempt that had a timeout', async () => {
    const { clock, problems, start } = setUp();
    const options = { attemptTimeoutMs: 6.2 * minuteMs, backoffMs: 60 * minuteMs };
    const { overdueMs } = start({ cron: everyMinute, missed: 'skip', ...options }, ({ signal }) =>
      once(signal, 'abort'),
    );
    await clock.run(8 * minuteMs);
    expect([await overdueMs(), problems]).toEqual([0.5 * minuteMs, []]);
    await clock.run(6 * minuteMs);
    expect(problems).toEqual([overdue]);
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

  test.each([
    ['is not reported if the host slept during a run that then finishes', 1.1 * minuteMs, []],
    ['is reported five minutes after a sleep if the run still hangs', 60 * minuteMs, [overdue]],
  ])('%s', async (_, runMs, expected) => {
    const { cluster, clock, wall, problems, start } = setUp();
    let runCount = 0;
    start({ cron: everyMinute }, () => ++runCount === 1 && cluster.sleep(runMs));
    await clock.run(0.6 * minuteMs);
    wall.offsetMs += 8 * 60 * minuteMs;
    await clock.run(1.1 * minuteMs);
    expect(problems).toEqual([]);
    wall.offsetMs += 5 * minuteMs;
    await clock.run(2_000);
    expect(problems).toEqual(expected);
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

test('starts after the last time of its expression, and makes up for that run', async () => {
  const { cluster, clock, wall, start } = setUp();
  const warnings = captureWarnings();
  const options = { cron: '0 0 5 1 3 * 2027' };
  const { report } = start(options);
  await clock.run(1_000);
  await cluster.settle(report.close());
  wall.offsetMs += 180 * minuteMs;
  const dueTimes: Date[] = [];
  start(options, ({ dueAt }) => dueTimes.push(dueAt));
  await clock.run(minuteMs);
  expect(dueTimes).toEqual([new Date('2027-03-01T05:00:00Z')]);
  expect(warnings).toEqual([expect.stringContaining('schedule report has ended')]);
});

test('takes an empty time zone for UTC, and not for that of the host', async () => {
  vi.stubEnv('TZ', 'America/Los_Angeles');
  onTestFinished(() => void vi.unstubAllEnvs());
  const { cluster, clock, start } = setUp();
  const { report } = start({ cron: '0 3 * * *', timeZone: '' });
  await clock.run(1_000);
  expect(report.next?.getUTCHours()).toBe(3);
  expect(JSON.parse(cluster.state['queue/schedule:report/last-run']!)).toMatchObject({ timeZone: 'UTC' });
});

test('names a thrown object in its warning', async () => {
  const { clock, start } = setUp();
  const warnings = captureWarnings();
  start({ cron: everyMinute, attempts: 1 }, () => Promise.reject({ status: 503 }));
  await clock.run(31_000);
  expect(warnings).toEqual(['a run of schedule report failed its last attempt: { status: 503 }']);
});

test('starts a worker in other processes only for a run that takes more than a second', async () => {
  const { cluster, clock, start } = setUp();
  let runMs = 100;
  const [first] = [1, 2].map(() => start({ ...nightly, ttl: 2 }, () => cluster.sleep(runMs)).report);
  const workerCounts = [];
  for (runMs of [100, 3_000]) {
    await clock.run(10_000);
    await cluster.settle(first!.runNow());
    await clock.run(1_500);
    workerCounts.push(keysUnder(cluster, 'report/worker/').length);
  }
  expect(workerCounts).toEqual([1, 2]);
});

describe('a retry with a short backoff', () => {
  /** Requests a run in the first of several processes, where it fails. Returns the process and time of each attempt. */
  async function attemptsOf(processCount: number, options: Partial<ScheduleOptions>, hasCrashedPeer = false) {
    const { cluster, clock, db } = setUp();
    const attempts: [process: number, atMs: number][] = [];
    const all = { ...nightly, attempts: 2, backoffMs: 0, onFailed() {}, ...options };
    if (hasCrashedPeer) await db.kv.put('queue/schedule:report/process/crashed', '{}');
    const [first] = Array.from({ length: processCount }, (_, i) =>
      schedule(cluster.connect(), 'report', all, async ({ signal }) => {
        attempts.push([i, clock.nowMs() - startMs]);
        if (i > 0) return;
        if (options.attemptTimeoutMs === undefined) throw new Error('broken');
        await once(signal, 'abort');
      }),
    );
    await clock.run(1_000);
    const startMs = clock.nowMs();
    await cluster.settle(first!.runNow());
    await clock.run(5_000);
    return attempts.map(([process, atMs]) => `process ${process} after ${Math.floor(atMs / 500) / 2} s`);
  }

  test.each([{}, { backoffMs: 20 }, { attemptTimeoutMs: 50 }])('runs in another process, with %o', async (options) => {
    expect(await attemptsOf(2, options)).toEqual(['process 0 after 0 s', 'process 1 after 0 s']);
  });

  test('is not delayed in the only process', async () => {
    expect(await attemptsOf(1, {})).toEqual(['process 0 after 0 s', 'process 0 after 0 s']);
  });

  test('does not delay the next run if a handler fails after its run has timed out', async () => {
    const { cluster, clock, db, start } = setUp();
    await db.kv.put('queue/schedule:report/process/crashed', '{}');
    let runCount = 0;
    const { report } = start({ ...nightly, attempts: 1, attemptTimeoutMs: 100, onFailed() {} }, async () => {
      runCount++;
      await cluster.sleep(300);
      throw new Error('late');
    });
    await clock.run(1_000);
    for (let run = 0; run < 2; run++) {
      await cluster.settle(report.runNow());
      await clock.run(500);
    }
    expect(runCount).toBe(2);
  });

  test('waits at most two seconds per retry for a crashed process', async () => {
    const attempts = await attemptsOf(1, { attempts: 3 }, true);
    expect(attempts).toEqual(['process 0 after 0 s', 'process 0 after 2 s', 'process 0 after 4 s']);
  });
});

describe('close', () => {
  const closeNested = async (report: Schedule, depth: number): Promise<void> =>
    await (depth === 0 ? report.close() : closeNested(report, depth - 1));

  test.each<[string, (report: Schedule) => Promise<unknown>]>([
    ['directly', (report) => report.close()],
    ['through many functions', (report) => closeNested(report, 20)],
    ['together with other calls', async (report) => Promise.all([report.close(), report.lastOutcome()])],
  ])('lets a run complete that awaits it %s', async (_, close) => {
    const { cluster, clock, db, start } = setUp();
    let runCount = 0;
    const { report } = start({ cron: everyMinute }, () => close(report).then(() => runCount++));
    await clock.run(2 * minuteMs);
    expect([runCount, (await report.lastOutcome())?.status]).toEqual([1, 'completed']);
    expect([await removeSchedule(db, 'report'), cluster.leases.size]).toEqual([true, 0]);
  });

  test('waits for a run that only starts it, also if a run of another schedule awaits it', async () => {
    const { cluster, clock, db, start } = setUp();
    const events: string[] = [];
    const close = (): Promise<unknown> => report.close().then(() => events.push('closed'));
    const { report } = start({ cron: everyMinute }, async () => {
      void close();
      await cluster.sleep(10_000);
      events.push('ran');
    });
    schedule(db.namespace('other/'), 'report', { cron: '5 0 3 * * *' }, close);
    await clock.run(minuteMs);
    expect(events).toEqual(['ran', 'closed', 'closed']);
  });
});

describe('runNow', () => {
  test('adds one run, even before the schedule is stored, and keeps the scheduled times', async () => {
    const { cluster, clock, start } = setUp();
    const runs: string[] = [];
    const { report } = start({ cron: everyMinute }, ({ dueAt }) => runs.push(dueAt.toISOString().slice(11, 19)));
    expect(await cluster.settle(report.runNow())).toBe(true);
    await clock.run(31_000);
    expect(runs).toEqual(['02:59:30', '03:00:00']);
  });

  test('does not overlap with a requested or a scheduled run', async () => {
    const { cluster, clock, start } = setUp();
    const startsMs: number[] = [];
    const run = (): Promise<void> => cluster.sleep(startsMs.push(clock.nowMs()) && 40_000);
    const schedules = [1, 2].map(() => start({ cron: everyMinute }, run).report);
    const request = async () => (await cluster.settle(Promise.all(schedules.map((one) => one.runNow())))).sort();
    expect(await request()).toEqual([false, true]);
    await clock.run(50_000);
    expect(await request()).toEqual([false, false]);
    expect(startsMs.map((ms) => Math.floor(ms / 10_000))).toEqual([0, 4]);
  });

  test('rejects after close', async () => {
    const { cluster, start } = setUp();
    const { report } = start(nightly);
    await cluster.settle(report.close());
    await expect(report.runNow()).rejects.toThrow('schedule report is closed');
  });
});

describe('removeSchedule', () => {
  test('leaves no keys once the last process has closed, and forgets missed times', async () => {
    const { cluster, clock, db, wall, start } = setUp();
    let runCount = 0;
    const schedules = [1, 2].map(() => start({ cron: everyMinute }, () => runCount++).report);
    await clock.run(31_000);
    const results = [];
    for (const report of schedules) {
      await cluster.settle(report.close());
      results.push(await removeSchedule(db, 'report'));
    }
    expect([results, cluster.state, await removeSchedule(db, 'report')]).toEqual([[false, true], {}, true]);
    wall.offsetMs += 60 * minuteMs;
    start({ cron: everyMinute }, () => runCount++);
    await clock.run(5_000);
    expect(runCount).toBe(1);
  });

  test('waits for a run in a closing process, and works in a full store', async () => {
    const { cluster, clock, db, start } = setUp();
    const { report } = start({ cron: everyMinute }, () => cluster.sleep(10_000));
    await clock.run(31_000);
    const closing = report.close();
    await clock.run(1_000);
    expect([keysUnder(cluster, 'report/process/'), await removeSchedule(db, 'report')]).toEqual([[], false]);
    await cluster.settle(closing);
    cluster.isFull = true;
    expect([await removeSchedule(db, 'report'), cluster.state]).toEqual([true, {}]);
  });

  test('is not undone by a delayed creation of the record', async () => {
    const { cluster, clock, db, start } = setUp();
    cluster.lateByMs = () => 5_000;
    const { report } = start(nightly);
    await clock.run(100);
    cluster.lateByMs = () => undefined;
    await cluster.settle(report.close());
    expect(await removeSchedule(db, 'report')).toBe(true);
    await clock.run(10_000);
    expect(cluster.state).toEqual({});
  });
});

describe('the schedules of one handle', () => {
  function declare(count: number) {
    const context = setUp();
    const watch = vi.spyOn(context.db, 'watch');
    const runs: number[] = [];
    const options = { ...nightly, onProblem: (problem: unknown) => problem && context.problems.push(String(problem)) };
    const start = () =>
      Array.from({ length: count }, (_, i) => schedule(context.db, `s${i}`, options, () => runs.push(i)));
    return { ...context, watch, runs, start };
  }

  test('share one lease and four watches, and have a worker only around a run', async () => {
    const { cluster, clock, watch, runs, start } = declare(20);
    const schedules = start();
    await clock.run(1_000);
    expect([cluster.leases.size, watch.mock.calls.length]).toEqual([1, 4]);
    await new Queue(cluster.connect(), 'schedule:s19').add({ dueMs: 0 });
    await clock.run(2_000);
    expect([runs, cluster.leases.size]).toEqual([[19], 2]);
    await clock.run(20_000);
    expect(cluster.leases.size).toBe(1);
    await cluster.settle(schedules[0]!.close());
    expect([keysUnder(cluster, 's0/process/').length, keysUnder(cluster, 's1/process/').length]).toEqual([0, 1]);
    await cluster.settle(Promise.all(schedules.map((one) => one.close())));
    expect(cluster.leases.size).toBe(0);
  });

  test('watch their own keys if the user may not read all schedules', async () => {
    const { cluster, clock, db, problems, runs, start } = declare(6);
    const get = db.kv.get.bind(db.kv);
    vi.spyOn(db.kv, 'get').mockImplementation((key, ...rest) =>
      String(key) === 'queue/schedule:' ? Promise.reject(new KvError('permissionDenied')) : get(key, ...rest),
    );
    start();
    await clock.run(1_000);
    await new Queue(cluster.connect(), 'schedule:s5').add({ dueMs: 0 });
    await clock.run(2_000);
    expect([runs, problems]).toEqual([[5], []]);
  });

  test('leave no timer when the handle is closed', async () => {
    const { cluster, clock, db, start } = declare(5);
    const schedules = start();
    await cluster.settle(schedules[0]!.runNow());
    await clock.run(1_000);
    db.close();
    await clock.run(1);
    expect(clock.timerCount).toBe(0);
    await expect(schedules[0]!.runNow()).rejects.toThrow(ClosedError);
  });

  test('register again after their lease has expired', async () => {
    const { cluster, clock, start } = declare(5);
    start();
    await clock.run(1_000);
    cluster.endLease([...cluster.leases.keys()][0]!);
    await clock.run(6_000);
    expect([keysUnder(cluster, '').filter((key) => key.includes('/process/')).length, cluster.leases.size]).toEqual([
      5, 1,
    ]);
  });

  test.each(['put', 'delete'] as const)('move to a new lease if the %s for a closed one is lost', async (method) => {
    const { cluster, clock, db, start } = declare(2);
    const lost = new RpcError({ status: StatusCode.UNAVAILABLE, details: 'dropped', endpoint: '', sent: true });
    vi.spyOn(db.kv, method).mockRejectedValueOnce(lost);
    const [first] = start();
    await clock.run(6_000);
    const [lease] = cluster.leases.keys();
    await cluster.settle(first!.close());
    await clock.run(100);
    const { kvs } = await db.kv.get('queue/schedule:s1/process/', { prefix: true });
    expect(kvs.map((kv) => kv.lease === lease)).toEqual([false]);
  });
});

test.each(['queue', 'schedule'])(
  'the first TypeError of a %s is reported immediately, with its stack',
  async (kind) => {
    const { cluster, clock, start } = setUp();
    const warnings = captureWarnings();
    let attemptCount = 0;
    function brokenHandler(): never {
      throw new TypeError(`bug ${++attemptCount}`);
    }
    const retries = { attempts: 100, backoffMs: 1_000 };
    if (kind === 'schedule') start({ cron: everyMinute, ...retries }, brokenHandler);
    else {
      cluster.queue.work(brokenHandler);
      await cluster.settle(cluster.queue.add('data', retries));
    }
    await clock.run(40_000);
    expect(attemptCount).toBeGreaterThan(1);
    expect(warnings).toEqual([
      expect.stringMatching(`^the handler of ${kind} \\w+ threw TypeError: bug 1\n.*scheduler.test.ts`),
    ]);
  },
);

describe('declaring a schedule again', () => {
  const nothing = (): void => {};
  const duplicate = expect.stringContaining('schedule report is already declared in this process');

  test('warns once, even with another ttl', () => {
    const { start } = setUp();
    const warnings = captureWarnings();
    for (const ttl of [10, 20, 30]) start({ ...nightly, ttl });
    expect(warnings).toEqual([duplicate]);
  });

  test('warns through another object for the same namespace', () => {
    const { db } = setUp();
    const warnings = captureWarnings();
    for (const space of [db.namespace('a/b/'), db.namespace('a/').namespace('b/')])
      schedule(space, 'report', nightly, nothing);
    expect(warnings).toEqual([duplicate]);
  });

  test('is silent after a call to close, and in another namespace or client', () => {
    const { cluster, db, start } = setUp();
    const warnings = captureWarnings();
    void start(nightly).report.close();
    for (const space of [db, db.namespace('a/'), cluster.connect()]) schedule(space, 'report', nightly, nothing);
    expect(warnings).toEqual([]);
  });
});
