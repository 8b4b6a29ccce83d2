/**
 * The memory that a member with a memory limit sets aside for calls. No call waits for a pool that
 * the calls it depends on need: see docs/internals/calls.md.
 */
import type { Clock } from '@quorate/base';
import { type EvictStalled, LargeItemPool, Pool, Share } from './pool.ts';

/** Sizes in bytes. They can change while calls hold memory. */
export interface BudgetSizes {
  /** The memory that each connection may use even if the pools are full, so that light clients never wait. It must not change. */
  readonly lightBytes: number;
  /** The capacity for requests that are being served. Further requests wait. */
  readonly requestBytes: number;
  /** The limit for requests that are being served or waiting. Further calls are rejected. */
  readonly requestLimitBytes: number;
  /**
   * The capacity for responses that are being built or sent. A response above an eighth of this size
   * counts as large, and uses a second pool with the same capacity.
   */
  readonly responseBytes: number;
  /** The limit for all large responses, including those that clients download slowly. A single response may exceed it. */
  readonly largeResponseBytes: number;
  /** The size of the largest response. Encoding a response takes twice its size in memory. */
  readonly responseBytesMax: number;
  /** The size of the largest range response on a transport that sends its pieces without concatenating them. */
  readonly listBytesMax: number;
}

export class ByteBudget {
  readonly requests: Pool;
  /** The requests of calls that wait for a client: for a lock, or for the rest of a stalled upload. */
  readonly parked: Pool;
  readonly responses: Pool;
  /** Kept apart, so that a slow download delays no ordinary response. */
  readonly largeResponses: LargeItemPool;
  #sizes: BudgetSizes;

  constructor(clock: Clock, sizes: BudgetSizes) {
    this.requests = new Pool(clock);
    this.parked = new Pool(clock);
    this.responses = new Pool(clock);
    this.largeResponses = new LargeItemPool(clock);
    this.#sizes = sizes;
    this.resize(sizes);
  }

  get sizes(): BudgetSizes {
    return this.#sizes;
  }

  /** The memory of all admitted and waiting work. It is 0 when no call is open. */
  get totalBytes(): number {
    return this.requests.totalBytes + this.parked.totalBytes + this.totalResponseBytes;
  }

  get totalResponseBytes(): number {
    return this.responses.totalBytes + this.largeResponses.totalBytes;
  }

  /** What responses that cannot wait may still take. Negative beyond their hard limit. */
  get responseHeadroomBytes(): number {
    const { responseBytes, listBytesMax } = this.#sizes;
    return responseBytes / 2 + 1.5 * listBytesMax - this.totalResponseBytes;
  }

  /** The size of the largest response that can be built right now, by work that cannot wait. */
  get immediateResponseBytes(): number {
    const { responseBytesMax, lightBytes } = this.#sizes;
    // Such a response exists twice while it is encoded.
    return Math.min(responseBytesMax, Math.max(this.responseHeadroomBytes / 2, lightBytes));
  }

  resize(sizes: BudgetSizes): void {
    const { lightBytes } = sizes;
    this.#sizes = sizes;
    this.requests.resize({ capacityBytes: sizes.requestBytes, lightBytes });
    this.parked.resize({ capacityBytes: sizes.requestLimitBytes, lightBytes });
    this.responses.resize({ capacityBytes: sizes.responseBytes, lightBytes });
    this.largeResponses.limitBytes = sizes.largeResponseBytes;
    this.largeResponses.resize({ capacityBytes: sizes.responseBytes, lightBytes: 0 });
  }

  /** Returns an upper bound on the memory that calls have held since the previous call. */
  takePeakBytes(): number {
    const pools = [this.requests, this.parked, this.responses, this.largeResponses];
    return pools.reduce((bytes, pool) => bytes + pool.takePeakBytes(), 0);
  }
}

/** One connection's shares of the budget. */
export class Account {
  readonly budget: ByteBudget;
  /** Whether its callers are embedded handles, whose calls are never rejected for overload. */
  readonly isEmbedded: boolean;
  readonly requests: Share;
  readonly parked: Share;
  readonly responses: Share;
  readonly largeResponses: Share;

  constructor(budget: ByteBudget, isEmbedded: boolean, evictStalled: EvictStalled) {
    this.budget = budget;
    this.isEmbedded = isEmbedded;
    this.requests = new Share(budget.requests, evictStalled);
    this.parked = new Share(budget.parked, evictStalled);
    this.responses = new Share(budget.responses, evictStalled);
    this.largeResponses = new Share(budget.largeResponses, evictStalled);
  }

  /** Returns the share that holds a response of `bytes`. */
  responsesOf(bytes: number): Share {
    const { responseBytes, lightBytes } = this.budget.sizes;
    return bytes > responseBytes / 8 && bytes > lightBytes ? this.largeResponses : this.responses;
  }

  /** Returns whether a call that adds `bytes` to `share` of the requests must be rejected. */
  isOverloaded(share: Share, bytes: number): boolean {
    if (this.isEmbedded) return false;
    const { budget, responses, largeResponses } = this;
    const headroomBytes = budget.sizes.requestLimitBytes - share.pool.totalBytes;
    return (
      this.#isTooHeavy(share.totalBytes + bytes, headroomBytes) ||
      this.#isTooHeavy(responses.totalBytes + largeResponses.totalBytes, budget.responseHeadroomBytes)
    );
  }

  /** The heaviest connections are rejected first, and light ones never. */
  #isTooHeavy(ownBytes: number, headroomBytes: number): boolean {
    return ownBytes > this.budget.sizes.lightBytes && ownBytes > 2 * headroomBytes;
  }
}
