/** Adapts the application's logger. */
import { inspect } from 'node:util';
import type { LogFields, Logger, NestLogger } from '@quorate/base';

type Levels = Omit<Logger, 'with'>;

/**
 * Returns a logger that takes a message and then fields. pino, which is also Fastify's `app.log`,
 * takes the fields first and would drop them otherwise. NestJS's logger lacks `info`, and would
 * print the fields as a second message.
 */
export function messageFirst(target: Levels | NestLogger): Levels {
  const methods = target as Record<
    keyof Levels | 'log' | 'verbose' | 'child' | 'bindings',
    (...args: unknown[]) => void
  >;
  if (typeof methods.child === 'function' && typeof methods.bindings === 'function') {
    const to = (level: keyof Levels) => (message: string, fields?: LogFields) => methods[level](fields ?? {}, message);
    return { debug: to('debug'), info: to('info'), warn: to('warn'), error: to('error') };
  }
  if (typeof methods.info === 'function') return target as Levels;
  // Other loggers with a `log` method take the fields separately.
  const isNest = typeof methods.verbose === 'function';
  const to = (method: keyof NestLogger) => (message: string, fields?: LogFields) => {
    if (fields === undefined) methods[method](message);
    else if (isNest)
      methods[method](`${message} ${inspect(fields, { breakLength: Number.POSITIVE_INFINITY, compact: true })}`);
    else methods[method](message, fields);
  };
  return { debug: to('debug'), info: to('log'), warn: to('warn'), error: to('error') };
}
