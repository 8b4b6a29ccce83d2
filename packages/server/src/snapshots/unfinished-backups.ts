/** Tracks the most recent failed backup for the list of health problems. */
import type { Clock, LogFields, Logger, Problem } from '@quorate/base';

export interface UnfinishedBackupsOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
}

/** How long a failed backup is reported. */
const reportForMs = 600_000;
const message = 'a backup did not complete';

export class UnfinishedBackups {
  readonly #options: UnfinishedBackupsOptions;
  #last: { readonly facts: LogFields; readonly atMs: number } | undefined;

  constructor(options: UnfinishedBackupsOptions) {
    this.#options = options;
  }

  /** Reports the failure for 10 minutes, or until a backup succeeds. */
  get problem(): Problem | undefined {
    if (this.#last === undefined || this.#options.clock.nowMs() >= this.#last.atMs + reportForMs) return undefined;
    return { level: 'warn', message, facts: this.#last.facts, isLogged: true };
  }

  failed(facts: LogFields): void {
    const { clock, logger } = this.#options;
    logger.warn(message, facts);
    this.#last = { facts, atMs: clock.nowMs() };
  }

  finished(): void {
    this.#last = undefined;
  }
}
