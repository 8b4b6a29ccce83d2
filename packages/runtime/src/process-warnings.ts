/**
 * A logger that emits process warnings, which Node.js prints by default. It is for messages that
 * must be visible even if the application has not configured a logger.
 */
import { escapeOutsideFrames, type LogFields, type Logger, silentLogger } from '@quorate/base';
import { emitQuorateWarning } from '@quorate/base/node';

export const warningLogger: Logger = loggerWith({});

function loggerWith(always: LogFields): Logger {
  const warn = (message: string, fields?: LogFields): void =>
    emitQuorateWarning(escapeOutsideFrames(textOf(message, { ...always, ...fields })));
  return { ...silentLogger, warn, error: warn, with: (fields) => loggerWith({ ...always, ...fields }) };
}

function textOf(message: string, fields: LogFields): string {
  const parts = Object.entries(fields).map(([name, value]) => `${name}: ${String(value)}`);
  return parts.length === 0 ? message : `${message} (${parts.join(', ')})`;
}
