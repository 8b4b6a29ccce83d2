/**
 * Reads a store's format before verifying it, because data from a later version could look like
 * corruption. All versions guarantee that the format row is the first row in the file and uses the
 * current checksum.
 */
import { keyFromBytes } from '@quorate/base';
import { assertKnownFormat, formatBucket, formatKey } from '../../format.ts';
import { valueIn } from '../../row-checksum.ts';
import { assertSupportedPlatform } from '../platform.ts';
import { type LmdbMeta, metaBytes, newerOf, parseMeta } from './meta.ts';
import { childAt, compareBytes, findFault, isLarge, keyAt, nodeOffset } from './page.ts';
import type { ReadableFile } from './page-reader.ts';

/**
 * Throws UnsupportedError if a later version wrote the store in `file`, and StorageError if it is
 * unreadable on a system whose lmdb writes another layout. Checks nothing else.
 */
export async function assertKnownFileFormat(file: ReadableFile): Promise<void> {
  const meta = await readNewestMeta(file);
  if (meta === undefined) assertSupportedPlatform();
  else assertKnownFormat(await readFormatRow(file, meta));
}

/** Returns the format row, or undefined if it is missing or corrupt. */
async function readFormatRow(file: ReadableFile, meta: LmdbMeta): Promise<string | undefined> {
  const leaf = await readFirstLeaf(file, meta);
  if (leaf === undefined) return undefined;
  const node = nodeOffset(leaf, 0);
  const key = keyAt(leaf, node);
  const isFormat = leaf[key.at] === formatBucket.id && keyFromBytes(leaf.subarray(key.at + 1, key.end)) === formatKey;
  if (!isFormat || isLarge(leaf, node)) return undefined;
  const stored = leaf.subarray(key.end, key.end + leaf.readUInt32LE(node));
  return valueIn(formatBucket.id, formatKey, stored)?.toString('latin1');
}

async function readNewestMeta(file: ReadableFile): Promise<LmdbMeta | undefined> {
  const first = parseMeta(await file.read(0, metaBytes), 0);
  const pageSize = first?.pageSize ?? 4096;
  const second = parseMeta(await file.read(pageSize, metaBytes), pageSize);
  return first === undefined || second === undefined ? (first ?? second) : newerOf(first, second);
}

/** Returns the leftmost leaf, or undefined if the path to it is corrupt. */
async function readFirstLeaf(file: ReadableFile, meta: LmdbMeta): Promise<Buffer | undefined> {
  const { main, pageSize, lastPage } = meta;
  let page = main.root ?? 0;
  for (let level = main.depth; level > 0 && page >= 2 && page <= lastPage; level--) {
    const bytes = await file.read(page * pageSize, pageSize);
    const isComplete = bytes.length === pageSize;
    if (!isComplete || findFault(bytes, level === 1, { from: undefined, to: undefined }, compareBytes))
      return undefined;
    if (level === 1) return bytes;
    page = childAt(bytes, nodeOffset(bytes, 0));
  }
  return undefined;
}
