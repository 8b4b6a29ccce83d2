/**
 * Decides whether the host's speed drifted during a step, and which attempt to keep. These rules see
 * only the probes and the load of the host, never a step's results.
 */
import { median } from '../common/report.ts';
import { type Attempt, type Figures, isIdle, type Measurement, type StepName } from './figures.ts';
import type { Probe } from './probe.ts';

/** Tolerated factors between a step's probes and the run's. Sync latency varies most on an idle host. */
const driftMax: Probe = { cpuMs: 1.3, syncMs: 2 };
/** One probe precedes each attempt, and one follows it. */
const probesPerAttempt = 2;

/** Returns the medians of all steps' probes. Only first attempts count, so repeats do not move them. */
export function baselineOf(figures: Figures): Probe {
  const probes = Object.values<Measurement>(figures).flatMap(({ discarded, ...kept }) => {
    return [kept, ...discarded].reduce((first, other) => (other.takenAt < first.takenAt ? other : first)).probes;
  });
  return { cpuMs: median(probes.map(({ cpuMs }) => cpuMs)), syncMs: median(probes.map(({ syncMs }) => syncMs)) };
}

export function hasDrifted(attempt: Attempt, baseline: Probe): boolean {
  return driftOf(attempt, baseline) > 1;
}

/** Returns the steps that drifted, or ran on a busy host, and were repeated fewer than `repeatsMax` times. */
export function stepsToRepeat(figures: Figures, repeatsMax: number): StepName[] {
  const baseline = baselineOf(figures);
  return Object.entries<Measurement>(figures)
    .filter(([, step]) => hasDrifted(step, baseline) && step.discarded.length < repeatsMax)
    .map(([name]) => name as StepName);
}

/** Keeps the results of the attempt that drifted less, and records the other one as discarded. */
export function keepSteadier(earlier: Measurement, repeat: Measurement, baseline: Probe): Measurement {
  const isSteadier = driftOf(repeat, baseline) < driftOf(earlier, baseline);
  const [kept, { takenAt, durationSeconds, othersShare, probes }] = isSteadier ? [repeat, earlier] : [earlier, repeat];
  return { ...kept, discarded: [...earlier.discarded, { takenAt, durationSeconds, othersShare, probes }] };
}

/**
 * Returns the drift as a fraction of the tolerance, on a logarithmic scale. It takes the geometric
 * mean of the factors by which the probes differ from the baseline, in either direction. Two slow
 * probes therefore count in full, and a single one only with its square root.
 */
function driftOf(attempt: Attempt, baseline: Probe): number {
  if (!isIdle(attempt)) return Number.POSITIVE_INFINITY;
  const fractionOf = (field: keyof Probe): number => {
    const total = attempt.probes.reduce((sum, probe) => sum + Math.abs(Math.log(probe[field] / baseline[field])), 0);
    return total / probesPerAttempt / Math.log(driftMax[field]);
  };
  return Math.max(fractionOf('cpuMs'), fractionOf('syncMs'));
}
