/**
 * An in-memory window on the head of the ready or delayed index, kept current by a watch. Range
 * reads are slow over deleted keys, so the index is read once, page by page, instead of polled.
 */
import { binarySearch } from '@quorate/base';
import {
  type CallOptions,
  ClosedError,
  EventType,
  type ResponseHeader,
  type ValueSpace,
  type WatchEvent,
} from '@quorate/client';
import { RangeFollower } from '@quorate/client/internal';
import { type IndexEntry, type QueueKeys, timeMicrosMax, type WaitingState } from './keys.ts';

/** A job that is unclaimed as far as this worker knows. */
export interface WaitingJob extends IndexEntry {
  readonly key: string;
  /** Determines the job's preferred worker. */
  readonly hash: number;
  /** When this worker first saw the job, on the monotonic clock. */
  readonly seenMs: number;
}

const pageSize = 1_000;
/** Jobs beyond this size are dropped from the window, and read again later. */
const windowSizeMax = 3_000;
const readTimeoutMs = 30_000;
const progressIntervalMs = 10_000;

export class IndexWindow {
  readonly #db: ValueSpace;
  readonly #keys: QueueKeys;
  readonly #state: WaitingState;
  readonly #onGrowth: () => void;
  /** Sorted by key. */
  #jobs: WaitingJob[] = [];
  /** The last key that the window covers: empty before the first page, undefined for all keys. */
  #end: string | undefined = '';
  /** Keys that were put beyond the window during a page read, which that page may miss. */
  #lateKeys: string[] | undefined;

  /** `onGrowth` is called when the window gains jobs. */
  constructor(db: ValueSpace, keys: QueueKeys, state: WaitingState, onGrowth: () => void) {
    this.#db = db;
    this.#keys = keys;
    this.#state = state;
    this.#onGrowth = onGrowth;
  }

  get jobs(): readonly WaitingJob[] {
    return this.#jobs;
  }

  get isLoaded(): boolean {
    return this.#end !== '';
  }

  /** True if the index may have jobs beyond the window. */
  get isPartial(): boolean {
    return this.#end !== undefined;
  }

  get canReadMore(): boolean {
    return this.isLoaded && this.isPartial && this.#jobs.length + pageSize <= windowSizeMax;
  }

  /** Loads the first page and applies changes until the signal is aborted or a request fails. */
  async follow(signal: AbortSignal): Promise<void> {
    const load = (call: CallOptions): Promise<ResponseHeader> => {
      this.#jobs = [];
      this.#end = '';
      return this.#readPage(call);
    };
    const onProblem = (error: unknown): void => {
      if (error !== undefined) throw error;
    };
    const options = {
      prefix: Buffer.from(this.#keys.list(this.#state)),
      signal,
      onProblem,
      readTimeoutMs,
      progressIntervalMs,
    };
    await new RangeFollower(this.#db, { load, apply: (events) => this.#apply(events) }, options).follow();
    if (!signal.aborted) throw new ClosedError();
  }

  async readMore(signal: AbortSignal): Promise<void> {
    await this.#readPage({ signal });
  }

  /** Adds an index key if the window covers it. A stale key only costs a failed claim. */
  insert(key: string): void {
    if (this.#end !== undefined && key > this.#end) {
      this.#lateKeys?.push(key);
      return;
    }
    const i = this.#indexOf(key);
    const entry = this.#jobs[i]?.key === key ? undefined : this.#keys.parseIndex(key);
    // A time beyond the cap is never due, and version 0.9.0 stored such keys out of order.
    if (entry === undefined || entry.atMicros === timeMicrosMax) return;
    this.#jobs.splice(i, 0, { ...entry, key, hash: hashOf(entry.id), seenMs: this.#db.clock.nowMs() });
    if (this.#jobs.length <= windowSizeMax) return;
    this.#jobs.length = windowSizeMax - pageSize;
    this.#end = this.#jobs.at(-1)!.key;
  }

  remove(key: string): void {
    const i = this.#indexOf(key);
    if (this.#jobs[i]?.key === key) this.#jobs.splice(i, 1);
  }

  async #readPage(call: CallOptions): Promise<ResponseHeader> {
    const prefix = this.#keys.list(this.#state);
    const [jobs, end] = [this.#jobs, this.#end];
    const lateKeys: string[] = [];
    this.#lateKeys = lateKeys;
    const range = { end: `${prefix.slice(0, -1)}0`, limit: pageSize, keysOnly: true };
    const { kvs, more, header } = await this.#db.kv.get(end === '' ? prefix : `${end}\0`, range, call);
    if (this.#lateKeys === lateKeys) this.#lateKeys = undefined;
    // The page no longer adjoins a window that was reset or truncated during the read.
    if (this.#jobs !== jobs || this.#end !== end) return header;
    const keys = kvs.map(({ key }) => key.toString());
    this.#end = more ? keys.at(-1) : undefined;
    for (const key of [...keys, ...lateKeys]) this.insert(key);
    this.#onGrowth();
    return header;
  }

  #apply(events: readonly WatchEvent[]): void {
    for (const { type, kv } of events) {
      if (type === EventType.DELETE) this.remove(kv.key.toString());
      else this.insert(kv.key.toString());
    }
    if (events.some(({ type }) => type !== EventType.DELETE)) this.#onGrowth();
  }

  /** Returns the position of a key, or its insertion point. Most new keys belong at the end. */
  #indexOf(key: string): number {
    const jobs = this.#jobs;
    if (jobs.length > 0 && jobs.at(-1)!.key < key) return jobs.length;
    return binarySearch(0, jobs.length, (i) => jobs[i]!.key >= key);
  }
}

/** Returns the FNV-1a hash of a job id. */
export function hashOf(id: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}
