/**
 * Detects and reports a member's thread that has stopped responding. It counts its own ticks instead
 * of elapsed time, so a blocked application or a suspended process adds one tick, however long it lasts.
 */
import { type Clock, type Logger, Problems, type Timer } from '@quorate/base';

export interface ThreadWatchdogOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns whether a debugger can attach, and so may have paused the thread. */
  readonly isInspected: () => boolean;
}

/** A responsive thread sends its state more often than this. */
const tickMs = 1_000;
/** Ticks without a batch that are tolerated. A starting thread also has to load its modules and open the store. */
const silentTicksMax = { starting: 60, running: 5 } as const;

const message = "the member's thread is not responding, so calls wait: check the disk and the CPU load";
const solution = "the member's thread is responding again";

export class ThreadWatchdog {
  phase: keyof typeof silentTicksMax = 'starting';
  readonly #options: ThreadWatchdogOptions;
  readonly #problems: Problems;
  #silentTicks = 0;
  #timer: Timer;

  constructor(options: ThreadWatchdogOptions) {
    this.#options = options;
    this.#problems = new Problems(options);
    this.#timer = options.clock.after(tickMs, this.#tick);
  }

  get isStalled(): boolean {
    return this.#silentTicks > silentTicksMax[this.phase];
  }

  /** Records that a batch has arrived. */
  reset(): void {
    this.#silentTicks = 0;
  }

  stop(): void {
    this.#timer.cancel();
  }

  readonly #tick = (): void => {
    const { clock, isInspected } = this.#options;
    this.#timer = clock.after(tickMs, this.#tick);
    const facts = { silentMs: this.#silentTicks++ * tickMs };
    const isReported = this.isStalled && !isInspected();
    this.#problems.report(
      'thread',
      isReported ? { level: 'warn', message, solution, facts, repeatMs: 60_000 } : undefined,
    );
  };
}
