/** Options that apply to a single call, such as its timeout and retry policy. */

import { noOptions, type OptionTable, parseOptions } from '../common/check-options.ts';
import type { RetryMode } from './call-retry.ts';

/**
 * Options that apply to a single call. An embedded member's `compact()` and `close()` take none.
 *
 * `tryWithLock`, `tryLock`, `unlock`, `resign`, `keepAliveOnce` and `session.close` have a default timeout
 * of 15 seconds. Watches, keep-alives and lock acquisition wait indefinitely.
 */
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
  endpoint: 'string',
  requireLeader: 'flag',
};

const callOptionNames = Object.keys(callNames) as (keyof CallOptions)[];

/** Parses the options of a call. Methods that make several calls do so before the first one. */
export function parseCallOptions(call: CallOptions = noOptions): CallOptions {
  return parseOptions('a call', call, callNames);
}

/** Like `parseOptions`, for an operation whose options may include those of its call. */
export function parseOperation<Options extends object>(
  what: string,
  options: Options,
  known: NoInfer<OptionTable<Options>>,
): Options {
  return parseOptions(what, options, { ...known, ...callNames });
}

/**
 * Returns `call`, merged with the call options found in the operation's parsed options. Only the
 * type checker rejects `kv.get('k', { timeoutMs: 500 })`.
 */
export function resolveCallOptions(options: object, call: CallOptions | undefined): CallOptions | undefined {
  // A subclass that overrides `Client.unary` need not expect null.
  if (options === noOptions) return call ?? undefined;
  const names = callOptionNames.filter((name) => name in options);
  if (names.length === 0) return call ?? undefined;
  const found = names.map((name) => [name, (options as CallOptions)[name]]);
  return { ...Object.fromEntries(found), ...parseCallOptions(call) };
}
