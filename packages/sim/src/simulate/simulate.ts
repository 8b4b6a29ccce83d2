/** `simulate`: runs seeds until one fails, then shrinks its faults and reports its timeline. */
import { checkArgumentCount, emitQuorateWarning, warn } from '@quorate/client/internal';
import { formatTimeline } from '../cluster/trace.ts';
import type { PlannedFault } from '../faults/injector.ts';
import { shrink } from '../faults/shrink.ts';
import { EscapeError, stopTrackingProcesses } from './escapes.ts';
import { planOf, typeNamesByKind } from './fault-kinds.ts';
import { LivelockError } from './livelocks.ts';
import { type FaultKind, type Settings, type SimulateOptions, settingsOf } from './options.ts';
import { currentProcess } from './process-context.ts';
import { nativePromiseWarning, needsNativePromise, runSeed, textOf } from './reruns.ts';
import type { RunOptions, RunResult } from './scenario-run.ts';
import { checkGlobals, replacedMocks } from './virtual-globals.ts';

/** The totals of a simulation in which all seeds passed. */
export interface SimulationReport {
  /** Number of seeds that ran. */
  readonly seeds: number;
  /** Number of faults that were injected. */
  readonly faults: number;
  /** Simulated time in milliseconds. */
  readonly virtualMs: number;
}

/**
 * A seed failed. The message has the end of the timeline, and `cause` is the original error.
 *
 * Timelines show faults, leader changes, writes, service calls and the lines passed to `log`. They
 * show what happens to jobs instead of a queue's keys.
 */
export class SimulationError extends Error {
  /** Pass it as the option `seed` to replay the failure. */
  readonly seed: number;
  /** All events of the failing run, one per line. Faults are marked with `*`. */
  declare readonly timeline: string;

  /** @internal */
  constructor(message: string, { seed, timeline, cause }: { seed: number; timeline: string; cause: unknown }) {
    super(message, { cause });
    this.name = 'SimulationError';
    this.seed = seed;
    // Not enumerable, so that test runners do not print it a second time.
    Object.defineProperty(this, 'timeline', { value: timeline });
  }
}

const shrinkRunsMax = 100;
/** A `run` that leaves all its processes running within this time probably lacks an `await`. */
const briefRunMs = 100;
/** Number of events other than faults in an error message. */
const shownEventsMax = 50;

/** The end of the last simulation. They replace globals, so they run one at a time. */
let previous: Promise<unknown> = Promise.resolve();

/**
 * Runs `run` against a simulated cluster once per seed, with different faults each time. Timers,
 * clocks and random numbers are virtual, so a seed always produces the same run. Rejects with
 * {@link SimulationError} for the first seed that fails, after removing the faults that the failure
 * does not need.
 *
 * Seed 0 runs first, without random faults, to plan those of the others. There is a warning if no
 * seed had a fault.
 *
 * These functions are virtual, and their callbacks keep their `AsyncLocalStorage` context:
 *
 * - the global timers, those of `node:timers` and `node:timers/promises`, and
 *   `AbortSignal.timeout`;
 * - `Date`, `Intl.DateTimeFormat`, `performance.now`, `performance.timeOrigin`, `process.hrtime`
 *   and `process.uptime`;
 * - `Math.random`, and the random UUIDs, bytes and integers of `crypto`.
 *
 * Each seed wraps `fetch` and the console, so that a spy from `setup` or `run` counts only that
 * seed's calls. An earlier mock receives the calls of all seeds. Within a seed, refer to it by a
 * variable: `expect(fetchMock)`, not `expect(fetch)`.
 *
 * When a process escapes virtual time, a new connection is closed before it sends anything, but
 * work such as a file read is not canceled. If that work resumes the process, it stops at its next
 * timer, `fetch` or new connection, so these functions stay wrapped. Code that shares a module, a
 * connection pool or a promise with that process can then hang. A loop on a timer function that was
 * saved earlier is not stopped, and can keep Node.js from exiting.
 *
 * Other limits:
 *
 * - A seed that waits for real work such as `zlib` fails at `timeLimitMs`. If the seed ends
 *   earlier, the waiting process can continue in real time.
 * - A livelock is 2,000,000 promises, ticks or clock reads without virtual time passing, followed
 *   by another 30 s of CPU time or the use of half of the free heap. An endless loop that neither
 *   awaits a new promise nor reads the clock cannot be stopped.
 * - `Date` and `Promise` are proxies, so use `instanceof` instead of comparing `constructor`. If
 *   seed 0 fails only because of the `Promise` proxy, the native one is used, with a warning.
 * - Under Jest, an unhandled rejection fails the test instead of the seed, so the error has no seed
 *   or timeline.
 *
 * @example
 * ```ts
 * await simulate({
 *   run: ({ spawn }) => spawn('app', ({ db }) => db.text.put('a', '1', { retry: 'always', timeoutMs: Infinity })),
 *   check: async ({ db }) => assert.equal(await db.text.get('a'), '1'),
 * });
 * ```
 */
