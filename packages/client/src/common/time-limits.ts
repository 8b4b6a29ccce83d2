/** Delays, timeouts and cancellation for operations that make several calls. */
import { inspect } from 'node:util';
import { type Clock, withSignal } from '@quorate/base';
import { acceptSignal, type OptionTable, parseOptions } from './check-options.ts';
import { deadlineError } from './errors.ts';

/** Timeout and cancellation of an operation that may make several calls. */
export interface Limits {
  /** Total timeout in milliseconds. */
  readonly timeoutMs?: number | undefined;
  /** Aborts the operation with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export const limitNames: OptionTable<Limits> = { timeoutMs: 'number', signal: 'signal' };

/**
 * Default timeout of operations that retry their writes but must fail without a quorum. It exceeds
 * the time that a client spends trying to connect, so that the error can include the cause.
 */
const outageTimeoutMs = 15_000;

/** Returns `limits` with a default timeout, for operations that must not wait out an outage. */
export function withDefaultTimeout(limits: Limits): Limits {
  return { timeoutMs: outageTimeoutMs, ...parseOptions('a call', limits, limitNames) };
}

/** Accepts a negative delay, which is how callers express a due time that has passed. */
export function checkDelay(delayMs: number): void {
  if (Number.isFinite(delayMs)) return;
  throw new RangeError(`delayMs must be a number of milliseconds, not ${inspect(delayMs)}`);
}

interface Scope {
  readonly clock: Clock;
  readonly others?: readonly AbortSignal[];
  /** Added to the message of the timeout error. */
  readonly explanation?: string;
}

/**
 * Runs `body` with a signal that is aborted by the timeout or signal in `limits`, or by any of
 * `others`.
 */
export async function within<T>(
  { clock, others = [], explanation }: Scope,
  limits: Limits,
  body: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { timeoutMs, signal } = parseOptions('a call', limits, limitNames);
  for (const other of others) acceptSignal('signal', other);
  const signals = signal === undefined ? others : [signal, ...others];
  const timeoutError = (): unknown => deadlineError({ endpoint: '', sent: true, explanation });
  return withSignal({ clock, signals, timeoutMs, timeoutError }, body);
}
