/**
 * Suppresses repeated log lines from failed elections. A member without a leader campaigns every
 * second or two and logs five lines each time, which would bury the root cause. Each message is
 * logged once at info level, and then at debug level until the leader changes.
 */
import type { LogFields, Logger } from '@quorate/base';

export class ElectionLog implements Logger {
  readonly #logger: Logger;
  /** Messages logged since the last leader change. */
  readonly #logged: Set<string>;

  constructor(logger: Logger, logged: Set<string> = new Set()) {
    this.#logger = logger;
    this.#logged = logged;
  }

  /** Resets the suppression, so that each message is logged at info level again. */
  leaderChanged(): void {
    this.#logged.clear();
  }

  debug(message: string, fields?: LogFields): void {
    this.#logger.debug(message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.#logger[this.#logged.has(message) ? 'debug' : 'info'](message, fields);
    this.#logged.add(message);
  }

  warn(message: string, fields?: LogFields): void {
    this.#logger.warn(message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.#logger.error(message, fields);
  }

  with(fields: LogFields): Logger {
    return new ElectionLog(this.#logger.with(fields), this.#logged);
  }
}
