/**
 * Reads many places of a file at once, in the order in which they lie there. The pages of a tree
 * that was changed for long lie anywhere, so little else is read along.
 */
import { fstat } from 'node:fs';
import { promisify } from 'node:util';
import type { DiskFile } from '@quorate/base';
import { readByPool } from '@quorate/base/node';

/** The read-only part of a file's interface. */
export type ReadableFile = Pick<DiskFile, 'size' | 'read'>;

/** Wraps a file descriptor, which must stay open while the result is in use. */
export function readableFile(descriptor: number): ReadableFile {
  return {
    size: async () => (await promisify(fstat)(descriptor)).size,
    read: async (position, length, target = Buffer.allocUnsafe(length)) =>
      target.subarray(0, await readByPool(descriptor, target.subarray(0, length), position)),
  };
}

export interface Place {
  readonly position: number;
  readonly length: number;
}

/** Most bytes of one read that several places share. */
const readBytesMax = 1024 * 1024;

/**
 * What lies between two places is read with them if it is at most this share of what comes before:
 * that is cheaper than another read.
 */
const gapShare = 1 / 16;

/**
 * Memory that is used again and again: fresh memory for a whole store costs more than to read it.
 */
export class PlaceMemory {
  #bytes = Buffer.alloc(0);

  /** What was taken before is overwritten. */
  take(length: number): Buffer {
    if (this.#bytes.length < length) this.#bytes = Buffer.allocUnsafe(length);
    return this.#bytes;
  }
}

/** Places that one read covers. */
interface Run {
  readonly position: number;
  length: number;
  /** Which of the places asked for. */
  readonly indexes: number[];
}

/**
 * What lies at `places`, in their order; fewer bytes only at the end of the file. Not to be
 * changed: places may share memory. With `memory` they are good until that is used again.
 */
export async function readPlaces(
  file: ReadableFile,
  places: readonly Place[],
  memory: PlaceMemory = new PlaceMemory(),
): Promise<Buffer[]> {
  const found = new Array<Buffer>(places.length);
  const runs = runsOf(places);
  const target = memory.take(runs.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  const reads = runs.map(async (run) => {
    const start = end;
    end += run.length;
    take(run, await file.read(run.position, run.length, target.subarray(start, end)), places, found);
  });
  await Promise.all(reads);
  return found;
}

/** Puts what `run` covers where it belongs in `found`. */
function take({ position, indexes }: Run, bytes: Buffer, places: readonly Place[], found: Buffer[]): void {
  for (const index of indexes) {
    const at = places[index]!.position - position;
    found[index] = bytes.subarray(at, at + places[index]!.length);
  }
}

function runsOf(places: readonly Place[]): Run[] {
  const order = places.map((_, index) => index).sort((a, b) => places[a]!.position - places[b]!.position);
  const runs: Run[] = [];
  let last: Run | undefined;
  for (const index of order) {
    const { position, length } = places[index]!;
    const end = position + length;
    const reach = last === undefined ? 0 : last.position + last.length * (1 + gapShare);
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
