/**
 * Kills the process at the crash point named by `KVD_CRASH_AT`, for tests. The value is `name` or
 * `name:nth`, where nth counts hits from 1. The process sends itself SIGKILL, so no cleanup runs.
 */
import { type CrashPointName, type CrashPoints, crashPointNames, noCrashPoints } from '@quorate/base';
import { killSelf } from './platform/kill-self.ts';

/** `KVD_CRASH_AT` is invalid. Failing early keeps a typo from silently disabling a crash test. */
export class CrashPointError extends Error {
  constructor(spec: string, reason: string) {
    super(`cannot arm crash point "${spec}": ${reason}`);
    this.name = 'CrashPointError';
  }
}

/**
 * Arms the crash point in `spec`, or none if it is undefined or empty. Throws CrashPointError.
 * Tests can override `kill`.
 */
export function armCrashPoints(spec: string | undefined, kill: () => void = killSelf): CrashPoints {
  if (spec === undefined || spec === '') return noCrashPoints;
  const [name = '', nth = '1', ...rest] = spec.split(':');
  if (!isCrashPoint(name))
    throw new CrashPointError(spec, `unknown crash point; valid names are ${crashPointNames.join(', ')}`);
  if (rest.length > 0 || !/^[1-9]\d*$/.test(nth)) throw new CrashPointError(spec, 'expected name or name:nth');
  let left = Number(nth);
  return {
    hit: (at) => {
      if (at === name && --left === 0) kill();
    },
  };
}

function isCrashPoint(name: string): name is CrashPointName {
  return (crashPointNames as readonly string[]).includes(name);
}
