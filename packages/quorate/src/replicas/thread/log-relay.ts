/** Passes a member's log to the application's thread, and drops messages while that is far behind. */
import type { LogFields, Logger } from '@quorate/base';
import type { LogEvent, LogLevel, LogName } from './protocol.ts';

/** Unread messages beyond which each level is dropped. */
export const unreadLogsMax: Readonly<Record<LogLevel, number>> = { debug: 500, info: 500, warn: 1_000, error: 1_500 };

export class LogRelay {
  readonly #send: (event: LogEvent) => void;
  readonly #isVerbose: boolean;
  #unread = 0;
  #dropped = 0;

  /** Without `isVerbose`, only warnings and errors are sent. */
  constructor(send: (event: LogEvent) => void, isVerbose: boolean) {
    this.#send = send;
    this.#isVerbose = isVerbose;
  }

  logger(name: LogName, always?: LogFields): Logger {
    const to = (level: LogLevel) => (message: string, fields?: LogFields) => {
      if (this.#isVerbose || level === 'warn' || level === 'error')
        this.#log({
          type: 'log',
          name,
          level,
          message,
          fields: always === undefined ? fields : { ...always, ...fields },
        });
    };
    const more = (fields: LogFields): Logger => this.logger(name, { ...always, ...fields });
    return { debug: to('debug'), info: to('info'), warn: to('warn'), error: to('error'), with: more };
  }

  /** Records that the application has read one message. */
  acknowledge(): void {
    if (--this.#unread > 0 || this.#dropped === 0) return;
    const count = this.#dropped;
    this.#dropped = 0;
    this.logger('notices').warn('dropped log messages while the event loop of the application was blocked', { count });
  }

  #log(event: LogEvent): void {
    if (this.#unread >= unreadLogsMax[event.level]) {
      this.#dropped++;
      return;
    }
    this.#unread++;
    this.#send(event);
  }
}
