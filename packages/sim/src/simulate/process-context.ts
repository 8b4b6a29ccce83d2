/** Tracks which simulated process the running code belongs to, across callbacks and promises. */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Clock } from '@quorate/base';

export interface CurrentProcess {
  readonly name: string;
  readonly clock: Clock;
  /** Identifies the run that the process belongs to. */
  readonly owner: object;
}

/** Undefined for code outside the simulation, such as the test runner. */
export const currentProcess: AsyncLocalStorage<CurrentProcess | undefined> = new AsyncLocalStorage();
