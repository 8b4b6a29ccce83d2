/**
 * Writes the messages of one handle in batches, one batch at a time and each at most once. See
 * docs/internals/pubsub.md.
 */
import { debugAssert, Fifo, sleep } from '@quorate/base';
import {
  type CallOptions,
  compare,
  KvError,
  type Limits,
  op,
  type Transaction,
  type ValueSpace,
} from '@quorate/client';
import { deadlineError, isLeaseNotFound, isTooLarge, isTransient } from '@quorate/client/internal';
import { channelPrefix, encodeFrames, type Frame, type Payload, publisherPrefix } from './format.ts';

interface PendingMessage {
  readonly channel: string;
  readonly payload: Payload;
  readonly sizeBytes: number;
  /** A queued message that is settled, by its timeout or its signal, is never sent. */
  isSettled: boolean;
  isSent: boolean;
  resolve(): void;
  reject(error: unknown): void;
}

/** A lease that is never renewed. It holds the sequence key and the channel keys written with it. */
interface WriteLease {
  readonly id: bigint;
  readonly replaceAtMs: number;
  /** Sequence number of the latest batch. */
  sequence: number;
  putCount: number;
}

const timeoutDefaultMs = 15_000;
/** The first attempt gives up early, because a failover can drop a proposal without an error. */
const firstAttemptMs = 3_000;
const retryPauseMs = 100;
const leaseTtl = 60;
/** Leaves the last batch of a lease half of the TTL for its retries. */
const leaseUseMs = (leaseTtl * 1_000) / 2;
/** Limits the number of keys that one expiry deletes. */
const leasePutsMax = 1_000;
const batchBytesMax = 512 * 1024;
const batchChannelsMax = 100;
const queueBytesMax = 32 * 1024 * 1024;
/** Estimated memory overhead per message. */
const overheadBytes = 256;

export class Publisher {
  readonly #db: ValueSpace;
  readonly #queue = new Fifo<PendingMessage>();
  #queuedBytes = 0;
  #isDraining = false;
  #lease: WriteLease | undefined;
  /** The error that is being retried, which becomes the cause of timeouts. */
  #outage: unknown;

  constructor(db: ValueSpace) {
    this.#db = db;
  }

