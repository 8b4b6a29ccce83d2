/**
 * Builds a large range response in one buffer, for a caller that needs it in one piece. Each row is
 * copied once, from the store, so the response takes its own size and leaves no garbage.
 */
import type { PinnedRead, RangeRest } from '@quorate/mvcc';
import { sizeRangeRowHead, writeRangeRowHead } from '@quorate/proto';

/** Free space in front of a whole list, in which the relay to another thread writes its header. */
const headroomBytes = 32;
/** `measureRange` allows four bytes for the tag and length of a row. Rows from this size on need more. */
const longRowBytes = 2 ** 21;
/**
 * A list of at least `largeBytes` gets a buffer of at least `mappedBytes`, whose unused end takes no
 * memory. glibc returns a block of that size to the kernel when it is freed, and V8 starts a collection
 * after two of them, so a series of lists leaves little garbage in the application.
 */
const largeBytes = 8 * 1024 * 1024;
const mappedBytes = 33 * 1024 * 1024;
const slice = { sizeBytesMax: 256 * 1024, keysMax: 250 } as const;

export class WholeList {
  readonly #view: PinnedRead;
  readonly #tail: Buffer;
  readonly #bytes: Buffer;
  #end = headroomBytes;
  #rest: RangeRest | undefined;

  /** The list consists of `head`, the rows of `rest`, and `tail`. `rowBytes` is from `measureRange`. */
  constructor(view: PinnedRead, head: Buffer, rest: RangeRest, tail: Buffer, rowBytes: number) {
    this.#view = view;
    this.#rest = rest;
    this.#tail = tail;
    const longRowsMax = Math.ceil(rowBytes / longRowBytes);
    const sizeBytes = headroomBytes + head.length + rowBytes + 2 * longRowsMax + tail.length;
    this.#bytes = Buffer.alloc(sizeBytes < largeBytes ? sizeBytes : Math.max(sizeBytes, mappedBytes));
    this.#append(head);
  }

  /** Reads one slice, and returns the response after the last. Throws CorruptionError. */
  step(): Buffer | undefined {
    const { revisions, rest } = this.#view.locate(this.#rest!, slice);
    this.#rest = rest;
    this.#view.borrowRecordsAt(revisions, (record) => {
      writeRangeRowHead(this.#bytes, this.#end, record.length);
      this.#end += sizeRangeRowHead(record.length);
      this.#append(record);
    });
    if (rest !== undefined) return undefined;
    this.#append(this.#tail);
    return this.#bytes.subarray(headroomBytes, this.#end);
  }

  #append(bytes: Buffer): void {
    this.#bytes.set(bytes, this.#end);
    this.#end += bytes.length;
  }
}
