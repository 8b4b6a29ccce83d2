/** Runs a function while holding a lock (`withLock`), and aborts it when the lock is lost. */
import { unlessAborted } from '@quorate/base';
import { type Compare, KvError } from '@quorate/proto';
import { type Bytes, toBuffer } from './bytes.ts';
import { checkArgumentCount, checkNames, type OptionTable } from './check-options.ts';
import { deadlineError, LeaseLostError } from './errors.ts';
import { Mutex, notAcquired } from './mutex.ts';
import { Session } from './session.ts';
import type { Space } from './space.ts';
import { type Limits, limitNames, withDefaultTimeout, within } from './time-limits.ts';

/** The limits are for getting the lock, its session included, not for the function. */
export interface LockOptions extends Limits {
  /** Seconds after the death of this process until others get the lock; default 10. */
  readonly ttl?: number;
}

/** How long giving a lock back may take: without an answer, it ends with its lease. */
const closeMaxMs = 5_000;

/**
 * How long a caller that has given up waits for the cleanup, which then continues in the
 * background.
 */
const cleanupWaitMs = 250;

const lockNames: OptionTable<LockOptions> = { ...limitNames, ttl: 'number' };

/** A lock while it is held. */
export interface HeldLock {
  /** Aborted when the lock is lost, for example because no member could be reached for too long. */
  readonly signal: AbortSignal;
  /**
   * The fencing token: higher for each later holder of the lock. Pass it to other systems so that
   * they can reject a former holder.
   */
  readonly token: number;
  /**
   * A comparison for transactions that must not happen without the lock:
   * `txn({ compare: [lock.isOwner()], … })`.
   */
  isOwner(): Compare;
}

/** The outcome of {@link tryWithLock}: what the function returned, if the lock was free. */
export type TryLockResult<Result> =
  | { readonly isAcquired: true; readonly value: Result }
  | { readonly isAcquired: false; readonly value?: undefined };

interface Acquired {
  readonly session: Session;
  readonly mutex: Mutex;
}

/**
 * Waits for the lock `name` as long as it takes, outages included, runs `body` and gives the lock
 * back. Settles as `body` does; when the lock was lost before `body` had ended, and that has no
 * error of its own, rejects with the reason of the signal. With `timeoutMs: 0`, it acquires a free
 * lock and rejects for a held one.
 *
 * @example
 * ```ts
 * await withLock(client, 'reports/daily', async ({ signal }) => {
 *   for (const report of reports) {
 *     signal.throwIfAborted();
 *     await write(report);
 *   }
 * });
 * ```
 */
export async function withLock<Result>(
  space: Space,
  name: Bytes,
  body: (lock: HeldLock) => Result | Promise<Result>,
  options: LockOptions = {},
  ...extra: never[]
): Promise<Result> {
  checkArguments('withLock', body, options, extra);
  const acquired = await acquire(space, name, options, options.timeoutMs === 0 ? 'try' : 'wait');
  if (acquired !== undefined) return run(acquired, body);
  throw deadlineError({ endpoint: '', sent: true, explanation: notAcquired(toBuffer(name).toString()) });
}

/**
 * Runs `body` as {@link withLock} does if the lock `name` is free, and otherwise returns without
 * waiting. Rejects without a quorum.
 *
 * @example
 * ```ts
 * const { isAcquired } = await tryWithLock(client, 'locks/cleanup', () => removeOldFiles());
 * ```
 */
export async function tryWithLock<Result>(
  space: Space,
  name: Bytes,
  body: (lock: HeldLock) => Result | Promise<Result>,
  options: LockOptions = {},
  ...extra: never[]
): Promise<TryLockResult<Result>> {
  checkArguments('tryWithLock', body, options, extra);
  const acquired = await acquire(space, name, options, 'try');
  return acquired === undefined ? { isAcquired: false } : { isAcquired: true, value: await run(acquired, body) };
}

function checkArguments(what: string, body: unknown, options: LockOptions, extra: readonly unknown[]): void {
  if (typeof body !== 'function') throw new TypeError(`${what} takes a function behind the name of the lock`);
  checkNames(what, options, lockNames);
  checkArgumentCount(`${what}(name, body, options)`, extra);
}

/** Acquires the lock within the limits of `options`. Returns undefined when a try finds it held. */
function acquire(space: Space, name: Bytes, options: LockOptions, mode: 'wait' | 'try'): Promise<Acquired | undefined> {
  const { clock } = space;
  const { ttl = 10, ...given } = options;
  const limits = mode === 'wait' ? given : withDefaultTimeout({ ...given, timeoutMs: given.timeoutMs || undefined });
  const explanation = notAcquired(toBuffer(name).toString());
  return within({ clock, explanation }, limits, async (signal) => {
    const acquiring = contend(space, name, { ttl, ...given, timeoutMs: Number.POSITIVE_INFINITY, signal }, mode);
    try {
      return await unlessAborted(acquiring, signal);
    } catch (error) {
      // The lock may have been acquired just as the caller gave up.
      const cleanup = acquiring.then((late) => late && end(late.session));
      await within({ clock }, { timeoutMs: cleanupWaitMs }, (over) => unlessAborted(cleanup, over)).catch(() => {});
      throw error;
    }
  });
}

/** Opens a session and contends for the lock. A lease that expires while waiting is replaced. */
async function contend(
  space: Space,
  name: Bytes,
  options: LockOptions & { readonly signal: AbortSignal },
  mode: 'wait' | 'try',
): Promise<Acquired | undefined> {
  const { signal, timeoutMs } = options;
  for (;;) {
    const session = await Session.open(space, options);
    const mutex = new Mutex(session, name);
    try {
      await (mode === 'wait' ? mutex.lock({ signal }) : mutex.tryLock({ signal, timeoutMs }));
    } catch (error) {
      await end(session);
      if (signal.aborted || !isLeaseLost(error)) throw error;
      continue;
    }
    if (mutex.token !== undefined) return { session, mutex };
    await end(session);
    return undefined;
  }
}

async function run<Result>(
  { session, mutex }: Acquired,
  body: (lock: HeldLock) => Result | Promise<Result>,
): Promise<Result> {
  const { done } = session;
  try {
    const result = await body({ signal: done, token: mutex.token!, isOwner: () => mutex.isOwner() });
    done.throwIfAborted();
    return result;
  } catch (error) {
    throw isAbortBy(done, error) ? done.reason : error;
  } finally {
    await end(session);
  }
}

/** Ends the lease, and the lock with it. Nobody waits for that when the lease was lost before. */
async function end(session: Session): Promise<void> {
  const isLost = session.done.aborted;
  const closing = session.close({ timeoutMs: closeMaxMs }).catch(() => undefined);
  if (!isLost) await closing;
}

function isLeaseLost(error: unknown): boolean {
  return error instanceof LeaseLostError || (error instanceof KvError && error.code === 'leaseNotFound');
}

/**
 * Whether something rejected because of the signal. Functions of Node.js reject with an AbortError
 * that has the signal's reason as its cause, others with one that has none.
 */
function isAbortBy({ aborted, reason }: AbortSignal, error: unknown): boolean {
  const { name, cause } = (error ?? {}) as Partial<Error>;
  return aborted && name === 'AbortError' && (cause === undefined || cause === reason);
}
