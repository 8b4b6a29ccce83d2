/**
 * The tests of earlier releases that run against the current build. At each release, add its commit
 * with the files that test the public API. Tests are named by their full titles.
 */

export interface Release {
  readonly version: string;
  readonly commit: string;
  readonly files: readonly string[];
  /** Tests in these files that are not run, because they use internals or inject slow faults. */
  readonly omitted: readonly string[];
  /** Text to replace in its tests and pages: our own messages and internal names may change, and a test may have a bug. */
  readonly renamed: Readonly<Record<string, string>>;
  readonly exceptions: readonly Exception[];
  /** The exact number of tests that pass, so that none is lost unnoticed. */
  readonly passed: number;
}

/** A test that must fail. The upgrade guides list each of these changes. */
export interface Exception {
  readonly test: string;
  /** Part of the failure message, so that the test cannot start to fail for another reason. */
  readonly failure: string;
  /** No other reason is valid. `conflict`: two earlier releases cannot both be followed. */
  readonly kind: 'corrected result' | 'conflict';
  readonly reason: string;
}

const testsIn = (directory: string, names: string): string[] =>
  names.split(' ').map((name) => `${directory}/${name}.test.ts`);

const keepsSlot = 'a handler that timed out ran in addition to `concurrency`, and now keeps its slot for 10 s';
const releasesSlot = 'a handler that timed out releases its slot after 10 s, so that later work runs as in 0.10.0';
const publicValues = {
  'new Values(client, textCodec)': 'client.text',
  'new Values(client, jsonCodec)': 'client.json',
  'new Values(client, bytesCodec)': 'client.bytes',
};
const publicOpen = { 'openOn(await sourcePlatform(directory), all)': 'open(all)' };
const memberStartup = {
  "vi.spyOn(Member, 'start')": "vi.spyOn((await import('@quorate/formation')).Startup.prototype, 'recover')",
};
/** The clock can advance between two readings, which made a test of the scheduler flaky. */
const oneClockReading = {
  'clock.wallMs() - (clock.wallMs() % minuteMs)': 'Math.floor(clock.wallMs() / minuteMs) * minuteMs',
};
/** The fake cluster treated `<` and `>` on a value as `!=`. */
const orderedValues = {
  'kv.value.equals(one.value!) === (result === CompareCompareResult.EQUAL)':
    '[[0], [1], [-1], [-1, 1]][result]!.includes(Buffer.compare(kv.value, one.value!))',
};
const spaceAdvice = { 'out of space: delete keys': 'out of space: defragment it, delete keys' };
const ttlMessage = { 'ttl makes a lease of its own': 'ttl creates its own lease' };

