/**
 * Combines consecutive revisions into one response per watcher on a stream with a high fan-out. A
 * response costs both ends several times as much as an additional event in it, so a client with
 * many watchers of the same keys would otherwise spend most of its time on responses. Only the
 * responses for a key's second and later watchers count, and nothing is delayed below 2,500 of them
 * per second. A transaction that wakes the watchers of many different keys, such as a batch of lock
 * releases, is therefore never a reason to delay.
 */
import type { Clock, Key, Timer } from '@quorate/base';
import type { WatchBatch, Watcher } from '@quorate/mvcc';

/** Sends a response, and returns whether the stream accepts more. */
export type SendEvents = (watchId: bigint, batch: WatchBatch) => boolean;

/** The share of a stream's time that one response stands for. */
const responseMs = 0.4;
/** The rate is checked at the first new revision after this many responses. */
const checkResponses = 50;
export const delayMsMax = 25;
/** Size of the delayed events at which they are sent early. */
const delayedBytesMax = 512 * 1024;
/**
 * How long to stop batching after a delay that combined nothing. The writer is then probably
 * waiting for these events.
 */
const backoffMs = 1_000;

export class EventBatcher {
  readonly #clock: Clock;
  readonly #send: SendEvents;
  /** The delayed events by watch ID, or undefined while events are sent immediately. */
  #delayed: Map<bigint, Buffer[]> | undefined;
  #delayedBytes = 0;
  #hasCombined = false;
  #timer: Timer | undefined;
  /** The revision and the watched key of the latest events. */
  #revision = 0;
  #key: Key | undefined;
  /** The number of counted responses since `#countedFromMs`. */
  #responses = 0;
  #countedFromMs = Number.NEGATIVE_INFINITY;
  #backoffUntilMs = 0;

  constructor(clock: Clock, send: SendEvents) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Sends or delays a watcher's events. Returns whether the stream accepts more. */
  add({ id: watchId, key }: Pick<Watcher, 'id' | 'key'>, batch: WatchBatch): boolean {
    const isFanOut = batch.revision === this.#revision && key === this.#key;
    this.#key = key;
    if (batch.revision !== this.#revision) {
      this.#revision = batch.revision;
      if (this.#responses >= checkResponses && this.#delayed === undefined) this.#checkRate();
    }
    if (this.#delayed === undefined) {
      if (isFanOut) this.#responses++;
      return this.#send(watchId, batch);
    }
    const events = this.#delayed.get(watchId);
    if (events === undefined) this.#delayed.set(watchId, [...batch.events]);
    else for (const event of batch.events) events.push(event);
    this.#hasCombined ||= events !== undefined;
    for (const event of batch.events) this.#delayedBytes += event.length;
    return this.#delayedBytes < delayedBytesMax || this.flush();
  }

  /**
   * Sends the delayed events, which must precede any other response on the stream. Returns false if
   * that filled the stream.
   */
  flush(): boolean {
    const delayed = this.#delayed;
    if (delayed === undefined) return true;
    this.discard();
    this.#countedFromMs = this.#clock.nowMs();
    this.#responses = delayed.size - 1;
    if (!this.#hasCombined) this.#backoffUntilMs = this.#countedFromMs + backoffMs;
    let takesMore = true;
    for (const [watchId, events] of delayed) {
      if (!this.#send(watchId, { revision: this.#revision, events })) takesMore = false;
    }
    return takesMore;
  }

  /** Drops the delayed events of a closed stream. */
  discard(): void {
    this.#timer?.cancel();
    this.#delayed = undefined;
  }

  #checkRate(): void {
    const nowMs = this.#clock.nowMs();
    const aheadMs = this.#countedFromMs + this.#responses * responseMs - nowMs;
    this.#countedFromMs = nowMs;
    this.#responses = 0;
    if (aheadMs < 1 || nowMs < this.#backoffUntilMs) return;
    this.#delayed = new Map();
    this.#delayedBytes = 0;
    this.#hasCombined = false;
    this.#timer = this.#clock.after(Math.min(aheadMs, delayMsMax), () => void this.flush());
  }
}