  /** Queues a message. Throws `tooManyRequests` if the queue is full. */
  publish(channel: string, payload: Payload, { timeoutMs = timeoutDefaultMs, signal }: Limits): Promise<void> {
    if (this.#queuedBytes >= queueBytesMax) throw new KvError('tooManyRequests');
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        message.isSettled = true;
        timer?.cancel();
        signal?.removeEventListener('abort', abort);
      };
      const message: PendingMessage = {
        channel,
        payload,
        sizeBytes: overheadBytes + channel.length + Buffer.byteLength(payload),
        isSettled: false,
        isSent: false,
        resolve: () => {
          settle();
          resolve();
        },
        reject: (error) => {
          settle();
          reject(error);
        },
      };
      const abort = (): void => message.reject(signal!.reason);
      const expire = (): void =>
        message.reject(deadlineError({ endpoint: '', sent: message.isSent, cause: this.#outage }));
      const timer = timeoutMs === Number.POSITIVE_INFINITY ? undefined : this.#db.clock.after(timeoutMs, expire);
      signal?.addEventListener('abort', abort);
      this.#queue.push(message);
      this.#queuedBytes += message.sizeBytes;
      if (!this.#isDraining) void this.#drain();
    });
  }

  async #drain(): Promise<void> {
    debugAssert(!this.#isDraining, 'two batches of messages are in flight');
    this.#isDraining = true;
    while (this.#queue.length > 0) {
      // Lets the other callers in this event loop iteration join the batch.
      await new Promise<void>((resolve) => this.#db.clock.soon(resolve));
      await this.#send(this.#takeBatch());
    }
    debugAssert(this.#queuedBytes === 0, 'empty queue of messages holds bytes');
    this.#isDraining = false;
  }

  #takeBatch(): PendingMessage[] {
    const batch: PendingMessage[] = [];
    const channels = new Set<string>();
    for (let sizeBytes = 0; this.#queue.length > 0 && sizeBytes < batchBytesMax && channels.size < batchChannelsMax; ) {
      const message = this.#queue.shift()!;
      this.#queuedBytes -= message.sizeBytes;
      if (message.isSettled) continue;
      batch.push(message);
      channels.add(message.channel);
      sizeBytes += message.sizeBytes;
    }
    return batch;
  }

  /** Settles every message of the batch. */
  async #send(batch: readonly PendingMessage[]): Promise<void> {
    try {
      await this.#write(batch);
      debugAssert(
        batch.every(({ isSent, isSettled }) => isSent || isSettled),
        'message acknowledged without a write',
      );
      for (const message of batch) message.resolve();
    } catch (error) {
      if (isCausedByPart(error, batch)) {
        const half = batch.length >> 1;
        await this.#send(batch.slice(0, half));
        await this.#send(batch.slice(half));
      } else for (const message of batch) message.reject(error);
    }
  }

  /** Retries until the batch is committed or rejected, or none of its callers is waiting. */
  async #write(batch: readonly PendingMessage[]): Promise<void> {
    let txn: Transaction | undefined;
    /** The error of an attempt of `txn` that may have been applied. */
    let unknownOutcome: unknown;
    this.#outage = undefined;
    while (batch.some(isWaiting)) {
      const call: CallOptions =
        this.#outage === undefined ? { timeoutMs: firstAttemptMs } : { timeoutMs: timeoutDefaultMs };
      try {
        debugAssert(txn !== undefined || unknownOutcome === undefined, 'batch that may be applied gets a new number');
        txn ??= transactionOf(await this.#currentLease(call), batch.filter(isWaiting));
        await this.#db.kv.txn(txn, unknownOutcome === undefined ? call : { ...call, retry: 'always' });
        return;
      } catch (error) {
        if (isTransient(error)) {
          if (txn !== undefined) unknownOutcome = error;
        } else {
          // The lease may be gone, or hold a key that the user can no longer write.
          if (!isTooLarge(error)) this.#lease = undefined;
          // A rejected retry says nothing about the earlier attempts.
          if (unknownOutcome !== undefined) throw unknownOutcome;
          if (!isLeaseNotFound(error)) throw error;
          txn = undefined;
        }
        this.#outage = error;
        await sleep(this.#db.clock, retryPauseMs);
      }
    }
  }

  async #currentLease(call: CallOptions): Promise<WriteLease> {
    const nowMs = this.#db.clock.nowMs();
    if (this.#lease === undefined || nowMs >= this.#lease.replaceAtMs || this.#lease.putCount >= leasePutsMax) {
      const { id } = await this.#db.lease.grant(leaseTtl, {}, call);
      this.#lease = { id, replaceAtMs: nowMs + leaseUseMs, sequence: 0, putCount: 0 };
    }
    return this.#lease;
  }
}

function isWaiting(message: PendingMessage): boolean {
  return !message.isSettled;
}

/** Assigns the next sequence number to the messages, and returns their idempotent transaction. */
function transactionOf(lease: WriteLease, messages: readonly PendingMessage[]): Transaction {
  const framesByChannel = new Map<string, Frame[]>();
  for (const [position, message] of messages.entries()) {
    const { channel, payload } = message;
    message.isSent = true;
    if (!framesByChannel.has(channel)) framesByChannel.set(channel, []);
    framesByChannel.get(channel)!.push({ position, payload });
  }
  const options = { lease: lease.id };
  const puts = [...framesByChannel].map(([channel, frames]) =>
    op.put(channelPrefix + channel, encodeFrames(frames), options),
  );
  const sequenceKey = publisherPrefix + lease.id.toString(16);
  const previous = lease.sequence++;
  lease.putCount += puts.length;
  return {
    // The writes are in the failure branch because a comparison with a missing key is false.
    compare: [compare.value(sequenceKey, '>', sortable(previous))],
    failure: [op.put(sequenceKey, sortable(lease.sequence), options), ...puts],
  };
}

function sortable(sequence: number): string {
  return String(sequence).padStart(10, '0');
}

/** Returns true if the batch was rejected for a reason that may not apply to all of its messages. */
function isCausedByPart(error: unknown, batch: readonly PendingMessage[]): boolean {
  if (isTooLarge(error)) return batch.length > 1;
  const dependsOnChannels =
    error instanceof KvError && (error.code === 'permissionDenied' || error.code === 'tooManyOps');
  return dependsOnChannels && batch.some(({ channel }) => channel !== batch[0]!.channel);
}
