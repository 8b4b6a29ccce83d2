/**
 * The application's side of the read cache: serves repeated gets of single keys without calling the
 * member, and passes all other calls on. See docs/internals/read-cache.md.
 */
import type { Clock } from '@quorate/base';
import { type Attempt, type AttemptListener, type InProcessChannel, valuesOnlyHeader } from '@quorate/client/internal';
import { emptyBytes, KeyValue, kvService, type RangeResponse } from '@quorate/proto';
import type { ReadBursts } from '../consensus/read-bursts.ts';
import { isLeaseValid } from '../consensus/read-lease.ts';
import { keyHash, type SharedIndexes } from '../consensus/shared-indexes.ts';
import { unlessAbortedNext } from './immediate-response.ts';
import { entryBytes, RecordRing } from './record-ring.ts';

export interface ReadCacheOptions {
  readonly clock: Clock;
  /** Serves the misses. */
  readonly channel: InProcessChannel;
  readonly indexes: SharedIndexes;
  /** Its owner must release the deferred hits before a write can resolve. */
  readonly bursts: ReadBursts;
  /** Returns the memory for a record that the application may keep. */
  readonly allocate: (sizeBytes: number) => Buffer;
  readonly onHit: () => void;
  /**
   * Updates `indexes` if they are a copy, and returns whether a get may hit now. That is slow, so gets of uncached
   * keys do it only once per millisecond: an outdated applied index only makes their response look older.
   */
  readonly catchUp?: () => boolean;
}

const rangePath = kvService.methods.range.path;
/** The protobuf tag of a request's key: field 1, length-delimited. */
const keyTag = 0x0a;
const firstRingBytes = 64 * 1024;
const ringGrowth = 4;
/** The fractions of the capacity that one entry, and the hits that wait for the event loop, may take. */
const entryShare = 1 / 64;
const deferredShare = 1 / 4;
/**
 * A miss costs one credit, and a hit earns about as many as it saves time. Without credit, gets bypass
 * the cache, so that a load that rarely repeats a key does not pay for it.
 */
const creditsMax = 65_536;
const creditsPerHit = 5;
const creditsPerBypass = 1 / 32;

export class ReadCache implements InProcessChannel {
  readonly copiesRequests: boolean;
  readonly #options: ReadCacheOptions;
  readonly #capacityBytes: number;
  #ring: RecordRing | undefined;
  /** That of the last stored response. The callers ignore its revision. */
  #header: RangeResponse['header'];
  #readMs = Number.NEGATIVE_INFINITY;
  #deferredBytes = 0;
  #credits = creditsMax;

  constructor(options: ReadCacheOptions) {
    this.#options = options;
    this.copiesRequests = options.channel.copiesRequests === true;
    this.#capacityBytes = options.indexes.capacityBytes;
  }

  call(path: string, request: Buffer, attempt: Attempt, listener: AttemptListener): Promise<unknown> {
    const { clock, channel, indexes, allocate, catchUp } = this.#options;
    const keyStart = path === rangePath ? cacheableKeyStart(request, attempt) : undefined;
    if (keyStart === undefined) return channel.call(path, request, attempt, listener);
    if (this.#credits < 1) {
      this.#credits += creditsPerBypass;
      return channel.call(path, request, attempt, listener);
    }
    const nowMs = clock.nowMs();
    const isFirstOfMs = nowMs - this.#readMs >= 1;
    if (isFirstOfMs) {
      this.#readMs = nowMs;
      indexes.readMs = nowMs;
    }
    // The lease is loaded first, because it vouches only for the words that were stored before it.
    if (!isLeaseValid(indexes.lease, nowMs, clock)) return channel.call(path, request, attempt, listener);
    const hash = keyHash(request, keyStart);
    const response = this.#lookUp(hash, request, listener.discardsBytes === true ? Buffer.allocUnsafe : allocate);
    if (response !== undefined) return this.#deliver(response, nowMs, attempt.signal);
    this.#credits--;
    if (isFirstOfMs) catchUp?.();
    return channel.call(path, request, attempt, new Miss(this, hash, request, indexes.appliedIndex, listener));
  }

