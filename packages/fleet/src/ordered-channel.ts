/** Keeps a replica's writes in order when it takes a seat. See docs/internals/write-order.md. */
import type { Clock } from '@quorate/base';
import { type Attempt, type Channel, deadlineError, embeddedEndpoint, WriteOrder } from '@quorate/client/internal';
import { orderedWritePaths } from '@quorate/proto';
import { MovableChannel } from './movable-channel.ts';

/** After a move, holds new writes until those that it sent to the previous target have ended. */
export class OrderedChannel extends MovableChannel {
  readonly #clock: Clock;
  readonly #order: WriteOrder;

  constructor(clock: Clock) {
    super(clock);
    this.#clock = clock;
    this.#order = new WriteOrder(clock);
  }

  /** Undefined while writes must wait, because calls on this path would overtake them. */
  override get inProcess(): Channel['inProcess'] {
    return this.#order.isDraining(this.target) || this.#order.hasWaiters ? undefined : super.inProcess;
  }

  override unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    return orderedWritePaths.has(path) ? this.#write(path, request, attempt) : super.unary(path, request, attempt);
  }

  async #write(path: string, request: Buffer, given: Attempt): Promise<Buffer> {
    const { signal, metadata } = given;
    const deadlineMs = given.timeoutMs === undefined ? undefined : this.#clock.nowMs() + given.timeoutMs;
    const write = { deadlineMs, signal };
    let attempt = given;
    let sent = this.#order.admit(write, this.target);
    while (sent === undefined) {
      if (attempt === given) this.#order.join(write);
      await this.#order.turn(write, this.target);
      const timeoutMs = deadlineMs === undefined ? undefined : deadlineMs - this.#clock.nowMs();
      if (signal?.aborted === true || (timeoutMs !== undefined && timeoutMs <= 0)) {
        this.#order.leave(write);
        signal?.throwIfAborted();
        throw deadlineError({ endpoint: embeddedEndpoint, sent: false });
      }
      attempt = { timeoutMs, signal, metadata };
      sent = this.#order.admit(write, this.target);
    }
    try {
      return await super.unary(path, request, attempt);
    } finally {
      this.#order.ended(sent);
    }
  }
}
