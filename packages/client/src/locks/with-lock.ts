/** Runs a function while holding a lock (`withLock`), and aborts it when the lock is lost. */
import { unlessAborted } from '@quorate/base';
import type { Compare } from '@quorate/proto';
import { warnOfMilliseconds } from '../calls/ttl-leases.ts';
import { type Bytes, copyBytes, toBuffer } from '../common/bytes.ts';
import { checkArgumentCount, type OptionTable, parseOptions } from '../common/check-options.ts';
import { deadlineError } from '../common/errors.ts';
import { type Limits, limitNames, withDefaultTimeout, within } from '../common/time-limits.ts';
import { traceLock } from '../common/tracing.ts';
import type { Space } from '../space/space.ts';
import { ownerCondition } from './lock-queue.ts';
import { Locks, type Ticket } from './lock-ticket.ts';
import { notAcquired } from './mutex.ts';

/**
 * Options of {@link withLock}. The timeout and signal apply to acquiring the lock, not to the
 * callback.
 */
export interface LockOptions extends Limits {
  /** TTL in seconds: how long the lock outlives a crash of this process. Default: 10. */
  readonly ttl?: number;
}

/**
 * How long a caller that has given up waits for the cleanup, which then continues in the
 * background.
 */
export const cleanupWaitMs = 250;

const lockNames: OptionTable<LockOptions> = { ...limitNames, ttl: 'number' };

/** The lock that is passed to the callback of {@link withLock}. */
export interface AcquiredLock {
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
   * Returns a condition that holds while the lock is held, for `include({ compare: [lock.isOwner()] })`
   * in `atomically`, or for `kv.txn`.
   */
  isOwner(): Compare;
}

/** Another name for {@link AcquiredLock}. */
export type HeldLock = AcquiredLock;

/** The result of {@link tryWithLock}, with the callback's return value if the lock was acquired. */
export type TryLockResult<Result> =
  | { readonly isAcquired: true; readonly value: Result }
  | { readonly isAcquired: false; readonly value?: undefined };

/**
 * Acquires the lock `name`, runs `body`, and releases the lock. By default it waits indefinitely,
 * even through outages. It returns or throws what `body` does, but rejects with the abort reason if
 * the lock was lost before `body` finished successfully. With `timeoutMs: 0`, it
 * acquires a free lock and rejects for a held one.
 *
 * The calls of one client or namespace share a lease per `ttl`:
 *
 * - An idle lease is not renewed and does not keep the process alive.
 * - A failed release is retried every second in the background, until the lease expires or the
 *   client is closed.
 * - Renewing a lease needs write permission on all of its keys. If a user loses the permission for
 *   one lock, its other locks on that lease expire too. For a separate lease, use a `Mutex`.
 * - Synchronous work also blocks a standalone embedded member, which then cannot expire the lease.
 *   If `body` returns right after that work, without awaiting anything, the call resolves.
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
  body: (lock: AcquiredLock) => Result | Promise<Result>,
  options: LockOptions = {},
  ...extra: never[]
): Promise<Result> {
  const parsed = parseArguments('withLock', body, options, extra);
  const ownName = copyBytes(name);
  const acquired = await acquire(space, ownName, parsed, parsed.timeoutMs === 0 ? 'try' : 'wait');
  if (acquired !== undefined) return await run(acquired, body);
  throw deadlineError({ endpoint: '', sent: true, explanation: notAcquired(toBuffer(ownName).toString()) });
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
  body: (lock: AcquiredLock) => Result | Promise<Result>,
  options: LockOptions = {},
  ...extra: never[]
): Promise<TryLockResult<Result>> {
  const parsed = parseArguments('tryWithLock', body, options, extra);
  const acquired = await acquire(space, name, parsed, 'try');
  return acquired === undefined ? { isAcquired: false } : { isAcquired: true, value: await run(acquired, body) };
}

function parseArguments(what: string, body: unknown, options: LockOptions, extra: readonly unknown[]): LockOptions {
  if (typeof body !== 'function') throw new TypeError(`${what} takes a function after the name of the lock`);
  const parsed = parseOptions(what, options, lockNames);
  checkArgumentCount(`${what}(name, body, options)`, extra);
  return parsed;
}

/** Acquires the lock within the limits of `options`. Returns undefined when a try finds it held. */
function acquire(space: Space, name: Bytes, options: LockOptions, mode: 'wait' | 'try'): Promise<Ticket | undefined> {
  const { clock } = space;
  const locks = Locks.of(space);
  const { ttl = 10, timeoutMs, signal } = options;
  const text = typeof name === 'string' ? name : toBuffer(name).toString();
  warnOfMilliseconds('a lock', ttl);
  if (mode === 'wait' && timeoutMs === undefined && signal === undefined)
    return traceLock(text, () => locks.acquire(name, { ttl, mode }));
  const limits =
    mode === 'wait' ? { timeoutMs, signal } : withDefaultTimeout({ timeoutMs: timeoutMs || undefined, signal });
  const attempt = async (limit: AbortSignal): Promise<Ticket | undefined> => {
    const acquiring = locks.acquire(name, { ttl, mode, signal: limit });
    try {
      return await unlessAborted(acquiring, limit);
    } catch (error) {
      // The lock may have been acquired just as the caller gave up.
      const cleanup = acquiring.then((late) => late?.release());
      await within({ clock }, { timeoutMs: cleanupWaitMs }, (over) => unlessAborted(cleanup, over)).catch(() => {});
      throw error;
    }
  };
  return traceLock(text, () => within({ clock, explanation: notAcquired(text) }, limits, attempt));
}

async function run<Result>(ticket: Ticket, body: (lock: AcquiredLock) => Result | Promise<Result>): Promise<Result> {
  try {
    const result = await body(new CallbackLock(ticket));
    ticket.throwIfAborted();
    if (!ticket.hasLiveLease) await ticket.confirmHeld();
    return result;
  } catch (error) {
    throw isAbortBy(ticket.signal, error) ? ticket.signal.reason : error;
  } finally {
    await ticket.release();
  }
}

/** Unlike a private field, a property is also found through a proxy or a derived object. */
const signalOf = Symbol('signalOf');

/**
 * The lock that a callback receives. Its members are own properties, so that it can be spread. An
 * object literal would create a getter per lock, which V8 retains until a full collection.
 */
class CallbackLock implements AcquiredLock {
  static readonly #signal: PropertyDescriptor = {
    enumerable: true,
    configurable: true,
    get(this: CallbackLock): AbortSignal {
      return this[signalOf]();
    },
  };

  declare readonly [signalOf]: () => AbortSignal;
  declare readonly signal: AbortSignal;
  readonly token: number;
  readonly isOwner: () => Compare;

  constructor(ticket: Ticket) {
    const position = ticket.position!;
    const value = (): AbortSignal => {
      ticket.checkLease();
      return ticket.signal;
    };
    Object.defineProperty(this, signalOf, { value, configurable: true });
    Object.defineProperty(this, 'signal', CallbackLock.#signal);
    this.token = position.revision;
    // V8 would allocate a closure in the old generation, because it is assigned to a property.
    this.isOwner = ownerCondition.bind(undefined, ticket.space, position);
  }
}

/**
 * Returns true if the error was caused by the signal. Node.js APIs reject with an AbortError whose
 * cause is the signal's reason; other libraries set no cause.
 */
function isAbortBy({ aborted, reason }: AbortSignal, error: unknown): boolean {
  const { name, cause } = (error ?? {}) as Partial<Error>;
  return aborted && name === 'AbortError' && (cause === undefined || cause === reason);
}
