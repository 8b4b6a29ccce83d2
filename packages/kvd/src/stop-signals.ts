/**
 * Handles SIGTERM and SIGINT. The first signal starts a graceful shutdown, and a second one exits
 * immediately. A repeat of the same signal within one second is ignored as a duplicate: GNU
 * `timeout` signals both a process and its group, and Ctrl-C can arrive from both the terminal and
 * the parent process.
 */
import type { Clock, Logger } from '@quorate/base';

const duplicateWindowMs = 1_000;

export interface StopSignalsOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  /** Starts a graceful shutdown. */
  readonly stop: () => void;
  /** Exits the process immediately. */
  readonly kill: () => void;
}

export class StopSignals {
  readonly #options: StopSignalsOptions;
  #first: { readonly signal: string; readonly atMs: number } | undefined;

  constructor(options: StopSignalsOptions) {
    this.#options = options;
  }

  receive(signal: string): void {
    const { clock, logger, stop, kill } = this.#options;
    const first = this.#first;
    if (first === undefined) {
      this.#first = { signal, atMs: clock.nowMs() };
      logger.info('received signal; shutting down', { signal });
      stop();
    } else if (signal !== first.signal || clock.nowMs() - first.atMs >= duplicateWindowMs) {
      logger.warn('received another signal; exiting immediately', { signal });
      kill();
    }
  }
}
