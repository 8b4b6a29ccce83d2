/** The open calls of one connection, and what they share. Closing the group ends all of them. */
import { type Clock, debugAssert, type Logger, type Timer } from '@quorate/base';
import { Account, type ByteBudget } from '../budget/byte-budget.ts';
import type { Pool } from '../budget/pool.ts';

/**
 * The memory of a request that is still arriving. While it waits for memory, it is `announced` if the client has sent
 * only its length, and otherwise `blocked`. Once admitted, it is `uploading`, or `parked` if it has stalled.
 */
export type RequestState = 'announced' | 'blocked' | 'uploading' | 'parked' | 'none';

/** The part of a call that its group uses. */
export interface GroupedCall {
  /** Links in the group's list of open calls. */
  previous: GroupedCall | undefined;
  next: GroupedCall | undefined;
  readonly isUploading: boolean;
  readonly requestState: RequestState;
  readonly unsentBytes: number;
  tryPark(): boolean;
  abort(error: unknown): void;
  clientProgress(): number;
  evict(othersWait: boolean): void;
  expire(): void;
  close(): void;
}

export interface CallGroupOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Limits the memory of the calls. Default: no limit. */
  readonly budget?: ByteBudget | undefined;
  /** Whether the callers are embedded handles, whose calls are never rejected for overload. */
  readonly isEmbedded?: boolean | undefined;
}

export class CallGroup {
  readonly logger: Logger;
  /** Undefined without a memory limit. */
  account: Account | undefined = undefined;
  readonly #clock: Clock;
  readonly #isEmbedded: boolean;
  /**
   * The newest call of an intrusive linked list. A Set would live in the old generation and point to
   * young objects, which adds GC work for every call.
   */
  #last: GroupedCall | undefined;
  /** The progress of each call's client at the previous check for stalls. */
  #progress: WeakMap<GroupedCall, number> | undefined;

  constructor({ clock, logger, budget, isEmbedded = false }: CallGroupOptions) {
    this.logger = logger;
    this.#clock = clock;
    this.#isEmbedded = isEmbedded;
    if (budget !== undefined) this.chargeTo(budget);
  }

  /** Limits the memory of the calls that open from now on. */
  chargeTo(budget: ByteBudget): void {
    this.account = new Account(budget, this.#isEmbedded, (pool, othersWait) => this.evictStalled(pool, othersWait));
  }

  /** Returns the calls from the oldest to the newest. */
  all(): GroupedCall[] {
    const calls: GroupedCall[] = [];
    for (let call = this.#last; call !== undefined; call = call.previous) calls.push(call);
    return calls.reverse();
  }

  /** Ends all calls, because their connection is gone. */
  close(): void {
    for (const call of this.all()) call.close();
  }

  /** Starts the timer that expires `call`. Only the call itself uses this. */
  startDeadline(call: GroupedCall, timeoutMs: number): Timer {
    return this.#clock.after(timeoutMs, call.expire.bind(call));
  }

  /** Called when a request that is still arriving is admitted or starts to wait for memory. HTTP/2 then watches it for stalls. */
  uploadBegins(): void {}

  /** Adds a call to the list. Only the call's constructor uses this. */
  add(call: GroupedCall): void {
    call.previous = this.#last;
    if (this.#last !== undefined) this.#last.next = call;
    this.#last = call;
  }

  /** Removes a call from the list. Only the call's `close` uses this. */
  delete(call: GroupedCall): void {
    const { previous, next } = call;
    debugAssert(next !== undefined || this.#last === call, 'call is not in its group');
    if (previous !== undefined) previous.next = next;
    if (next !== undefined) next.previous = previous;
    else this.#last = previous;
    call.previous = undefined;
    call.next = undefined;
  }

  /** Evicts the calls that hold memory of `pool` for a client that has stalled since the last check. */
  protected evictStalled(pool: Pool, othersWait: boolean): void {
    const { account } = this;
    this.#progress ??= new WeakMap();
    for (const call of this.all()) {
      const unsentBytes = call.unsentBytes;
      const holdsResponse = unsentBytes > 0 && account!.responsesOf(unsentBytes).pool === pool;
      if (!holdsResponse && !(call.isUploading && account!.requests.pool === pool)) continue;
      const progress = call.clientProgress();
      if (this.#progress.get(call) === progress) call.evict(othersWait);
      else this.#progress.set(call, progress);
    }
  }
}
