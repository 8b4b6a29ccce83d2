/**
 * Measures how long the main thread waited for a CPU. This distinguishes an overloaded host from
 * slow work in this process.
 */
import { readFileSync } from 'node:fs';

export class ProcessorWait {
  #waitedMs = readWaitedMs();

  /**
   * Returns the wait time in milliseconds since the last call, or undefined if it is unavailable.
   */
  take(): number | undefined {
    const before = this.#waitedMs;
    this.#waitedMs = readWaitedMs();
    return before === undefined || this.#waitedMs === undefined ? undefined : this.#waitedMs - before;
  }
}

/** Reads the run queue time, which is the second field, in nanoseconds (Linux sched-stats.rst). */
function readWaitedMs(): number | undefined {
  try {
    const waited = Number(readFileSync('/proc/self/schedstat', 'latin1').split(' ')[1]);
    return Number.isFinite(waited) ? waited / 1e6 : undefined;
  } catch {
    return undefined;
  }
}
