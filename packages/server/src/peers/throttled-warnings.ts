/** Limits warnings about peers that retry every second to one per minute and peer. */
import type { Clock, LogFields, Logger } from '@quorate/base';

const logIntervalMs = 60_000;
/** Maximum number of peers tracked. */
const subjectsMax = 100;

export class ThrottledWarnings {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #silentUntilMs = new Map<string, number>();

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** `subject` identifies the peer for rate limiting. */
  warn(subject: string, message: string, fields: LogFields): void {
    const nowMs = this.#clock.nowMs();
    if (nowMs < (this.#silentUntilMs.get(subject) ?? 0)) return;
    if (this.#silentUntilMs.size >= subjectsMax) this.#silentUntilMs.clear();
    this.#silentUntilMs.set(subject, nowMs + logIntervalMs);
    this.#logger.warn(message, fields);
  }
}
