/**
 * The holder's side of read leases. While the lease is valid, this member's log contains every
 * committed entry. Reads drive the renewals, so an idle member holds no lease and delays no write.
 */
import { type Clock, type MemberId, type Meter, type Random, randomId } from '@quorate/base';
import { Message, MessageType } from '@quorate/proto';
import type { RawNode } from '@quorate/raft';
import {
  decodeLeaseContext,
  encodeLeaseContext,
  isLeaseValid,
  type LeaseContext,
  type LeaseStart,
} from './read-lease.ts';
import type { ReadLeaseState } from './replicated-state-machine.ts';

export interface ReadLeaseHolderOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly meter: Meter;
  readonly random: Random;
  readonly rawNode: Pick<RawNode, 'term' | 'leader' | 'hasLeader'>;
  readonly state: Pick<ReadLeaseState, 'hasLocalReads'>;
  readonly send: (message: Message) => void;
}

/** Minimum interval between lease requests. A lease survives two lost ones. */
const requestIntervalMs = 100;

export class ReadLeaseHolder {
  readonly #options: ReadLeaseHolderOptions;
  readonly #processId: bigint;
  #lease: (LeaseContext & { readonly term: number }) | undefined;
  #requestedMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;

  constructor(options: ReadLeaseHolderOptions) {
    const { clock, meter, random } = options;
    this.#options = options;
    this.#processId = randomId(random);
    const held = { name: 'quorate_read_lease_held', help: 'Whether this member holds a read lease: 0 or 1.' };
    meter.observedGauge(held, () => Number(this.#holdsLease(clock.nowMs())));
  }

  /** The last lease of the current term, even if it has expired. */
  get latest(): LeaseStart | undefined {
    const { memberId, rawNode, state } = this.#options;
    const lease = this.#lease;
    return lease?.term === rawNode.term && state.hasLocalReads(memberId) ? lease : undefined;
  }

  /** Requests a lease if a renewal is due, and returns whether the current one is valid. */
  renew(nowMs: number): boolean {
    const { memberId, state } = this.#options;
    // Only the attribute makes future leaders wait for this member.
    if (this.#isStopped || !state.hasLocalReads(memberId)) return false;
    if (nowMs - this.#requestedMs >= requestIntervalMs) this.#send(MessageType.MSG_READ_LEASE, nowMs);
    return this.#holdsLease(nowMs);
  }

  /** Handles a grant from the leader. */
  granted({ term, context }: Message): void {
    const request = decodeLeaseContext(context);
    if (request?.processId !== this.#processId || this.#isStopped) return;
    if (this.#lease === undefined || request.sentMs > this.#lease.sentMs) this.#lease = { ...request, term };
  }

  /** Gives up the lease, and tells the leader not to wait for this member. */
  release(): void {
    this.stop();
    this.#send(MessageType.MSG_READ_LEASE_RELEASE, this.#options.clock.nowMs());
  }

  stop(): void {
    this.#isStopped = true;
    this.#lease = undefined;
  }

  #send(type: Message['type'], nowMs: number): void {
    const { memberId, clock, rawNode, send } = this.#options;
    if (!rawNode.hasLeader) return;
    this.#requestedMs = nowMs;
    const context = encodeLeaseContext({ processId: this.#processId, sentMs: nowMs, sentWallMs: clock.wallMs() });
    send(Message.create({ type, from: memberId, to: rawNode.leader, term: rawNode.term, context }));
  }

  #holdsLease(nowMs: number): boolean {
    const lease = this.latest;
    return lease !== undefined && isLeaseValid(lease, nowMs, this.#options.clock);
  }
}
