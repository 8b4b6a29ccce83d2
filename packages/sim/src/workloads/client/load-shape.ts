/** The shape of the load that client workloads generate during the fault phase. */
import type { Random } from '@quorate/base';
import { chance, logUniform, pick } from '../../cluster/random.ts';

export interface LoadShape {
  /** Scales think times and critical sections. Below 1, the load is denser. */
  readonly pace: number;
  /** Each application is up to this many times slower than the pace. */
  readonly skew: number;
  /** Number of waiting items at which producers stop. */
  readonly backlogMax: number;
  /** New work starts only during the first `activeMs` of each period. */
  readonly bursts?: { readonly periodMs: number; readonly activeMs: number };
  /** A period in which no work starts. With `holds`, critical sections last until its end. */
  readonly idle?: { readonly atMs: number; readonly forMs: number; readonly holds: boolean };
}

export const steadyLoad: LoadShape = { pace: 1, skew: 1, backlogMax: 15 };

/** An idle period starts within `activeMs`, and can outlast keepalives, timeouts and backoffs. */
export function drawLoadShape(random: Random, activeMs: number): LoadShape {
  const periodMs = logUniform(random, 500, 4_000);
  const idle = { atMs: random.below(activeMs), forMs: logUniform(random, 5_000, 70_000), holds: chance(random, 50) };
  return {
    pace: pick(random, [1, 0.2, 0.2, 0.05, 0.05]),
    skew: pick(random, [1, 1, 30]),
    backlogMax: pick(random, [15, 70]),
    ...(chance(random, 30) && { bursts: { periodMs, activeMs: periodMs / 4 } }),
    ...(chance(random, 10) && { idle }),
  };
}

/** Returns the rest of the idle period, or 0 outside of it. */
export function idleLeftMs({ idle }: LoadShape, nowMs: number): number {
  return idle === undefined || nowMs < idle.atMs ? 0 : Math.max(0, idle.atMs + idle.forMs - nowMs);
}

/** Returns the time until new work may start. All waiting applications then start it together. */
export function untilActiveMs(load: LoadShape, nowMs: number): number {
  const { periodMs, activeMs } = load.bursts ?? { periodMs: 1, activeMs: 1 };
  const offsetMs = nowMs % periodMs;
  return idleLeftMs(load, nowMs) || (offsetMs < activeMs ? 0 : periodMs - offsetMs);
}
