/** `timeoutMs` and `signal` for operations that take several calls. */
import { type Clock, withSignal } from '@quorate/base';
import { acceptSignal, checkNames, type OptionTable } from './check-options.ts';
import { deadlineError } from './errors.ts';

/** How long something that takes several calls may take. */
export interface Limits {
  /** Milliseconds for everything. */
  readonly timeoutMs?: number | undefined;
  /** Aborting rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

export const limitNames: OptionTable<Limits> = { timeoutMs: 'number', signal: 'signal' };

/**
 * Default timeout of operations that retry their writes but must fail without a quorum. It is
 * longer than a client looks for a member, so that the error can say why none was found.
 */
const outageTimeoutMs = 15_000;

/** Returns `limits` with a default timeout, for operations that must not wait out an outage. */
export function withDefaultTimeout(limits: Limits): Limits {
  checkNames('a call', limits, limitNames);
  return { ...limits, timeoutMs: limits.timeoutMs ?? outageTimeoutMs };
}

interface Scope {
  readonly clock: Clock;
  readonly others?: readonly AbortSignal[];
  /** Added to the message of the timeout error. */
  readonly explanation?: string;
}

/**
 * Runs `body` with a signal that is aborted by the signal or the time-out of `limits`, or by one of
 * `others`.
 */
export async function within<T>(
  { clock, others = [], explanation }: Scope,
  limits: Limits,
  body: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  checkNames('a call', limits, limitNames);
  for (const other of others) acceptSignal('signal', other);
  const { timeoutMs, signal } = limits;
  const signals = signal === undefined ? others : [signal, ...others];
  const timeoutError = (): unknown => deadlineError({ endpoint: '', sent: true, explanation });
  return withSignal({ clock, signals, timeoutMs, timeoutError }, body);
}
