/** Calls application listeners, and emits process warnings when there are none. */
import { type System, system } from './system.ts';

/**
 * Calls a listener, if there is one. An error that it throws becomes an uncaught exception, as with
 * an EventEmitter, and does not interrupt the caller.
 */
export function callListener<Args extends unknown[]>(
  listener: ((...args: Args) => void) | undefined,
  ...args: Args
): void {
  try {
    listener?.(...args);
  } catch (error) {
    system().throwUncaught(error);
  }
}

/** Emits a process warning for a problem that the application has no callback for. */
export function warn(text: string): void {
  system().warn(text);
}

/** Limits the output and the memory if the keys of {@link warnOnce} come from data. */
const warnedMax = 100;
/** A simulation replaces the system, and starts without warnings like a new process. */
const warnedBySystem = new WeakMap<System, Set<string>>();

/** Emits a process warning about a mistake in the application's code, once for each `key`. */
export function warnOnce(text: string, key: string = text): void {
  if (markWarned(key)) warn(text);
}

/** Keeps {@link warnOnce} from warning about `key`. Returns false if it would not have anyway. */
export function markWarned(key: string): boolean {
  const warned = warnedBySystem.get(system()) ?? new Set();
  if (warned.has(key) || warned.size >= warnedMax) return false;
  warnedBySystem.set(system(), warned.add(key));
  return true;
}
