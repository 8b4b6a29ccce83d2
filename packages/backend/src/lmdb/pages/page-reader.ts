/**
 * Reads many extents of a file concurrently, in file order. The pages of a long-lived tree are
 * scattered, so only nearby extents are coalesced.
 */
import { fstat } from 'node:fs';
import { promisify } from 'node:util';
import type { DiskFile } from '@quorate/base';
import { readAsync } from '@quorate/base/node';

/** The read-only part of a file's interface. */
export type ReadableFile = Pick<DiskFile, 'size' | 'read'>;

/** A positional read on another thread. Resolves with the number of bytes read. */
export type ReadCall = typeof readAsync;

/** Wraps a file descriptor, which must stay open while the result is in use. */
export function readableFile(descriptor: number, read: ReadCall = readAsync): ReadableFile {
  return {
    size: async () => (await promisify(fstat)(descriptor)).size,
    read: async (position, length, target = Buffer.allocUnsafe(length)) =>
      target.subarray(0, await read(descriptor, target.subarray(0, length), position)),
  };
}

export interface Extent {
  readonly position: number;
  readonly length: number;
}

/** Maximum size of a coalesced read. */
const readBytesMax = 1024 * 1024;

/**
 * Two extents are coalesced if the gap between them is at most this fraction of the read so far,
 * which is cheaper than a separate read.
 */
const gapShare = 1 / 16;

/**
 * A reusable read buffer. Allocating fresh memory for an entire store costs more than reading it.
 */
export class ReadBuffer {
  #bytes = Buffer.alloc(0);

  /** Returns a buffer of at least `length` bytes, which may overwrite the previous one. */
  take(length: number): Buffer {
    if (this.#bytes.length < length) this.#bytes = Buffer.allocUnsafe(length);
    return this.#bytes;
  }
}

/** A single read that covers one or more extents. */
interface CoalescedRead {
  readonly position: number;
  length: number;
  /** Indexes of the requested extents that it covers. */
  readonly indexes: number[];
}

/**
 * Reads each extent, returning fewer bytes only at the end of the file. The results may share
 * memory and must not be modified. If `memory` is given, they are valid until it is reused. A read
 * also covers gaps of up to `gapBytes` between extents.
 */
export async function readExtents(
  file: ReadableFile,
  extents: readonly Extent[],
  memory: ReadBuffer = new ReadBuffer(),
  gapBytes = 0,
): Promise<Buffer[]> {
  const found = new Array<Buffer>(extents.length);
  const runs = runsOf(extents, gapBytes);
  const target = memory.take(runs.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  const reads = runs.map(async (run) => {
    const start = end;
    end += run.length;
    take(run, await file.read(run.position, run.length, target.subarray(start, end)), extents, found);
  });
  await Promise.all(reads);
  return found;
}

/** Slices the result of a coalesced read into `found`. */
function take({ position, indexes }: CoalescedRead, bytes: Buffer, extents: readonly Extent[], found: Buffer[]): void {
  for (const index of indexes) {
    const at = extents[index]!.position - position;
    found[index] = bytes.subarray(at, at + extents[index]!.length);
  }
}

function runsOf(extents: readonly Extent[], gapBytes: number): CoalescedRead[] {
  const order = extents.map((_, index) => index).sort((a, b) => extents[a]!.position - extents[b]!.position);
  const runs: CoalescedRead[] = [];
  let last: CoalescedRead | undefined;
  for (const index of order) {
    const { position, length } = extents[index]!;
    const end = position + length;
    const reach = last === undefined ? 0 : last.position + last.length * (1 + gapShare) + gapBytes;
    if (last !== undefined && position <= reach && end - last.position <= readBytesMax) {
      last.length = Math.max(last.length, end - last.position);
      last.indexes.push(index);
    } else {
      last = { position, length, indexes: [index] };
      runs.push(last);
    }
  }
  return runs;
}
