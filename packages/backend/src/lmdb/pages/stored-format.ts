/**
 * Reads single rows of a store that may be corrupt. Its format is read before verifying it, because
 * data from a later version could look like corruption.
 * All versions guarantee that the format row is the first row in the file and uses the current checksum.
 */
import type { Key } from '@quorate/base';
import type { Bucket } from '../../buckets.ts';
import { assertKnownFormat, formatBucket, formatKey } from '../../format.ts';
import { valueIn } from '../../row-checksum.ts';
import { assertSupportedPlatform } from '../platform.ts';
import { type LmdbMeta, metaBytes, newerOf, parseMeta } from './meta.ts';
import {
  childAt,
  compareBytes,
  compareKey,
  findFault,
  headerBytes,
  isLarge,
  keyAt,
  nodeCount,
  nodeOffset,
} from './page.ts';
import type { ReadableFile } from './page-reader.ts';

/**
 * Throws UnsupportedError if a later version wrote the store in `file`, and StorageError if it is
 * unreadable on a system whose lmdb writes another layout. Checks nothing else.
 */
export async function assertKnownFileFormat(file: ReadableFile): Promise<void> {
  const meta = await readNewestMeta(file);
  if (meta === undefined) assertSupportedPlatform();
  else assertKnownFormat((await readRowInFile(file, formatBucket, formatKey))?.toString('latin1'));
}

/** Returns a row outside the key bucket, or undefined if it is missing, or it or the path to it is corrupt. */
export async function readRowInFile(file: ReadableFile, bucket: Bucket, key: Key): Promise<Buffer | undefined> {
  const meta = await readNewestMeta(file);
  const stored = Buffer.from(String.fromCharCode(bucket.id) + key, 'latin1');
  const leaf = meta && (await readLeafOf(file, meta, stored));
  const node = leaf && nodeFor(leaf, stored);
  if (meta === undefined || leaf === undefined || node === undefined || compareKey(leaf, node, stored) !== 0)
    return undefined;
  const { end } = keyAt(leaf, node);
  const sizeBytes = leaf.readUInt32LE(node);
  if (!isLarge(leaf, node)) return valueIn(bucket.id, key, leaf.subarray(end, end + sizeBytes));
  const position = leaf.readUIntLE(end, 6) * meta.pageSize + headerBytes;
  const isInFile = position + sizeBytes <= (meta.lastPage + 1) * meta.pageSize;
  return isInFile ? valueIn(bucket.id, key, await file.read(position, sizeBytes)) : undefined;
}

async function readNewestMeta(file: ReadableFile): Promise<LmdbMeta | undefined> {
  const first = parseMeta(await file.read(0, metaBytes), 0);
  const pageSize = first?.pageSize ?? 4096;
  const second = parseMeta(await file.read(pageSize, metaBytes), pageSize);
  return first === undefined || second === undefined ? (first ?? second) : newerOf(first, second);
}

/** Returns the leaf that would have `key`, or undefined if the path to it is corrupt. */
async function readLeafOf(file: ReadableFile, meta: LmdbMeta, key: Buffer): Promise<Buffer | undefined> {
  const { main, pageSize, lastPage } = meta;
  let page = main.root ?? 0;
  for (let level = main.depth; level > 0 && page >= 2 && page <= lastPage; level--) {
    const bytes = await file.read(page * pageSize, pageSize);
    const isComplete = bytes.length === pageSize;
    if (!isComplete || findFault(bytes, level === 1, { from: undefined, to: undefined }, compareBytes))
      return undefined;
    if (level === 1) return bytes;
    page = childAt(bytes, nodeFor(bytes, key));
  }
  return undefined;
}

/** Returns the offset of the last node that is not above `key`, or of the first one. */
function nodeFor(page: Buffer, key: Buffer): number {
  let i = 0;
  while (i + 1 < nodeCount(page) && compareKey(page, nodeOffset(page, i + 1), key) <= 0) i++;
  return nodeOffset(page, i);
}
