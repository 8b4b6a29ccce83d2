/** Derives and formats the recovery times of the `client-failover` benchmark. */
import { groupBy, markdownTable } from '../common/report.ts';

export interface Operation {
  readonly startedMs: number;
  /** Infinite unless it has succeeded. */
  readonly doneMs: number;
}

export interface Recovery {
  readonly fault: string;
  readonly address: string;
  readonly caller: string;
  /** Undefined if the caller did not recover. */
  readonly recoveryMs: number | undefined;
  readonly isLockHeld: boolean | undefined;
  readonly errors: readonly string[];
  /** Their times are relative to the fault. */
  readonly operations: readonly Operation[];
}

/** Interval between the operations of a caller. */
export const tickMs = 1_000;
const windowMs = 45_000;
const promptMs = 2_000;
const streakLength = 5;
/** Time for which the callers run after the fault, which confirms a recovery at the end of the window. */
export const observedMs: number = windowMs + streakLength * tickMs;

/**
 * Returns the time from a fault at time 0 until the first of five consecutive operations that each
 * succeeded within 2 s. A single success could have missed the faulty member by chance.
 */
export function recoveryMsOf(operations: readonly Operation[]): number | undefined {
  let streak = 0;
  for (const [i, { startedMs, doneMs }] of operations.entries()) {
    streak = startedMs >= 0 && doneMs - startedMs <= promptMs ? streak + 1 : 0;
    if (streak === streakLength) return operations[i + 1 - streakLength]!.doneMs;
  }
  return undefined;
}

export function formatRecoveries(rows: readonly Recovery[]): string {
  const lines = [...groupBy(rows, ({ fault, address }) => `${fault} ${address}`).values()].map((group) => [
    group[0].fault,
    group[0].address,
    ...group.map(cellOf),
  ]);
  return markdownTable(['member', 'endpoints', ...new Set(rows.map(({ caller }) => caller))], lines);
}

function cellOf({ recoveryMs, isLockHeld }: Recovery): string {
  if (isLockHeld !== undefined) return isLockHeld ? 'kept' : 'lost';
  return recoveryMs === undefined ? `none within ${windowMs / 1_000} s` : `${(recoveryMs / 1_000).toFixed(1)} s`;
}
