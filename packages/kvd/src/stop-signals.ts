/**
 * Handles SIGTERM and SIGINT; what is done at a stop, in order: `daemon.ts`. The first one stops
 * the member in good order, a later one ends the process on the spot, for a person who does not
 * want to wait. The same signal again within a second is the first one's echo: GNU `timeout`
 * signals a process and then its group, and a terminal's Ctrl-C reaches a process that its parent
 * signals as well.
 */
import type { Clock, Logger } from '@quorate/base';

const echoMs = 1_000;

export interface StopSignalsOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  /** Begins to stop in good order. */
  readonly stop: () => void;
  /** Ends the process at once. */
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
    } else if (signal !== first.signal || clock.nowMs() - first.atMs >= echoMs) {
      logger.warn('received another signal; exiting immediately', { signal });
      kill();
    }
  }
}
