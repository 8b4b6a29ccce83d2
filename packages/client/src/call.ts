/**
 * The options of one call (`timeoutMs`, `signal`, `retry`, `endpoint`, `requireLeader`), and the
 * narrow view of the client that the services are built on.
 */
import type { Clock } from '@quorate/base';
import type { KvError, MethodInfo } from '@quorate/proto';
import type { RetryMode } from './call-retry.ts';
import type { OptionTable } from './check-options.ts';
import type { Turns } from './conflict-turns.ts';
import type { SharedLeases } from './ttl-leases.ts';

/** Limits of one call. */
export interface CallOptions {
  /**
   * Milliseconds for everything: finding a member, attempts, pauses. `Infinity` waits as long as it
   * takes.
   */
  readonly timeoutMs?: number | undefined;
  /** Aborting rejects with the signal's reason; a write under way may still happen. */
  readonly signal?: AbortSignal | undefined;
  /** Default `safe`: reads are repeated, writes only if provably not sent. */
  readonly retry?: RetryMode;
  /** Asks this endpoint and no other; it need not be one of the client's. */
  readonly endpoint?: string;
  /** Fails at once with noLeader when the member sees no leader (metadata `hasleader`). */
  readonly requireLeader?: boolean;
}

export const callNames: OptionTable<CallOptions> = {
  timeoutMs: 'number',
  signal: 'signal',
  retry: ['safe', 'always', 'never'],
  endpoint: true,
  requireLeader: true,
};

/**
 * The options of a call. Where it has none, those among the options of the operation, before which
 * only the compiler warns: `kv.get('k', { timeoutMs: 500 })`.
 */
export function callAmong(options: object | undefined, call: CallOptions | undefined): CallOptions | undefined {
  // A program in JavaScript may pass null for none.
  if (call || !options) return call ?? undefined;
  const names = Object.keys(options).filter((name) => name in callNames);
  if (names.length === 0) return undefined;
  return Object.fromEntries(names.map((name) => [name, (options as Record<string, unknown>)[name]]));
}

/** A call with a stream in both directions, to one member. */
export interface BidiCall<Request, Response> {
  /** The member it goes to. */
  readonly endpoint: string;
  /**
   * Answers in order. Rejects with KvError, RpcError or the signal's reason; leaving the loop
   * cancels the call.
   */
  readonly responses: AsyncGenerator<Response, void, undefined>;
  /** Queues a request; ignored once the call is over. */
  send(request: Partial<Request>): void;
  /**
   * Ends the call; `responses` ends without an error. With a reason, the endpoint is left alone for
   * a while because of it.
   */
  cancel(blame?: unknown): void;
  /**
   * For a member that refuses the caller's token in an answer. True when the next call has another
   * one; `responses` then fails as if the connection was lost.
   */
  refused?(refusal: KvError): boolean;
}

/** Makes calls: the client, or a stand-in in tests. */
export interface Caller {
  /** Clock of its timers. */
  readonly clock: Clock;
  /** Those that calls are spread over. */
  readonly endpoints: readonly string[];
  /** Shared by all transactions that go through it. Default: its own for each {@link Kv}. */
  readonly turns?: Turns;
  /** Of keys with a time to live. Default: its own for each {@link Lease}. */
  readonly sharedLeases?: SharedLeases;
  /** True if responses are known to have no size limit below that of gRPC. Default false. */
  readonly acceptsLargeResponses?: boolean;
  /**
   * Makes a call with one request and one answer: of a method with streams, the first one. Rejects
   * with KvError, RpcError or the signal's reason; see {@link CallOptions.retry} for repeats.
   */
  unary<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response>;
  /**
   * Makes a call that answers with a stream. Leaving the loop early cancels it. It is repeated like
   * a unary call until the first message has come, and never after.
   */
  serverStream<Request, Response>(
    method: MethodInfo<Request, Response, false, true>,
    request: Partial<Request>,
    options?: CallOptions,
  ): AsyncGenerator<Response, void, undefined>;
  /**
   * Begins a stream on a member that can be reached, and never repeats it: only who uses it knows
   * where to go on. Without `timeoutMs` it has no deadline, and looks for a member for minutes
   * before it rejects.
   */
  bidiStream<Request, Response>(
    method: MethodInfo<Request, Response, true, true>,
    options?: CallOptions,
  ): Promise<BidiCall<Request, Response>>;
}
