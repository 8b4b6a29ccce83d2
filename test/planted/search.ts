/** Searches consecutive seeds for one that fails with a planted bug and passes without it. */
import type { Outcome, Simulator } from './simulator-process.ts';

export interface SearchOptions {
  readonly withBug: Simulator;
  readonly withoutBug: Simulator;
  readonly firstSeed: number;
  /** Includes process startup and JIT compilation, but not the replays that confirm a failure. */
  readonly cpuSecondsMax: number;
  readonly localReads?: boolean | undefined;
  /** Called for a seed whose failure the bug does not explain. The search skips it. */
  readonly onUnexplained: (seed: number, reason: string) => void;
}

/** CPU time after which a seed counts as an infinite loop. */
const hangSeconds = 30;
/** A hang is attributed to the bug only if the seed is this many times faster without it. */
const hangFactor = 4;

/** Resolves with a failure if the bug was found, and with the CPU time of the whole search. */
export async function search(options: SearchOptions): Promise<Outcome> {
  const { withBug, cpuSecondsMax, localReads } = options;
  let seed = options.firstSeed - 1;
  let cpuSeconds = 0;
  while (cpuSeconds < cpuSecondsMax) {
    const limits = { cpuSecondsMax: cpuSecondsMax - cpuSeconds, hangSeconds, localReads };
    const outcome = await withBug({ first: seed + 1, count: Number.POSITIVE_INFINITY, ...limits });
    seed = outcome.seed;
    cpuSeconds += outcome.cpuSeconds;
    if (outcome.failure !== undefined && (await isCausedByBug(outcome, options))) return { ...outcome, cpuSeconds };
  }
  return { seed, cpuSeconds };
}

async function isCausedByBug({ seed, failure }: Outcome, options: SearchOptions): Promise<boolean> {
  const { withBug, withoutBug, localReads, onUnexplained } = options;
  const replay = { first: seed, count: 1, cpuSecondsMax: Number.POSITIVE_INFINITY, hangSeconds, localReads };
  const baseline = await withoutBug(replay);
  if (baseline.failure !== undefined) {
    onUnexplained(seed, `fails without a planted bug: ${baseline.failure.text}`);
    return false;
  }
  if (failure?.kind === 'hang') return baseline.cpuSeconds * hangFactor < hangSeconds;
  if ((await withBug(replay)).failure !== undefined) return true;
  onUnexplained(seed, `passes when it is replayed alone: ${failure?.text}`);
  return false;
}
