/**
 * The tests of earlier releases that run against the current build. At each release, add its commit
 * with the files that test the public API. Tests are named by their full titles.
 */

export interface Release {
  readonly version: string;
  readonly commit: string;
  /** The exact number of tests that pass in each file, so that none is lost unnoticed. */
  readonly files: Readonly<Record<string, number>>;
  /** Tests in these files that are not run, because they use internals or inject slow faults. */
  readonly omitted: readonly string[];
  /** Text to replace in its tests and pages: our own messages and internal names may change, and a test may have a bug. */
  readonly renamed: Readonly<Record<string, string>>;
  readonly exceptions: readonly Exception[];
}

/** A test that must fail. The changelog lists each of these changes. */
export interface Exception {
  readonly test: string;
  /** Part of the failure message, so that the test cannot start to fail for another reason. */
  readonly failure: string;
  /** No other reason is valid. `conflict`: two earlier releases cannot both be followed. */
  readonly kind: 'corrected result' | 'conflict';
  readonly reason: string;
}

/** Parses a list of `NAME:COUNT`. */
function testsIn(directory: string, list: string): Release['files'] {
  const entries = list.split(' ').map((entry) => entry.split(':'));
  return Object.fromEntries(entries.map(([name, count]) => [`${directory}/${name}.test.ts`, Number(count)]));
}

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

/** Lists tests, with their failures, that need a claim after two instant conflicts. Today's versions lose more attempts first. */
function needEarlyClaims(failures: Readonly<Record<string, string>>): Exception[] {
  const reason = 'ordinary contention made claims, which paused the other writers of a busy key';
  return Object.entries(failures).map(([test, failure]) => ({ test, failure, kind: 'corrected result', reason }));
}

const earlyUpdateClaims = needEarlyClaims({
  'Values.update no writer of a hot key starves: { latenciesMs: [ 1, 2, 2 ], options: { ttl: 60 } }':
    'expected 240 to be less than 160',
  'Values.update a claim that is never released delays one update by a second, and is then ignored':
    "expected [ [], { n: '20' } ]",
});

/** A file runs only once for the releases that have the same tests in it, or whose successor only added some. */
export const releases: readonly Release[] = [
  {
    version: '0.16.0',
    commit: 'ead497c6',
    files: {
      ...testsIn('packages/client/src', 'admin/auth:4 calls/login:14 calls/prefixing-caller:13 client:36 kv/txn:5'),
      ...testsIn('packages/client/src', 'leases/lease:27 locks/election:8 locks/lock-ticket:30 locks/mutex:21'),
      ...testsIn('packages/client/src', 'locks/session:7 locks/with-lock:22 space/mirror:4 values/atomic-ranges:25'),
      ...testsIn('packages/client/src', 'values/atomically:31 values/get-many:12 values/put-many:4'),
      ...testsIn('packages/client/src', 'values/value-ranges:31 values/value-updates:41 values/values:39'),
      ...testsIn('packages/client/src', 'watches/store-check:5 watches/watch:45'),
      ...testsIn('packages/client/src', 'calls/guarded-transaction:47 values/atomic:6 values/listed-keys:12'),
      ...testsIn('packages/quorate/src', 'blocked-lock:2 contract/calls:648 contract/write-order:6 embedded-order:30'),
      ...testsIn('packages/quorate/src', 'quorate:53'),
      ...testsIn('packages/recipes/src', 'cache:30 fastify-session:14 keyv:4 pubsub:16 queue:107 queue/controls:34'),
      ...testsIn('packages/recipes/src', 'queue/history:47 rate-limiter:12 scheduler:48'),
      ...testsIn('test', 'e2e/client/client-docs:85 e2e/client/quiet-watch:3 e2e/recipes/integrations:57'),
      ...testsIn('test', 'e2e/recipes/scheduler:11'),
    },
    omitted: [
      'retries reports a client-side error such as an invalid certificate',
      'a logger without `with`, such as console, gets each message with all its fields',
      "NestJS's logger gets one message per event",
      'another logger without `info` gets the fields separately',
      'sessions and cached values stay available while the leader is killed',
    ],
    renamed: { ...publicValues, ...publicOpen },
    exceptions: [],
  },
  {
    version: '0.15.0',
    commit: '5591faff',
    files: {
      ...testsIn('test', 'e2e/client/client-docs:50'),
    },
    omitted: [],
    renamed: {},
    exceptions: [],
  },
  {
    version: '0.14.0',
    commit: 'd4a212bf',
    files: {
      ...testsIn('test', 'e2e/client/client-docs:46'),
    },
    omitted: [],
    renamed: {},
    exceptions: [],
  },
  {
    version: '0.13.0',
    commit: '650738c3',
    files: {
      ...testsIn('test', 'e2e/client/client-docs:45'),
    },
    omitted: [],
    renamed: {},
    exceptions: [],
  },
  {
    version: '0.12.0',
    commit: 'bb35fb4c',
    files: {
      ...testsIn('packages/quorate/src', 'embedded-order:12'),
      ...testsIn('packages/recipes/src', 'pubsub:12 socket.io:1'),
      ...testsIn('test', 'e2e/client/client-docs:45 e2e/recipes/pubsub:5'),
    },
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
  },
  {
    version: '0.11.0',
    commit: 'ab931549',
    files: {
      ...testsIn('packages/client/src', 'values/atomically:29 values/values:33'),
      ...testsIn('packages/quorate/src', 'auth:2 await-using:5 contract/buffers:335 fake-timers:3 history:11 ports:23'),
      ...testsIn('packages/quorate/src', 'shared:15 standby:2 tracing:2'),
      ...testsIn('packages/recipes/src', 'metrics:3 queue:74 queue/tracing:2'),
      ...testsIn('test', 'e2e/client-docs:41 e2e/recipe-calls:9 standard-schema:7'),
    },
    omitted: ['keeps only the strings of a trace context'],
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
  },
  {
    version: '0.10.0',
    commit: 'af4bd500',
    files: {
      ...testsIn(
        'packages/client/src',
        'atomically:29 auth:4 client:36 election:8 lease:26 login:10 mirror:3 mutex:15',
      ),
      ...testsIn('packages/client/src', 'session:7 txn:5 value-updates:16 watch:44 with-lock:18'),
      ...testsIn('packages/quorate/src', 'auth:1 await-using:4 fake-timers:3 ports:23 quorate:59 shared:10 standby:2'),
      ...testsIn('packages/quorate/src', 'tracing:6'),
      ...testsIn('packages/recipes/src', 'cache:19 queue:36 queue/tracing:1 rate-limiter:8'),
      ...testsIn(
        'test',
        'e2e/client-docs:45 e2e/first-release:4 e2e/integrations:55 e2e/scheduler:9 standard-schema:7',
      ),
    },
    omitted: [
      'retries reports a client-side error such as an invalid certificate',
      'a logger without `with`, such as console, gets each message with all its fields',
      'keeps only the strings of a trace context',
      'sessions and cached values stay available while the leader is killed',
    ],
    renamed: { ...ttlMessage, ...oneClockReading, ...orderedValues, ...spaceAdvice },
    exceptions: [
      ...earlyUpdateClaims,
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
  },
  {
    // Its client tests compare the wording of many messages, and 0.10.0 has the same cases.
    version: '0.9.0',
    commit: '514571d9',
    files: {
      ...testsIn('packages/parts/src', 'cache:10'),
      ...testsIn('test', 'e2e/client-docs:43 e2e/neighbours:52 e2e/queue:3 e2e/scheduler:6'),
    },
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
  },
];
