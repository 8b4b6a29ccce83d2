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

/** Divides a message that is too large for one request into fragments. */
export interface Splitter {
  /** Returns a smaller replacement for the payload that was rejected, or undefined if there is none. */
  shrink(): Payload | undefined;
  /** Returns the fragment that follows the payload that was written, or undefined after the last one. */
  next(): Payload | undefined;
}

interface PendingMessage {
  readonly channel: string;
  /** The whole message, or its current fragment. */
  payload: Payload;
  readonly splitter: Splitter | undefined;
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

/** Identifies a write. At most one transaction with a given ID is applied. */
interface WriteId {
  readonly lease: bigint;
  readonly sequence: number;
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
/** Messages above the default request limit have their own queue limit, so they cannot crowd out the others. */
const ordinaryBytesMax = 1.5 * 1024 * 1024;
const queueBytesMax = 32 * 1024 * 1024;
const largeQueueBytesMax = 128 * 1024 * 1024;
/** Estimated memory overhead per message. */
const overheadBytes = 256;

export class Publisher {
  static readonly #byHandle = new WeakMap<ValueSpace, Publisher>();
  readonly #db: ValueSpace;
  readonly #predecessor: Promise<unknown> | undefined;
  readonly #queue = new Fifo<PendingMessage>();
  /** Shared by the publishers of a handle. */
  readonly #queuedBytes: { ordinary: number; large: number };
  #isDraining = false;
  #lease: WriteLease | undefined;
  /** The error that is being retried, which becomes the cause of timeouts. */
  #outage: unknown;

  private constructor(db: ValueSpace, queuedBytes = { ordinary: 0, large: 0 }, predecessor?: Promise<unknown>) {
    this.#db = db;
    this.#queuedBytes = queuedBytes;
    this.#predecessor = predecessor?.catch(() => undefined);
  }

