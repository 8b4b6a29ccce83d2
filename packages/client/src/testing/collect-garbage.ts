/** Forces garbage collection, for tests of what happens to dropped objects. */
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Collects everything that is unreachable, and lets finalizers run. */
export async function collectGarbage(): Promise<void> {
  setFlagsFromString('--expose-gc');
  // The target of a WeakRef stays alive until the end of the turn in which it was used.
  await setImmediate();
  runInNewContext('gc')();
  await setImmediate();
}
