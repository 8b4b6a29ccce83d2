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
import { traceLock } from './tracing.ts';

/**
 * Options of {@link withLock}. The timeout and signal apply to opening the session and acquiring
 * the lock, not to the callback.
 */
export interface LockOptions extends Limits {
  /** TTL in seconds: how long the lock outlives a crash of this process. Default: 10. */
  readonly ttl?: number;
}

/** Timeout for releasing a lock. If it passes, the lock expires with its lease. */
const closeMaxMs = 5_000;

/**
 * How long a caller that has given up waits for the cleanup, which then continues in the
 * background.
 */
const cleanupWaitMs = 250;

const lockNames: OptionTable<LockOptions> = { ...limitNames, ttl: 'number' };

/** The lock that is passed to the callback of {@link withLock}. */
export interface HeldLock {
  /**
   * Aborted when the lock is lost, for example because the cluster was unreachable for too long.
   */
  readonly signal: AbortSignal;
  /**
   * The fencing token: higher for each later holder of the lock. Pass it to other systems so that
   * they can reject a former holder.
   */
  readonly token: number;
  /**
   * Returns a transaction comparison that holds while the lock is held: `txn({ compare:
   * [lock.isOwner()], … })`.
   */
  isOwner(): Compare;
}

/** The result of {@link tryWithLock}, with the callback's return value if the lock was acquired. */
export type TryLockResult<Result> =
  | { readonly isAcquired: true; readonly value: Result }
  | { readonly isAcquired: false; readonly value?: undefined };

interface Acquired {
  readonly session: Session;
  readonly mutex: Mutex;
}

/**
 * Acquires the lock `name`, runs `body`, and releases the lock. By default it waits indefinitely,
 * even through outages. It returns or throws what `body` does, but rejects with the abort reason if
 * the lock was lost before `body` finished without an error of its own. With `timeoutMs: 0`, it
 * acquires a free lock and rejects for a held one.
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
  if (typeof body !== 'function') throw new TypeError(`${what} takes a function after the name of the lock`);
  checkNames(what, options, lockNames);
  checkArgumentCount(`${what}(name, body, options)`, extra);
}

/** Acquires the lock within the limits of `options`. Returns undefined when a try finds it held. */
function acquire(space: Space, name: Bytes, options: LockOptions, mode: 'wait' | 'try'): Promise<Acquired | undefined> {
  const { clock } = space;
  const { ttl = 10, ...given } = options;
  const limits = mode === 'wait' ? given : withDefaultTimeout({ ...given, timeoutMs: given.timeoutMs || undefined });
  const text = toBuffer(name).toString();
  const attempt = async (signal: AbortSignal): Promise<Acquired | undefined> => {
    const acquiring = contend(space, name, { ttl, ...given, timeoutMs: Number.POSITIVE_INFINITY, signal }, mode);
    try {
      return await unlessAborted(acquiring, signal);
    } catch (error) {
      // The lock may have been acquired just as the caller gave up.
      const cleanup = acquiring.then((late) => late && end(late.session));
      await within({ clock }, { timeoutMs: cleanupWaitMs }, (over) => unlessAborted(cleanup, over)).catch(() => {});
      throw error;
    }
  };
  return traceLock(text, () => within({ clock, explanation: notAcquired(text) }, limits, attempt));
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
      await (mode === 'wait' ? mutex.acquire({ signal }) : mutex.tryAcquire({ signal, timeoutMs }));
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

/** Revokes the lease, which releases the lock. Does not wait if the lease was already lost. */
async function end(session: Session): Promise<void> {
  const isLost = session.done.aborted;
  const closing = session.close({ timeoutMs: closeMaxMs }).catch(() => undefined);
  if (!isLost) await closing;
}

function isLeaseLost(error: unknown): boolean {
  return error instanceof LeaseLostError || (error instanceof KvError && error.code === 'leaseNotFound');
}

/**
 * Returns true if the error was caused by the signal. Node.js APIs reject with an AbortError whose
 * cause is the signal's reason; other libraries set no cause.
 */
function isAbortBy({ aborted, reason }: AbortSignal, error: unknown): boolean {
  const { name, cause } = (error ?? {}) as Partial<Error>;
  return aborted && name === 'AbortError' && (cause === undefined || cause === reason);
}
