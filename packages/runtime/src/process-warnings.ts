/**
 * A logger that emits process warnings, which Node.js prints by default. It is for messages that
 * must be visible even if the application has not configured a logger.
 */
import { emitWarning } from 'node:process';
import { type Facts, type Logger, silentLogger } from '@quorate/base';

/** The name of these warnings, for `process.on('warning', …)`. */
const type = 'QuorateWarning';

export const warningLogger: Logger = loggerWith({});

function loggerWith(always: Facts): Logger {
  const warn = (message: string, facts?: Facts): void => emitWarning(textOf(message, { ...always, ...facts }), type);
  return { ...silentLogger, warn, error: warn, with: (facts) => loggerWith({ ...always, ...facts }) };
}

function textOf(message: string, facts: Facts): string {
  const parts = Object.entries(facts).map(([name, value]) => `${name}: ${String(value)}`);
  return parts.length === 0 ? message : `${message} (${parts.join(', ')})`;
}
