/**
 * A logger that emits process warnings, which Node.js prints by default. It is for messages that
 * must be visible even if the application has not configured a logger.
 */
import { emitWarning } from 'node:process';
import { escapeOutsideFrames, type LogFields, type Logger, silentLogger } from '@quorate/base';

/** The name of these warnings, for `process.on('warning', …)`. */
const type = 'QuorateWarning';

export const warningLogger: Logger = loggerWith({});

function loggerWith(always: LogFields): Logger {
  const warn = (message: string, fields?: LogFields): void =>
    emitWarning(escapeOutsideFrames(textOf(message, { ...always, ...fields })), type);
  return { ...silentLogger, warn, error: warn, with: (fields) => loggerWith({ ...always, ...fields }) };
}

function textOf(message: string, fields: LogFields): string {
  const parts = Object.entries(fields).map(([name, value]) => `${name}: ${String(value)}`);
  return parts.length === 0 ? message : `${message} (${parts.join(', ')})`;
}
