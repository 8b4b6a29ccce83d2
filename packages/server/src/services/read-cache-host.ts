/** Gives an embedded member a read cache, in its own thread or another, and adds the hits to its metrics. */
import type { Counter } from '@quorate/base';
import type { InProcessChannel } from '@quorate/client/internal';
import type { Consensus } from '../consensus/consensus.ts';
import { SharedIndexes } from '../consensus/shared-indexes.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import type { KvServer } from './kv-server.ts';
import { ReadCache } from './read-cache.ts';

export interface ReadCacheHostOptions {
  readonly runtime: Pick<Runtime, 'clock' | 'meter' | 'memory'>;
  readonly consensus: Pick<Consensus, 'localReads' | 'onTick'>;
  readonly live: Pick<LiveState, 'current'>;
  readonly kv: Pick<KvServer, 'countCached'>;
  /** The methods that the application's calls would have reached. */
  readonly methods: { readonly countCached: (readCount: number) => void };
  /** Whether the application runs in another thread, and so creates the cache itself. */
  readonly hasThread: boolean;
}

const capacityBytesMax = 16 * 1024 * 1024;

export class ReadCacheHost {
  readonly indexes: SharedIndexes;
  readonly #options: ReadCacheHostOptions;
  readonly #hits: Counter;

  constructor(options: ReadCacheHostOptions) {
    const { runtime, consensus, hasThread } = options;
    this.#options = options;
    this.#hits = runtime.meter.counter({
      name: 'quorate_read_cache_hits_total',
      help: 'Gets of the embedding application that its read cache served.',
    });
    const capacityBytes = Math.min(capacityBytesMax, runtime.memory?.readCacheBytes ?? Infinity);
    this.indexes = SharedIndexes.create(capacityBytes, hasThread);
    consensus.localReads.share(this.indexes);
    if (hasThread) consensus.onTick(() => this.countSharedHits());
  }

  /** Returns the cache in front of `channel`, or undefined if the application has another thread. */
  cacheInThisThread(channel: InProcessChannel): InProcessChannel | undefined {
    const { runtime, consensus, hasThread } = this.#options;
    if (hasThread) return undefined;
    return new ReadCache({
      clock: runtime.clock,
      channel,
      indexes: this.indexes,
      bursts: consensus.localReads.bursts,
      allocate: Buffer.allocUnsafe,
      onHit: () => this.#count(1),
    });
  }

  /** Counts the hits that another thread has reported. */
  countSharedHits(): void {
    const hitCount = this.indexes.takeHits();
    if (hitCount > 0) this.#count(hitCount);
  }

  #count(hitCount: number): void {
    const { live, kv, methods } = this.#options;
    this.#hits.add(hitCount);
    methods.countCached(hitCount);
    kv.countCached(hitCount);
    live.current?.store.countCached(hitCount);
  }
}
