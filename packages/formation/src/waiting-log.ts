/** Logs why a member is still waiting for its cluster, at a limited rate. */
import type { Runtime } from '@quorate/server';

/** How long a new reason must persist before it is logged. */
const settledMs = 2_000;
/** Intervals between repeated log lines. The first applies when no reason persists long enough. */
const pauseMs = { first: 4_000, second: 15_000, max: 300_000 } as const;

type Logs = Pick<Runtime, 'clock' | 'logger' | 'startNotices'>;

export class WaitingLog {
  readonly #logs: Logs;
  /** Reasons already logged. They tend to recur while members are starting. */
  readonly #logged = new Set<string>();
  #loggedAtMs: number;
  #pauseMs: number = pauseMs.first;
  /** When the reason last changed. */
  #sinceMs: number;
  #reason = '';

  constructor(logs: Logs) {
    this.#logs = logs;
    this.#loggedAtMs = logs.clock.nowMs();
    this.#sinceMs = this.#loggedAtMs;
  }

  /** Starts over, so that a brief wait after a long time without one is not logged. */
  resolved(): void {
    this.#reason = '';
    this.#loggedAtMs = this.#logs.clock.nowMs();
    this.#pauseMs = pauseMs.first;
    this.#logged.clear();
  }

  /** Logs a new reason once it is stable, and any other reason at growing intervals. */
  waits(reason: string): void {
    const { clock, startNotices: logger = this.#logs.logger } = this.#logs;
    const nowMs = clock.nowMs();
    if (reason !== this.#reason) this.#sinceMs = nowMs;
    this.#reason = reason;
    const isNew = !this.#logged.has(reason) && nowMs - this.#sinceMs >= settledMs;
    const isDue = nowMs - this.#loggedAtMs >= this.#pauseMs;
    if (!isNew && !isDue) return;
    if (isDue || this.#logged.size === 0) {
      this.#pauseMs = Math.min(Math.max(this.#pauseMs * 2, pauseMs.second), pauseMs.max);
    }
    this.#logged.add(reason);
    this.#loggedAtMs = nowMs;
    logger.warn('waiting for the cluster', { reason });
  }
}
