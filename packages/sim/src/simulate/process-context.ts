/** Tracks which simulated process the running code belongs to, across callbacks and promises. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import type { Clock } from '@quorate/base';
import type { SimApp } from '../apps/sim-app.ts';
import type { SimProcess } from '../cluster/process.ts';

/** One start of a process. A restart creates a new one. */
export interface CurrentProcess {
  readonly name: string;
  /** The clock behind the global timers and `Date`. */
  readonly clock: Clock;
  readonly process: SimProcess;
  /** The target of faults. Undefined for the test's own process and for services. */
  readonly app: SimApp | undefined;
  /** Identifies the run that the process belongs to. */
  readonly owner: object;
  /** Whether `main` has returned, as opposed to a crash. */
  hasExited: boolean;
}

/** Undefined for code outside the simulation, such as the test runner. */
export const currentProcess: AsyncLocalStorage<CurrentProcess | undefined> = new AsyncLocalStorage();

export function hasCrashed(current: CurrentProcess): boolean {
  return !current.process.alive && !current.hasExited;
}

/** Runs the simulator's own work, so that what it starts does not belong to the calling process. */
export function outsideProcesses<Result>(run: () => Result): Result {
  return currentProcess.run(undefined, run);
}

/**
 * Returns a function that runs callbacks with the application's present `AsyncLocalStorage` stores.
 * They still belong to the process that invokes them.
 */
export function captureContext(): (run: () => void) => void {
  const scope = new AsyncResource('QuorateVirtualCallback');
  return (run) => scope.runInAsyncScope(currentProcess.run, currentProcess, currentProcess.getStore(), run);
}

/** Binds a callback to the context of {@link captureContext}, as Node.js does for a timer. */
export function keepContext(run: () => void): () => void {
  return captureContext().bind(undefined, run);
}
