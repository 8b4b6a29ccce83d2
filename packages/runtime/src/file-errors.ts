/** Helpers for inspecting and describing file system errors. */
import { getSystemErrorMap } from 'node:util';

/**
 * Returns whether `error` has this code. Avoids `instanceof`, because under Jest, errors from
 * Node.js core come from another realm.
 */
export function hasCode(error: unknown, code: string): boolean {
  return (error as NodeJS.ErrnoException | undefined)?.code === code;
}

/** Returns the plain description of a system error, such as `no space left on device`. */
export function reasonOf(error: unknown): string {
  const { errno, message } = (error ?? {}) as NodeJS.ErrnoException;
  return getSystemErrorMap().get(errno ?? 0)?.[1] ?? message ?? String(error);
}