export function simulate<Result, Embedded extends boolean = false>(
  options: SimulateOptions<Result, Embedded>,
): Promise<SimulationReport>;
/** The signature without `embedded`, which `Parameters<typeof simulate>` selects. */
export function simulate<Result>(options: SimulateOptions<Result>): Promise<SimulationReport>;
export async function simulate(
  options: SimulateOptions<unknown, boolean>,
  ...extra: unknown[]
): Promise<SimulationReport> {
  checkArgumentCount('simulate(options)', extra);
  const settings = settingsOf(options, Object.keys(typeNamesByKind) as FaultKind[]);
  if (currentProcess.getStore() !== undefined) throw new Error('simulate cannot be called inside a simulation');
  const report = previous.then(() => runSeeds(settings)).finally(stopTrackingProcesses);
  previous = report.catch(() => {});
  return report;
}

async function runSeeds(settings: Settings): Promise<SimulationReport> {
  checkGlobals();
  const warned = new Set<string>();
  const warnOnce = (topic: string, seed: number, text: string | undefined): void => {
    if (text === undefined || warned.has(topic)) return;
    warned.add(topic);
    warn(`simulate: in seed ${seed}, ${text}`);
  };
  let survives: RunOptions['survives'];
  const runOrThrow = async ({ seed, plan }: RunOptions): Promise<RunResult> => {
    settings.signal.throwIfAborted();
    const options = { seed, plan, survives };
    const result = await runSeed(settings, options);
    if (result.failure !== undefined) {
      const error = await explain(settings, options, result);
      if (seed !== 0 || survives !== undefined || !(await needsNativePromise(settings, options, error))) throw error;
      survives = 'promises';
      warnOnce('native', seed, nativePromiseWarning);
      return runOrThrow(options);
    }
    warnOnce('sharing', seed, result.sharingWarning);
    warnOnce('skipped', seed, result.skippedFault);
    return result;
  };
  const baseline = await runOrThrow({ seed: 0, plan: [] });
  const report = { seeds: settings.seeds, faults: 0, virtualMs: 0 };
  for (let seed = settings.seed; seed < settings.seed + settings.seeds; seed++) {
    const result = seed === 0 ? baseline : await runOrThrow({ seed, plan: planOf(seed, settings, baseline) });
    report.faults += result.faultCount;
    report.virtualMs += Math.round(result.totalMs);
  }
  const wantsFaults = settings.faults.length + settings.clockSkewMs > 0 && settings.seed + settings.seeds > 1;
  if (!wantsFaults) return report;
  if (report.faults === 0) warn(`simulate injected no faults, because ${whyNoFaults(baseline)}.`);
  else if (baseline.hasLeftAllRunning && baseline.runMs < briefRunMs) {
    warn(
      `simulate: run returned after only ${Math.ceil(baseline.runMs)} ms, before any of its processes did. ` +
        'Faults end when it returns, so await the processes that it spawns.',
    );
  }
  return report;
}

