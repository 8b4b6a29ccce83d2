/** Validates the names of queues, schedules and rate limiters, which become key prefixes. */
import { inspect } from 'node:util';

/** Returns the name. Throws TypeError if its keys could overlap with those of another name. */
export function checkName(what: string, name: unknown): string {
  if (typeof name === 'string' && name !== '' && !name.includes('/')) return name;
  throw new TypeError(`the name of ${what} must be text without "/", not ${inspect(name)}`);
}
