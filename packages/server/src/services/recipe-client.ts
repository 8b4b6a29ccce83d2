/**
 * The in-process client on which the Lock and Election services run, as in etcd. Each operation has
 * the permissions of its caller.
 */
import { type LeaseId, noLease } from '@quorate/base';
import type { Space } from '@quorate/client';
import { type Caller, type Contender, KeyServices } from '@quorate/client/internal';
import { KvError } from '@quorate/proto';
import type { ServerCall } from '@quorate/rpc';

/**
 * TTL in seconds of the lease granted to a caller that passes none. As in etcd, it is not renewed.
 */
const sessionTtl = 60;

export class RecipeClient {
  readonly #space: Space;
  readonly #callerFor: (call: ServerCall) => Caller | undefined;
  readonly #running = new Set<AbortController>();
  /** The running operations that use the shared client. */
  readonly #shared = new Set<AbortController>();

  /** `callerFor` returns a client with the call's credentials, or undefined to use `caller`. */
  constructor(caller: Caller, callerFor: (call: ServerCall) => Caller | undefined = () => undefined) {
    this.#space = new KeyServices(caller);
    this.#callerFor = callerFor;
  }

  /**
   * Runs `body` as a contender with `lease`, which is renewed once. Pass noLease to grant a new
   * lease, or undefined if none is needed. The contender's `done` signal is aborted when `call` is
   * canceled or the member stops.
   */
  async run<T>(call: ServerCall, lease: LeaseId | undefined, body: (contender: Contender) => Promise<T>): Promise<T> {
    const end = new AbortController();
    this.#running.add(end);
    call.onCancel(() => end.abort(new KvError('requestCanceled')));
    try {
      const caller = this.#callerFor(call);
      const space = caller === undefined ? this.#space : new KeyServices(caller);
      if (caller === undefined) this.#shared.add(end);
      const session = lease === undefined ? noLease : await sessionLease(space, lease);
      // The caller is a separate process, and etcd's lock keys have empty values.
      return await body({ space, lease: session, done: end.signal, isAlive: true, waitsForAnyKey: true });
    } finally {
      this.#running.delete(end);
      this.#shared.delete(end);
    }
  }

  /** Cancels the operations that started while authentication was disabled. */
  cancelAnonymous(): void {
    for (const end of this.#shared) end.abort(new KvError('userEmpty'));
  }

  /** Cancels all waiting operations. */
  stop(): void {
    for (const end of this.#running) end.abort(new KvError('stopped'));
  }
}

async function sessionLease({ lease: leases }: Space, lease: LeaseId): Promise<LeaseId> {
  if (lease === noLease) return (await leases.grant(sessionTtl)).id;
  // A missing lease is reported when the key is written.
  leases.keepAliveOnce(lease, { retry: 'never' }).catch(() => {});
  return lease;
}
