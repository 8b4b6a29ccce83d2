/**
 * Forwards a member's log to the application's logger, such as `console`. Without one, only errors
 * and problems that need action are reported, as process warnings.
 */
import type { LogFields, Logger, NestLogger } from '@quorate/base';
import { messageFirst } from '@quorate/client/internal';
import { warningLogger } from '@quorate/runtime';

/**
 * A logger with one method per level. Each takes a constant message and structured fields. A pino
 * logger gets them in its own order.
 */
export type LogTarget = Omit<Logger, 'with'>;

/** A member's loggers. They are all the same if the application supplied one. */
export interface MemberLogs {
  readonly logger: Logger;
  /** Logger for warnings that must always be visible. */
  readonly notices: Logger;
  /**
   * Logger for peer connections. Its warnings are shown until {@link opened}, to explain a slow
   * startup.
   */
  readonly peers: Logger;
  /** Records that the member has joined its cluster. */
  opened(): void;
}

/** Creates the member's loggers. Throws TypeError if `target` lacks a level. */
export function logsOf(target: Logger | LogTarget | NestLogger | undefined): MemberLogs {
  if (target === undefined) return quietLogs();
  const methods: Partial<LogTarget & NestLogger> = target;
  for (const level of ['debug', 'info', 'warn', 'error'] as const) {
    const method = level === 'info' ? (methods.info ?? methods.log) : methods[level];
    if (typeof method !== 'function')
      throw new TypeError(`logger has no method ${level}; it needs debug, info, warn and error, like console`);
  }
  const logger = 'with' in target ? target : loggerWith(messageFirst(target), {});
  return { logger, notices: logger, peers: logger, opened: () => {} };
}

function quietLogs(): MemberLogs {
  let isOpen = false;
  const silent = (): void => {};
  const errors: LogTarget = { debug: silent, info: silent, warn: silent, error: warningLogger.error };
  const warn: LogTarget['warn'] = (message, fields) => {
    if (!isOpen) warningLogger.warn(message, fields);
  };
  return {
    logger: loggerWith(errors, {}),
    notices: warningLogger,
    peers: loggerWith({ ...errors, warn }, {}),
    opened: () => {
      isOpen = true;
    },
  };
}

function loggerWith(target: LogTarget, always: LogFields): Logger {
  const to = (level: keyof LogTarget) => (message: string, fields?: LogFields) => {
    const all = { ...always, ...fields };
    if (Object.keys(all).length === 0) target[level](message);
    else target[level](message, all);
  };
  const more = (fields: LogFields): Logger => loggerWith(target, { ...always, ...fields });
  return { debug: to('debug'), info: to('info'), warn: to('warn'), error: to('error'), with: more };
}