  /** Returns the publisher that the calls of a handle share. */
  static of(db: ValueSpace): Publisher {
    if (!Publisher.#byHandle.has(db)) Publisher.#byHandle.set(db, new Publisher(db));
    return Publisher.#byHandle.get(db)!;
  }

  /** Returns a publisher with a separate queue, which it writes once `predecessor` has settled. */
  fork(predecessor: Promise<unknown> | undefined): Publisher {
    return new Publisher(this.#db, this.#queuedBytes, predecessor);
  }

  /** Queues a message. Throws `tooManyRequests` if the queue is full. */
  publish(channel: string, payload: Payload, limits: Limits, splitter?: Splitter): Promise<void> {
    const { timeoutMs = timeoutDefaultMs, signal } = limits;
    const sizeBytes = overheadBytes + channel.length + Buffer.byteLength(payload);
    const sizeClass = sizeClassOf(sizeBytes);
    const limitBytes = sizeClass === 'large' ? largeQueueBytesMax : queueBytesMax;
    if (this.#queuedBytes[sizeClass] >= limitBytes) throw new KvError('tooManyRequests');
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        message.isSettled = true;
        timer?.cancel();
        signal?.removeEventListener('abort', abort);
      };
      const message: PendingMessage = {
        channel,
        payload,
        splitter,
        sizeBytes,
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
      this.#queuedBytes[sizeClass] += sizeBytes;
      if (!this.#isDraining) void this.#drain();
    });
  }

  async #drain(): Promise<void> {
    debugAssert(!this.#isDraining, 'two batches of messages are in flight');
    this.#isDraining = true;
    if (this.#predecessor !== undefined) await this.#predecessor;
    while (this.#queue.length > 0) {
      // Lets the other callers in this event loop iteration join the batch.
      await new Promise<void>((resolve) => this.#db.clock.soon(resolve));
      await this.#send(this.#takeBatch());
    }
    debugAssert(this.#queuedBytes.ordinary >= 0 && this.#queuedBytes.large >= 0, 'bytes of a message released twice');
    this.#isDraining = false;
  }

  #takeBatch(): PendingMessage[] {
    const batch: PendingMessage[] = [];
    const channels = new Set<string>();
    for (let sizeBytes = 0; this.#queue.length > 0 && sizeBytes < batchBytesMax && channels.size < batchChannelsMax; ) {
      // A message that may be too large must not make the write of others fail.
      if (batch.length > 0 && this.#queue.peek()!.sizeBytes > batchBytesMax) break;
      const message = this.#queue.shift()!;
      this.#queuedBytes[sizeClassOf(message.sizeBytes)] -= message.sizeBytes;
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
      do await this.#write(batch);
      while (loadFragment(batch, 'next'));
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
    let id: WriteId | undefined;
    let txn: Transaction | undefined;
    /** The error of an attempt with `id` that may have been applied. */
    let unknownOutcome: unknown;
    this.#outage = undefined;
    while (batch.some(isWaiting)) {
      const call: CallOptions =
        this.#outage === undefined ? { timeoutMs: firstAttemptMs } : { timeoutMs: timeoutDefaultMs };
      try {
        debugAssert(id !== undefined || unknownOutcome === undefined, 'batch that may be applied gets a new number');
        id ??= await this.#nextWriteId(batch, call);
        txn ??= transactionOf(id, batch.filter(isWaiting));
        await this.#db.kv.txn(txn, unknownOutcome === undefined ? call : { ...call, retry: 'always' });
        return;
      } catch (error) {
        if (isTooLarge(error) && loadFragment(batch, 'shrink')) {
          // The fragment keeps the ID, in case a member with a higher limit applied an earlier attempt.
          txn = undefined;
          continue;
        }
        if (isTransient(error)) {
          if (txn !== undefined) unknownOutcome = error;
        } else {
          // The lease may be gone, or hold a key that the user can no longer write.
          if (!isTooLarge(error)) this.#lease = undefined;
          // A rejected retry says nothing about the earlier attempts.
          if (unknownOutcome !== undefined) throw unknownOutcome;
          if (!isLeaseNotFound(error)) throw error;
          id = txn = undefined;
        }
        this.#outage = error;
        await sleep(this.#db.clock, retryPauseMs);
      }
    }
  }

  async #nextWriteId(batch: readonly PendingMessage[], call: CallOptions): Promise<WriteId> {
    const nowMs = this.#db.clock.nowMs();
    if (this.#lease === undefined || nowMs >= this.#lease.replaceAtMs || this.#lease.putCount >= leasePutsMax) {
      const { id } = await this.#db.lease.grant(leaseTtl, {}, call);
      this.#lease = { id, replaceAtMs: nowMs + leaseUseMs, sequence: 0, putCount: 0 };
    }
    this.#lease.putCount += new Set(batch.map(({ channel }) => channel)).size;
    return { lease: this.#lease.id, sequence: ++this.#lease.sequence };
  }
}

function sizeClassOf(sizeBytes: number): 'ordinary' | 'large' {
  return sizeBytes > ordinaryBytesMax ? 'large' : 'ordinary';
}

/** Replaces the payload of a batch's only message with a fragment. Returns false if there is none to write. */
function loadFragment(batch: readonly PendingMessage[], step: keyof Splitter): boolean {
  const message = batch.length === 1 ? batch.find(isWaiting) : undefined;
  const fragment = message?.splitter?.[step]();
  if (fragment !== undefined) message!.payload = fragment;
  return fragment !== undefined;
}

function isWaiting(message: PendingMessage): boolean {
  return !message.isSettled;
}

/** Returns the idempotent transaction that writes the messages. */
function transactionOf({ lease, sequence }: WriteId, messages: readonly PendingMessage[]): Transaction {
  const framesByChannel = new Map<string, Frame[]>();
  for (const [position, message] of messages.entries()) {
    const { channel, payload } = message;
    message.isSent = true;
    if (!framesByChannel.has(channel)) framesByChannel.set(channel, []);
    framesByChannel.get(channel)!.push({ position, payload });
  }
  const options = { lease };
  const puts = [...framesByChannel].map(([channel, frames]) =>
    op.put(channelPrefix + channel, encodeFrames(frames), options),
  );
  const sequenceKey = publisherPrefix + lease.toString(16);
  return {
    // The writes are in the failure branch because a comparison with a missing key is false.
    compare: [compare.value(sequenceKey, '>', sortable(sequence - 1))],
    failure: [op.put(sequenceKey, sortable(sequence), options), ...puts],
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
