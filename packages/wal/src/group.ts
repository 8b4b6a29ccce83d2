/**
 * The bytes of one group commit. Small payloads are copied into a staging buffer. Large ones are
 * not copied, but written as separate chunks between slices of that buffer.
 */
import type { Deferred } from '@quorate/base';
import { type SegmentHeader, viewOf } from './format.ts';

/** The data to write when a new segment starts. */
export interface SegmentStart {
  readonly header: SegmentHeader;
  /**
   * Seal to append to the previous segment once this one is durable. Undefined for the first
   * segment.
   */
  readonly seal: { readonly position: number; readonly bytes: Buffer } | undefined;
}

/** The starting position of a group. */
export interface GroupStart {
  /** Offset in the segment's file. */
  readonly position: number;
  readonly lsn: number;
  readonly number: number;
}

/** A staging buffer and a view over all of it, which groups reuse. */
export interface Staging {
  readonly staging: Buffer;
  readonly view: DataView;
}

export function newStaging(sizeBytes: number): Staging {
  const staging = Buffer.allocUnsafe(sizeBytes);
  return { staging, view: viewOf(staging) };
}

export class Group implements Staging {
  readonly position: number;
  readonly lsn: number;
  readonly number: number;
  /** Set when this is the first group of a new segment. */
  readonly segmentStart: SegmentStart | undefined;
  /** Staging buffer, filled in [0, used). */
  staging: Buffer;
  /** View over all of `staging`, used for checksums. */
  view: DataView;
  used = 0;
  /** Offset of the last record header in `staging`. */
  lastHeaderAt = 0;
  /** Index of the group's last snapshot mark, or 0 if it has none. */
  mark = 0;
  /** Last index of the log once this group is durable. */
  lastIndex = 0;
  /**
   * False for a segment's first group and for idle marks. Losing those loses no data, so they need
   * no successor to prove them durable.
   */
  holdsData = false;
  /** Resolves when the group is durable. Created lazily for the first waiter. */
  waiter: Deferred<void> | undefined = undefined;
  readonly #large: Uint8Array[] = [];
  readonly #largeAt: number[] = [];
  #largeBytes = 0;

  constructor(start: GroupStart, segmentStart: SegmentStart | undefined, { staging, view }: Staging) {
    this.position = start.position;
    this.lsn = start.lsn;
    this.number = start.number;
    this.segmentStart = segmentStart;
    this.staging = staging;
    this.view = view;
  }

  /** Current on-disk size of the group. */
  get sizeBytes(): number {
    return this.used + this.#largeBytes;
  }

  /** Ensures capacity for `bytes` more bytes, reallocating the staging buffer if necessary. */
  reserve(bytes: number): void {
    const need = this.used + bytes;
    if (need <= this.staging.length) return;
    const larger = Buffer.allocUnsafe(Math.max(need, 2 * this.staging.length));
    this.staging.copy(larger, 0, 0, this.used);
    this.staging = larger;
    this.view = viewOf(larger);
  }

  /** Appends `bytes` without copying. They must not be modified until the group is durable. */
  insert(bytes: Uint8Array): void {
    this.#large.push(bytes);
    this.#largeAt.push(this.used);
    this.#largeBytes += bytes.length;
  }

  /** Returns the group's chunks in order. They are valid until the staging buffer is reused. */
  chunks(): Uint8Array[] {
    if (this.#large.length === 0) return [this.staging.subarray(0, this.used)];
    const chunks: Uint8Array[] = [];
    let from = 0;
    for (let i = 0; i < this.#large.length; i++) {
      const to = this.#largeAt[i]!;
      chunks.push(this.staging.subarray(from, to), this.#large[i]!);
      from = to;
    }
    if (this.used > from) chunks.push(this.staging.subarray(from, this.used));
    return chunks;
  }
}
