/**
 * The client inside a member with which its Lock and Election services take locks and elect
 * leaders, as etcd's do. A recipe may do what its caller may.
 */
import { type LeaseId, noLease } from '@quorate/base';
import type { Space } from '@quorate/client';
import { type Caller, type Contender, KeyServices } from '@quorate/client/internal';
import { KvError } from '@quorate/proto';
import type { ServerCall } from '@quorate/rpc';

/** Seconds of the lease of a contender who brought none; it is not renewed here, as in etcd. */
const sessionTtl = 60;

export class RecipeClient {
  readonly #space: Space;
  readonly #callerFor: (call: ServerCall) => Caller | undefined;
  readonly #running = new Set<AbortController>();
  /** Those of them that run on the client for all callers. */
  readonly #shared = new Set<AbortController>();

  /** `callerFor` makes a client on behalf of the caller; undefined: `caller` will do. */
  constructor(caller: Caller, callerFor: (call: ServerCall) => Caller | undefined = () => undefined) {
    this.#space = new KeyServices(caller);
    this.#callerFor = callerFor;
  }

  /**
   * Runs `body` as a contender under `lease`, which is renewed once; noLease makes a new one,
   * undefined needs none. Its `done` is aborted when `call` ends or the member stops.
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
      // The caller is another program, and etcd's locks have no value.
      return await body({ space, lease: session, done: end.signal, isAlive: true, waitsForAnyKey: true });
    } finally {
      this.#running.delete(end);
      this.#shared.delete(end);
    }
  }

  /** Ends the contenders that began while authentication was disabled. */
  endNameless(): void {
    for (const end of this.#shared) end.abort(new KvError('userEmpty'));
  }

  /** Ends the waits of all contenders. */
  stop(): void {
    for (const end of this.#running) end.abort(new KvError('stopped'));
  }
}

async function sessionLease({ lease: leases }: Space, lease: LeaseId): Promise<LeaseId> {
  if (lease === noLease) return (await leases.grant(sessionTtl)).id;
  // Whether it is there shows when the key is put.
  leases.keepAliveOnce(lease, { retry: 'never' }).catch(() => {});
  return lease;
}
