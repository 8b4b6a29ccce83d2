/** Adapts the application's logger. */
import type { LogFields, Logger, NestLogger } from '@quorate/base';

type Levels = Omit<Logger, 'with'>;

/**
 * Returns a logger that takes a message and then fields. pino, which is also Fastify's `app.log`,
 * takes the fields first and would drop them otherwise. NestJS's logger lacks `info`.
 */
export function messageFirst(target: Levels | NestLogger): Levels {
  const methods = target as Record<keyof Levels | 'log' | 'child' | 'bindings', (...args: unknown[]) => void>;
  if (typeof methods.child === 'function' && typeof methods.bindings === 'function') {
    const to = (level: keyof Levels) => (message: string, fields?: LogFields) => methods[level](fields ?? {}, message);
    return { debug: to('debug'), info: to('info'), warn: to('warn'), error: to('error') };
  }
  if (typeof methods.info === 'function') return target as Levels;
  const to =
    (method: keyof NestLogger) =>
    (...args: unknown[]) =>
      methods[method](...args);
  return { debug: to('debug'), info: to('log'), warn: to('warn'), error: to('error') };
}
