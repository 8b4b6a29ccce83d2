/** Searches consecutive seeds for one that fails with a planted bug and passes without it. */
import type { Weights } from '../../sim/cpu-shares.ts';
import type { Finding } from '../bug.ts';
import type { Outcome, Simulator } from './simulator-process.ts';

export interface SearchOptions {
  readonly withBug: Simulator;
  readonly withoutBug: Simulator;
  readonly firstSeed: number;
  /** Includes process startup and JIT compilation, but not the replays that confirm a failure. */
  readonly cpuSecondsMax: number;
  readonly localReads?: boolean | undefined;
  readonly weights?: Weights | undefined;
  /** Called for a seed whose failure the bug does not explain. The search skips it. */
  readonly onUnexplained: (seed: number, reason: string) => void;
}

/** A hang is attributed to the bug only if the seed is this many times faster without it. */
const hangFactor = 4;

/** Resolves with a failure if the bug was found, and with the CPU time of the whole search. */
export async function search(options: SearchOptions): Promise<Outcome> {
  const { withBug, cpuSecondsMax, localReads, weights } = options;
  const hangSeconds = hangSecondsOf(options);
  let seed = options.firstSeed - 1;
  let cpuSeconds = 0;
  while (cpuSeconds < cpuSecondsMax) {
    const limits = { cpuSecondsMax: cpuSecondsMax - cpuSeconds, hangSeconds, localReads, weights };
    const outcome = await withBug({ first: seed + 1, count: Number.POSITIVE_INFINITY, ...limits });
    seed = outcome.seed;
    cpuSeconds += outcome.cpuSeconds;
    if (outcome.failure !== undefined && (await isCausedByBug(outcome, options))) return { ...outcome, cpuSeconds };
  }
  return { seed, cpuSeconds };
}

/** Describes the outcome of a search that started at `firstSeed`. */
export function findingOf({ seed, target, cpuSeconds, failure }: Outcome, firstSeed: number): Finding {
  const effort = `${cpuSeconds.toFixed(1)} s, ${seed - firstSeed + 1} seeds`;
  if (failure === undefined) return { isFound: false, text: effort };
  return { isFound: true, text: `${effort}; seed ${seed} of ${target}: ${failure.text.slice(0, 300)}` };
}

async function isCausedByBug({ seed, target, failure }: Outcome, options: SearchOptions): Promise<boolean> {
  const { withBug, withoutBug, localReads, onUnexplained } = options;
  const hangSeconds = hangSecondsOf(options);
  const weights = target && { [target]: 1 };
  const replay = { first: seed, count: 1, cpuSecondsMax: Number.POSITIVE_INFINITY, hangSeconds, localReads, weights };
  const baseline = await withoutBug(replay);
  if (baseline.failure?.kind === 'hang') return false;
  if (baseline.failure !== undefined) {
    onUnexplained(seed, `of ${target} fails without a planted bug: ${baseline.failure.text}`);
    return false;
  }
  if (failure?.kind === 'hang') return baseline.cpuSeconds * hangFactor < hangSeconds;
  if ((await withBug(replay)).failure !== undefined) return true;
  onUnexplained(seed, `of ${target} passes when it is replayed alone: ${failure?.text}`);
  return false;
}

/** Returns the CPU time after which a seed counts as an infinite loop. It must fit into the search. */
function hangSecondsOf({ cpuSecondsMax }: SearchOptions): number {
  return Math.min(30, cpuSecondsMax / 2);
}
