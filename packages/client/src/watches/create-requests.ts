/**
 * Sends the create requests of one watch stream, and matches each response to its request. Requests
 * are pipelined until a response may be out of order, and sent one at a time from then on.
 * docs/internals/watches.md states the invariants.
 */
import { type Clock, Fifo, type Timer } from '@quorate/base';
import type { WatchRequest, WatchResponse } from '@quorate/proto';
import type { BidiCall } from '../calls/caller.ts';
import { deadlineError } from '../common/errors.ts';
import type { ProgressRequests, WatchOrigin } from './progress-requests.ts';
import type { WatchState } from './watch-state.ts';

/** A create request that awaits its response. A withdrawn one has no watch. */
export interface PendingCreate {
  watch: WatchState | undefined;
  readonly requestCount: WatchOrigin['requestCount'];
}

/** How long to wait for a create response before moving the watches to another stream. */
const responseTimeoutMs = 5_000;

export class CreateRequests {
  readonly #call: BidiCall<WatchRequest, WatchResponse>;
  readonly #clock: Clock;
  readonly #progress: ProgressRequests;
  readonly #unsent = new Set<WatchState>();
  readonly #pending = new Fifo<PendingCreate>();
  readonly #pendingByWatch = new Map<WatchState, PendingCreate>();
  /** The id of the next accepted request. Servers number watches in the order of their requests. */
  #nextId = 0n;
  #isPipelined = true;
  /** Fires when a response is overdue. */
  #overdue: Timer | undefined;

  constructor(call: BidiCall<WatchRequest, WatchResponse>, clock: Clock, progress: ProgressRequests) {
    this.#call = call;
    this.#clock = clock;
    this.#progress = progress;
  }

  add(watch: WatchState): void {
    if (this.#isPipelined || this.#pending.length === 0) this.#send(watch);
    else this.#unsent.add(watch);
  }

  /** Ensures that no response is matched to the watch. */
  withdraw(watch: WatchState): void {
    const pending = this.#pendingByWatch.get(watch);
    if (pending !== undefined) pending.watch = undefined;
    this.#pendingByWatch.delete(watch);
    this.#unsent.delete(watch);
  }

  /** Returns the request of a create response. If that has no watch, the caller must cancel the response's id. */
  match(response: WatchResponse): PendingCreate | undefined {
    if (this.#pending.length > 1 && !this.#isInOrder(response)) this.#stopPipelining();
    if (!response.canceled) this.#nextId = response.watchId + 1n;
    const pending = this.#pending.shift();
    if (pending?.watch !== undefined) this.#pendingByWatch.delete(pending.watch);
    this.close();
    if (this.#pending.length > 0) this.#expectResponse();
    else this.#sendNext();
    return pending;
  }

  close(): void {
    this.#overdue?.cancel();
    this.#overdue = undefined;
  }

  #send(watch: WatchState): void {
    const pending = { watch, requestCount: this.#progress.createSent() };
    this.#pending.push(pending);
    this.#pendingByWatch.set(watch, pending);
    this.#call.send({ createRequest: watch.createRequest() });
    if (watch.awaitsProgress) this.#progress.request();
    this.#expectResponse();
  }

  #sendNext(): void {
    const [watch] = this.#unsent;
    if (watch !== undefined && this.#unsent.delete(watch)) this.#send(watch);
  }

  #expectResponse(): void {
    const call = this.#call;
    this.#overdue ??= this.#clock.after(responseTimeoutMs, () =>
      call.cancel(deadlineError({ endpoint: call.endpoint, sent: true })),
    );
  }

  /** A rejection has no watch id. Members send it in order, and a proxy's own has no cluster id. */
  #isInOrder({ canceled, header, watchId }: WatchResponse): boolean {
    return canceled ? (header?.clusterId ?? 0n) !== 0n : watchId === this.#nextId;
  }

  /** Withdraws the requests in flight, and sends them again once all of them have their responses. */
  #stopPipelining(): void {
    this.#isPipelined = false;
    for (const watch of [...this.#pendingByWatch.keys()]) {
      this.withdraw(watch);
      this.#unsent.add(watch);
    }
  }
}
