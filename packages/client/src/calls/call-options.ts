/** Options that apply to a single call, such as its timeout and retry policy. */

import { checkNames, type OptionTable } from '../common/check-options.ts';
import type { RetryMode } from './call-retry.ts';

/** Options that apply to a single call. */
export interface CallOptions {
  /**
   * Total timeout in milliseconds, including connecting, retries and backoff. `Infinity` disables
   * it.
   */
  readonly timeoutMs?: number | undefined;
  /** Aborts the call with the signal's reason. A write in flight may still be applied. */
  readonly signal?: AbortSignal | undefined;
  /** Retry policy. Default: `safe`, which never lets a write take effect twice. */
  readonly retry?: RetryMode;
  /** Sends the call only to this endpoint, which need not be in the client's list. */
  readonly endpoint?: string;
  /** Fails immediately with `noLeader` if the member has no leader (the `hasleader` metadata). */
  readonly requireLeader?: boolean;
}

export const callNames: OptionTable<CallOptions> = {
  timeoutMs: 'number',
  signal: 'signal',
  retry: ['safe', 'always', 'never'],
  endpoint: true,
  requireLeader: true,
};

/** Like `checkNames`, for an operation whose options may include those of its call. */
export function checkOperation(
  what: string,
  options: object,
  known: Readonly<Record<string, unknown>>,
  elsewhere?: Readonly<Record<string, unknown>>,
): void {
  checkNames(what, options, known, elsewhere, callNames);
}

/**
 * Returns `call`, merged with the call options found in the operation's options. Only the type
 * checker rejects `kv.get('k', { timeoutMs: 500 })`.
 */
export function resolveCallOptions(
  options: object | undefined,
  call: CallOptions | undefined,
): CallOptions | undefined {
  // JavaScript callers may pass null.
  if (!options) return call ?? undefined;
  const names = Object.keys(options).filter((name) => name in callNames);
  if (names.length === 0) return call ?? undefined;
  return { ...Object.fromEntries(names.map((name) => [name, (options as Record<string, unknown>)[name]])), ...call };
}