  /** Stores the response to a get that was sent after `index` had been applied. */
  store(hash: number, request: Buffer, index: number, { header, kvs: [kv] }: RangeResponse): void {
    const capacityBytes = this.#capacityBytes;
    if (request.length + (kv === undefined ? 0 : KeyValue.size(kv)) > entryShare * capacityBytes) return;
    const record = kv === undefined ? emptyBytes : KeyValue.encode(kv);
    let ring = this.#ring;
    if (ring === undefined || (ring.sizeBytes < capacityBytes && !ring.hasSpaceFor(request, record))) {
      const wantedBytes = ringGrowth * Math.max(ring?.sizeBytes ?? 0, entryBytes(request, record));
      ring = new RecordRing(Math.min(Math.max(wantedBytes, firstRingBytes), capacityBytes));
      this.#ring = ring;
    }
    ring.set(hash, request, record, index);
    this.#header = header;
  }

  #lookUp(hash: number, request: Buffer, allocate: ReadCacheOptions['allocate']): RangeResponse | undefined {
    const { indexes, catchUp } = this.#options;
    const ring = this.#ring;
    const at = ring?.find(hash, request);
    if (at === undefined || this.#deferredBytes > deferredShare * this.#capacityBytes) return undefined;
    const index = ring!.indexAt(at);
    if (catchUp?.() === false || !indexes.isKeyUnchanged(hash, index)) return undefined;
    const record = ring!.recordAt(at, allocate);
    if (record.length === 0) return { header: this.#header, kvs: [], more: false, count: 0 };
    const kv = KeyValue.decode(record);
    if (kv.lease !== 0n && indexes.hasRevocationAfter(index)) return undefined;
    return { header: this.#header, kvs: [kv], more: false, count: 1 };
  }

  #deliver(response: RangeResponse, nowMs: number, signal: AbortSignal | undefined): Promise<unknown> {
    const { bursts, onHit } = this.#options;
    onHit();
    this.#credits = Math.min(this.#credits + creditsPerHit, creditsMax);
    if (!bursts.admit(nowMs)) return this.#defer(response, signal);
    return signal === undefined ? Promise.resolve(response) : unlessAbortedNext(response, signal);
  }

  // A separate method, because its closures would make every hit allocate their scope.
  #defer(response: RangeResponse, signal: AbortSignal | undefined): Promise<unknown> {
    const [kv] = response.kvs;
    const sizeBytes = kv === undefined ? 0 : kv.key.length + kv.value.length;
    this.#deferredBytes += sizeBytes;
    return new Promise((resolve, reject) => {
      this.#options.bursts.defer(() => {
        this.#deferredBytes -= sizeBytes;
        if (signal?.aborted === true) reject(signal.reason);
        else resolve(response);
      });
    });
  }
}

/** Stores the response of a first attempt before its caller gets it. Uses `private` because `#` fields slow down construction. */
class Miss implements AttemptListener {
  private readonly cache: ReadCache;
  private readonly hash: number;
  private readonly request: Buffer;
  private readonly index: number;
  private readonly listener: AttemptListener;

  constructor(cache: ReadCache, hash: number, request: Buffer, index: number, listener: AttemptListener) {
    this.cache = cache;
    this.hash = hash;
    this.request = request;
    this.index = index;
    this.listener = listener;
  }

  decode(response: Buffer): unknown {
    return this.listener.decode(response);
  }

  succeeded(response: unknown): void {
    this.cache.store(this.hash, this.request, this.index, response as RangeResponse);
    this.listener.succeeded(response);
  }

  failed(failure: unknown): Promise<unknown> {
    return this.listener.failed(failure);
  }
}

/**
 * Returns where the key starts in an encoded range request, or undefined unless that is its only
 * field and the caller wants only the value.
 */
function cacheableKeyStart(request: Buffer, { metadata, timeoutMs }: Attempt): number | undefined {
  // The channel decides whether a call that is already past its deadline fails.
  if (timeoutMs !== undefined && timeoutMs <= 0) return undefined;
  if (metadata[valuesOnlyHeader] !== 'true' || metadata['hasleader'] === 'true' || request[0] !== keyTag)
    return undefined;
  // Two bytes of the length's varint cover keys below 16 KiB.
  const start = request[1]! < 0x80 ? 2 : 3;
  const keyLength = start === 2 ? request[1]! : (request[1]! & 0x7f) | (request[2]! << 7);
  return keyLength < 0x4000 && start + keyLength === request.length ? start : undefined;
}
