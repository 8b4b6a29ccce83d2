/** `simulate`: runs seeds until one fails, then shrinks its faults and reports its timeline. */
import { inspect } from 'node:util';
import { checkArgumentCount } from '@quorate/client/internal';
import type { PlannedFault } from '../faults/injector.ts';
import { shrink } from '../faults/shrink.ts';
import { EscapeError } from './escapes.ts';
import { planOf, typeNamesByKind } from './fault-kinds.ts';
import { type FaultKind, type Settings, type SimulateOptions, settingsOf } from './options.ts';
import { currentProcess } from './process-context.ts';
import { type RunResult, ScenarioRun } from './scenario-run.ts';

/** The totals of a simulation in which all seeds passed. */
export interface SimulationReport {
  /** Number of seeds that ran. */
  readonly seeds: number;
  /** Number of faults that were injected. */
  readonly faults: number;
  /** Simulated time in milliseconds. */
  readonly virtualMs: number;
}

/** A seed failed. The message has the end of the timeline, and `cause` is the original error. */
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
 * @example
 * ```ts
 * await simulate({
 *   run: ({ spawn }) => spawn('app', ({ db }) => db.text.put('a', '1', { retry: 'always', timeoutMs: Infinity })),
 *   check: async ({ db }) => assert.equal(await db.text.get('a'), '1'),
 * });
 * ```
 */
export function simulate<Result>(options: SimulateOptions<Result>): Promise<SimulationReport>;
export async function simulate(options: SimulateOptions, ...extra: unknown[]): Promise<SimulationReport> {
  checkArgumentCount('simulate(options)', extra);
  const settings = settingsOf(options, Object.keys(typeNamesByKind) as FaultKind[]);
  if (currentProcess.getStore() !== undefined) throw new Error('simulate cannot be called inside a simulation');
  // Tracking the context slows down every promise of the process.
  const report = previous.then(() => runSeeds(settings)).finally(() => currentProcess.disable());
  previous = report.catch(() => {});
  return report;
}

async function runSeeds(settings: Settings): Promise<SimulationReport> {
  // The run without faults shows over how much time to spread them.
  const calm = await new ScenarioRun(settings, 0).execute([]);
  if (calm.failure !== undefined) throw await explain(settings, 0, [], calm);
  const report = { seeds: settings.seeds, faults: 0, virtualMs: 0 };
  for (let seed = settings.seed; seed < settings.seed + settings.seeds; seed++) {
    const plan = planOf(seed, settings.faults, calm.runMs);
    const result = seed === 0 ? calm : await new ScenarioRun(settings, seed).execute(plan);
    if (result.failure !== undefined) throw await explain(settings, seed, plan, result);
    report.faults += result.faultCount;
    report.virtualMs += Math.round(result.totalMs);
  }
  return report;
}

async function explain(
  settings: Settings,
  seed: number,
  plan: readonly PlannedFault[],
  first: RunResult,
): Promise<SimulationError> {
  let smallest = first;
  let advice = `Replay it with the option seed: ${seed}.`;
  // Repeating an escape would repeat its real I/O.
  if (!(first.failure!.error instanceof EscapeError)) {
    const again = await new ScenarioRun(settings, seed).execute(plan);
    if (again.failure === undefined || again.trace.digest !== first.trace.digest) {
      advice =
        'A second run of this seed was different, so it cannot be replayed. Create all state inside setup or run, ' +
        'and do not keep references to Date.now or Math.random from before the simulation.';
    } else {
      const failsAlike = async (kept: readonly PlannedFault[]): Promise<boolean> => {
        const result = await new ScenarioRun(settings, seed).execute(kept);
        const isAlike = result.failure !== undefined && kindOf(result) === kindOf(first);
        if (isAlike) smallest = result;
        return isAlike;
      };
      await shrink(plan, failsAlike, shrinkRunsMax);
    }
  }
  const { failure, trace, faultCount } = smallest;
  const cause = failure!.error;
  const faults = faultCount === 0 ? 'without faults' : `with ${faultCount} ${faultCount === 1 ? 'fault' : 'faults'}`;
  const message = `seed ${seed} failed ${faults}: ${textOf(cause)}\n\n${trace.timeline(shownEventsMax)}\n\n${advice}`;
  return new SimulationError(message, { seed, timeline: trace.timeline(Number.POSITIVE_INFINITY), cause });
}

/** Keeps shrinking from replacing a failed assertion with an unrelated error. */
function kindOf({ failure }: RunResult): unknown {
  return (failure?.error as Error | undefined)?.name;
}

function textOf(error: unknown): string {
  const { message } = (error ?? {}) as Partial<Error>;
  return typeof message === 'string' ? message.trimEnd() : inspect(error);
}
