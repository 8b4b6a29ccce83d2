/** Adapts the application's logger. */
import type { LogFields, Logger } from '@quorate/base';

type Levels = Omit<Logger, 'with'>;

/**
 * Returns a logger that takes a message and then fields. pino, which is also Fastify's `app.log`,
 * takes the fields first and would drop them otherwise.
 */
export function messageFirst<Target extends Levels | undefined>(target: Target): Target | Levels {
  const pino = target as Record<keyof Levels | 'child' | 'bindings', (...args: unknown[]) => void> | undefined;
  if (typeof pino?.child !== 'function' || typeof pino.bindings !== 'function') return target;
  const to = (level: keyof Levels) => (message: string, fields?: LogFields) => pino[level](fields ?? {}, message);
  return { debug: to('debug'), info: to('info'), warn: to('warn'), error: to('error') };
}