/** A file runs only once for the releases that have the same tests in it, or whose successor only added some. */
export const releases: readonly Release[] = [
  {
    version: '0.13.0',
    commit: '650738c3',
    files: [
      ...testsIn('packages/client/src', 'locks/with-lock values/atomically values/value-updates values/values'),
      ...testsIn('packages/quorate/src', 'blocked-lock contract/calls contract/write-order embedded-order quorate'),
      ...testsIn('packages/recipes/src', 'cache fastify-session keyv pubsub queue queue/controls queue/history'),
      ...testsIn('packages/recipes/src', 'rate-limiter scheduler'),
      ...testsIn('test/e2e', 'client/client-docs recipes/integrations recipes/scheduler'),
    ],
    omitted: [
      'a logger without `with`, such as console, gets each message with all its fields',
      "NestJS's logger gets one message per event",
      'another logger without `info` gets the fields separately',
      'sessions and cached values stay available while the leader is killed',
    ],
    renamed: { ...publicValues, ...publicOpen },
    exceptions: [],
    passed: 1_252,
  },
  {
    version: '0.12.0',
    commit: 'bb35fb4c',
    files: [
      ...testsIn('packages/quorate/src', 'embedded-order'),
      ...testsIn('packages/recipes/src', 'pubsub socket.io'),
      ...testsIn('test/e2e', 'client/client-docs recipes/pubsub'),
    ],
    omitted: [],
    renamed: publicOpen,
    exceptions: [
      {
        test: 'subscribe waits for a slow handler, reports falling behind a compaction, and continues',
        failure: 'expected [ 1, 2, 3, 4 ] to deeply equal',
        kind: 'corrected result',
        reason: 'a slow subscriber discarded messages that it had already received',
      },
    ],
    passed: 75,
  },
  {
    version: '0.11.0',
    commit: 'ab931549',
    files: [
      ...testsIn('packages/client/src', 'admin/auth calls/login calls/prefixing-caller client'),
      ...testsIn('packages/client/src', 'kv/txn leases/lease space/mirror watches/store-check watches/watch'),
      ...testsIn('packages/client/src/locks', 'election lock-ticket mutex session'),
      ...testsIn('packages/client/src/values', 'atomically value-updates values'),
      ...testsIn('packages/quorate/src', 'auth await-using contract/buffers fake-timers history'),
      ...testsIn('packages/quorate/src', 'ports shared standby tracing'),
      ...testsIn('packages/recipes/src', 'metrics queue queue/tracing'),
      ...testsIn('test', 'standard-schema e2e/client-docs e2e/recipe-calls'),
    ],
    omitted: [
      'retries reports a client-side error such as an invalid certificate',
      'keeps only the strings of a trace context',
    ],
    renamed: { ...publicValues, ...ttlMessage, ...memberStartup, ...orderedValues },
    exceptions: [
      {
        test: 'follow reports a parse function that returns a promise, without an unhandled rejection',
        failure: 'expected 1 to be +0',
        kind: 'conflict',
        reason: 'the promise is the value again, as in 0.10.0',
      },
      {
        test: 'failures keeps the slot of a handler that timed out, and reports one that stays stuck',
        failure: 'expected { ready: +0, delayed: +0',
        kind: 'conflict',
        reason: releasesSlot,
      },
      {
        test: 'shows a schedule that is blocked by a handler that timed out',
        failure: "to include 'quorate_schedule_failed_runs",
        kind: 'conflict',
        reason: releasesSlot,
      },
    ],
    passed: 836,
  },
  {
    version: '0.10.0',
    commit: 'af4bd500',
    files: [
      ...testsIn('packages/client/src', 'atomically auth client election lease login mirror mutex session txn'),
      ...testsIn('packages/client/src', 'value-updates watch with-lock'),
      ...testsIn('packages/quorate/src', 'auth await-using fake-timers ports quorate shared standby tracing'),
      ...testsIn('packages/recipes/src', 'cache queue queue/tracing rate-limiter'),
      ...testsIn('test', 'standard-schema e2e/client-docs e2e/first-release e2e/integrations e2e/scheduler'),
    ],
    omitted: [
      'retries reports a client-side error such as an invalid certificate',
      'a logger without `with`, such as console, gets each message with all its fields',
      'keeps only the strings of a trace context',
      'sessions and cached values stay available while the leader is killed',
    ],
    renamed: { ...ttlMessage, ...oneClockReading, ...orderedValues, ...spaceAdvice },
    exceptions: [
      {
        test: 'add leaves a reserve for workers, unless the backlog is small',
        failure: 'instead of rejecting',
        kind: 'corrected result',
        reason: '`add` counted history as used space, and this server does not tell it from live data',
      },
      {
        test: 'add rejects invalid arguments by name',
        failure: 'resolved "false" instead of rejecting',
        kind: 'conflict',
        reason: '`remove(undefined)` returns false as in 0.9.0, with a warning',
      },
      {
        test: 'prepare adds nothing when its transaction is resent after the job has completed',
        failure: "expected [ 'a', 'a' ] to deeply equal [ 'a' ]",
        kind: 'conflict',
        reason: 'a commit after a known success adds a new job as in 0.9.0, because dropping it loses work',
      },
      {
        test: 'failures fails an attempt that times out, even if the handler ignores its signal',
        failure: 'expected [ Array(1) ] to match object [ Array(2) ]',
        kind: 'corrected result',
        reason: keepsSlot,
      },
      {
        test: 'reports the outcome of each attempt, without the data or the result',
        failure: "expected [ { queue: 'tasks', id: 'job', …(4) } ] to deeply equal",
        kind: 'corrected result',
        reason: keepsSlot,
      },
    ],
    passed: 515,
  },
  {
    // Its client tests compare the wording of many messages, and 0.10.0 has the same cases.
    version: '0.9.0',
    commit: '514571d9',
    files: [
      ...testsIn('packages/parts/src', 'cache'),
      ...testsIn('test/e2e', 'client-docs neighbours queue scheduler'),
    ],
    omitted: [
      'sessions and cached values are there while the leader is killed',
      'jobs survive workers and a leader that are killed',
      'a queue does every job in a namespace of etcd',
    ],
    renamed: {
      ...oneClockReading,
      ...orderedValues,
      '@quorate/parts/': '@quorate/recipes/',
      'no majority of the cluster was available': 'no quorum was available',
      'the store (?:fills up|is full)': 'store is running out of space|the store is full',
    },
    exceptions: [],
    passed: 114,
  },
];
