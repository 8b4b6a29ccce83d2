/**
 * Reads a segment file without loading its trailing zeros. Most segments end in zeros, and faulting
 * in memory for them costs more than reading them. The file is therefore scanned backward through
 * the start of the buffer, and the rest of the buffer stays untouched.
 */
import { type DiskFile, joinPath } from '@quorate/base';
import { withFile } from './open-file.ts';
import type { WalLocation } from './options.ts';
import type { SegmentName } from './segment-name.ts';
import { onDisk } from './storage-error.ts';

export interface SegmentBytes {
  /** Buffer of the same size as the file. */
  readonly bytes: Buffer;
  /** Offset after the last nonzero byte. */
  readonly usedBytes: number;
}

const chunkBytes = 512 * 1024;

export function readSegmentBytes({ disk, directory }: WalLocation, { name }: SegmentName): Promise<SegmentBytes> {
  const path = joinPath(directory, name);
  return onDisk('read', path, async () => {
    const file = await disk.open(path, { write: false });
    return withFile(file, () => readFile(file));
  });
}

async function readFile(file: DiskFile): Promise<SegmentBytes> {
  const bytes = Buffer.alloc(await file.size());
  let usedBytes = 0;
  // Read each chunk into the start of the buffer. The data that belongs there is read last.
  for (let end = bytes.length; end > 0 && usedBytes === 0; ) {
    const start = Math.floor((end - 1) / chunkBytes) * chunkBytes;
    const used = withoutZeros(await file.read(start, end - start, bytes));
    if (used > 0) usedBytes = start + used;
    end = start;
  }
  if (usedBytes > chunkBytes) await file.read(0, usedBytes, bytes);
  return { bytes, usedBytes };
}

/** Finds the start of the trailing zeros by binary search. */
function withoutZeros(bytes: Buffer): number {
  let start = 0;
  let end = bytes.length;
  while (start < end) {
    const middle = (start + end) >> 1;
    if (isZero(bytes, middle, end)) end = middle;
    else start = middle + 1;
  }
  return end;
}

/** A range is all zeros if its first byte is zero and every byte equals its predecessor. */
function isZero(bytes: Buffer, start: number, end: number): boolean {
  return bytes[start] === 0 && bytes.compare(bytes, start, end - 1, start + 1, end) === 0;
}
