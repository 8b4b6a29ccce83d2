/** The messages that a simulator process sends to the runner, as JSON lines. */
import { writeSync } from 'node:fs';
import type { Target } from '../../sim/cpu-shares.ts';
import { cpuSeconds } from '../../support/cpu-time.ts';

export interface Progress {
  /** CPU time of the process so far, over all of its threads. */
  readonly cpuSeconds: number;
  /** The seed that starts now. */
  readonly seed?: number;
  readonly target?: Target;
  /** First line of the current seed's failure. */
  readonly violation?: string;
}

export const progressFd = 3;

/** Writes synchronously, so that the message survives a crash or an infinite loop. */
export function reportProgress(event: Omit<Progress, 'cpuSeconds'> = {}): void {
  const progress: Progress = { cpuSeconds: cpuSeconds(), ...event };
  writeSync(progressFd, `${JSON.stringify(progress)}\n`);
}
