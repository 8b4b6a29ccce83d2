/**
 * Finds external programs that tests need. If one is missing, its tests are skipped and the run
 * summary names it. In CI, that fails the run.
 */
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import { env } from 'node:process';
import type { TaskMeta } from 'vitest';

declare module 'vitest' {
  interface TaskMeta {
    /** The missing prerequisite of a skipped test, for the summary reporter. */
    needs?: string;
    /** Whether the test may skip in CI. */
    isOptional?: true;
  }
}

/** Options for a test or a suite. */
export interface Needs {
  readonly skip?: true;
  readonly meta?: Partial<TaskMeta>;
}

/** Returns the path of a program, or undefined if it is not on PATH. */
export function findProgram(name: string): string | undefined {
  return findPrograms(name)[0];
}

/** Returns all programs with this name on PATH, in order. */
export function findPrograms(name: string): string[] {
  const directories = (env['PATH'] ?? '').split(delimiter);
  return directories.map((directory) => join(directory, name)).filter(isExecutable);
}

/**
 * Returns options that skip a test or suite unless `what` is available. By default, looks for a
 * program with that name.
 */
export function needs(what: string, isThere: boolean = findProgram(what) !== undefined): Needs {
  return isThere ? {} : { skip: true, meta: { needs: what } };
}

/**
 * Like {@link needs}, but the test may also skip in CI. Use it only for opt-in tests, and for
 * capabilities of the host that `.ci/setup` cannot install.
 */
export function optional(what: string, isThere: boolean): Needs {
  return isThere ? {} : { skip: true, meta: { needs: what, isOptional: true } };
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
