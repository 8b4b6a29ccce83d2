/**
 * Keeps the read cache of an application whose member has a thread, and keeps its hits in order with
 * what that thread sends.
 */
import type { Clock } from '@quorate/base';
import type { InProcessChannel } from '@quorate/client/internal';
import { ReadBursts, ReadCache, SharedIndexes } from '@quorate/server';
import type { ReadCacheMemory } from './protocol.ts';

export class ThreadReadCache {
  readonly #clock: Clock;
  readonly #channel: InProcessChannel;
  readonly #bursts: ReadBursts;
  #current: { readonly memory: ReadCacheMemory; readonly cache: ReadCache } | undefined;
  #messageCount = 0;

  /** `channel` serves the misses. */
  constructor(clock: Clock, channel: InProcessChannel) {
    this.#clock = clock;
    this.#channel = channel;
    this.#bursts = new ReadBursts(clock);
  }

  /** The cache, unless a hit would overtake a stream's message that is still in transit. */
  get usable(): InProcessChannel | undefined {
    const current = this.#current;
    if (current === undefined) return undefined;
    return Atomics.load(current.memory.messageCount, 0) === this.#messageCount ? current.cache : undefined;
  }

  /** Starts with an empty cache if the thread has another member. */
  use(memory: ReadCacheMemory | undefined): void {
    if (memory?.id === this.#current?.memory.id) return;
    this.#current = memory && { memory, cache: this.#cacheOf(new SharedIndexes(memory.indexes)) };
  }

  /** Must be called before each frame of a call is handled. */
  receiving(isStreamMessage: boolean): void {
    // A hit that waits must not resolve after a write of its key.
    this.#bursts.release();
    if (!isStreamMessage) return;
    this.#messageCount = (this.#messageCount + 1) | 0;
    // The message reaches its reader some microtasks later.
    this.#bursts.exhaust();
  }

  #cacheOf(indexes: SharedIndexes): ReadCache {
    return new ReadCache({
      clock: this.#clock,
      channel: this.#channel,
      indexes,
      bursts: this.#bursts,
      // The application may transfer a value's memory to another thread.
      allocate: Buffer.allocUnsafeSlow,
      onHit: () => indexes.addHit(),
    });
  }
}