function whyNoFaults({ runMs, spawnCount }: RunResult): string {
  if (runMs === 0) return 'run returned immediately. Faults end when it returns, so await the processes that it spawns';
  if (spawnCount === 0) return 'run spawns no process, and the process of run itself has no faults';
  return 'none of the planned ones applied before run returned. Allow more kinds of faults, or run more seeds';
}

async function explain(settings: Settings, options: RunOptions, first: RunResult): Promise<SimulationError> {
  const { seed } = options;
  const { error } = first.failure!;
  // A livelock that is already known needs less evidence.
  const isLivelock = error instanceof LivelockError;
  const limit = isLivelock ? { steps: 20_000 + 4 * first.busiestSteps, cpuMs: 0 } : undefined;
  let smallest = first;
  let advice = `Replay it with the option seed: ${seed}.`;
  // Repeating an escape would repeat its real I/O.
  if (!(error instanceof EscapeError) && !settings.signal.aborted) {
    const again = await runSeed(settings, { ...options, limit });
    // The lines that a livelock logs depend on when it is stopped.
    if (again.failure === undefined || (!isLivelock && again.digest !== first.digest)) {
      advice = describeDifference(first, again);
    } else {
      const failsAlike = async (plan: readonly PlannedFault[]): Promise<boolean> => {
        if (settings.signal.aborted) return false;
        const result = await runSeed(settings, { ...options, plan, limit });
        const isAlike = result.failure !== undefined && kindOf(result) === kindOf(first);
        if (isAlike) smallest = result;
        return isAlike;
      };
      await shrink(options.plan, failsAlike, shrinkRunsMax);
    }
  }
  const { failure, timeline, faultCount, shared } = smallest;
  if (shared.unpausedName !== undefined) {
    advice =
      `${shared.unpausedName} kept running during its pause, because it awaited a promise of another process, ` +
      `which real ones cannot do. This may be why the seed failed. Model external systems with service().\n${advice}`;
  }
  for (const name of replacedMocks())
    advice = `simulate has replaced a mock of ${name}. To use that mock, install it in setup or run.\n${advice}`;
  const cause = failure!.error;
  const events = timeline.events();
  const faults = faultCount === 0 ? 'without faults' : `with ${faultCount} ${faultCount === 1 ? 'fault' : 'faults'}`;
  const message = `seed ${seed} failed ${faults}: ${textOf(cause)}\n\n${formatTimeline(events, shownEventsMax)}\n\n${advice}`;
  // A test runner that has timed out ignores the rejection. `warn` would put the timeline on one line.
  if (settings.signal.aborted) emitQuorateWarning(`simulate was aborted after ${message}`);
  return new SimulationError(message, { seed, timeline: formatTimeline(events), cause });
}

/** Shows where two runs of a seed diverge, which is close to the source of the difference. */
function describeDifference(first: RunResult, second: RunResult): string {
  const linesOf = ({ timeline, failure }: RunResult): string[] => [
    ...formatTimeline(timeline.events({ showsInternalKeys: true })).split('\n'),
    failure === undefined ? 'the run passes' : 'the run fails',
  ];
  const [ones, others] = [linesOf(first), linesOf(second)];
  const at = ones.findIndex((line, i) => line !== others[i]);
  const difference =
    at < 0
      ? 'The runs differ in a part of a key or value that the timeline omits.'
      : `The first difference is:\n\n  first run:  ${ones[at]!.trim()}\n  second run: ${others[at]!.trim()}\n`;
  return (
    `A second run of this seed was different, so it cannot be replayed or shrunk. ${difference}\n` +
    'Some state outlives a run: a variable outside setup and run, a library that buffers random bytes or the ' +
    "time (such as nanoid, or uuid's v7), or a reference to Date.now or Math.random from before the simulation."
  );
}

/** Keeps shrinking from replacing a failed assertion with an unrelated error. */
function kindOf({ failure }: RunResult): unknown {
  return (failure?.error as Error | undefined)?.name;
}
