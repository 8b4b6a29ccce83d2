/**
 * Parses the two meta pages of a data file without lmdb. Each commit overwrites the older one, and
 * the one with the higher transaction id is current.
 *
 * | offset | bytes | content |
 * |---|---|---|
 * | 0 | 8 | page number, 0 or 1 |
 * | 18 | 2 | page flags, 8 for a meta page |
 * | 24 | 4 | 0xbeefc0de |
 * | 28 | 4 | format version, 2 |
 * | 48 | 48 | the free page tree; its first 4 bytes are the page size |
 * | 96 | 48 | the main tree |
 * | 144 | 8 | last page used |
 * | 152 | 8 | transaction id |
 *
 * The two pages have consecutive transaction ids and agree on all constant fields. A tree record
 * has its flags at offset 4 and its depth at 6 (2 bytes each). From offset 8, it has the branch,
 * leaf and overflow page counts, the entry count and the root page (8 bytes each).
 */
import { hasNumber, headerBytes } from './page.ts';
import type { ReadableFile } from './page-reader.ts';
import type { ReadAt } from './read-at.ts';

/** The fields of a tree in a meta page. */
export interface TreeMeta {
  readonly depth: number;
  readonly branches: number;
  readonly leaves: number;
  readonly overflows: number;
  readonly entries: number;
  /** The root page, or undefined for an empty tree. */
  readonly root: number | undefined;
}

/** The contents of a meta page. */
export interface LmdbMeta {
  /** File offset of the meta page. */
  readonly offset: number;
  readonly pageSize: number;
  /** The flags of both trees, which are fixed when the file is created. */
  readonly flags: readonly [free: number, main: number];
  readonly free: TreeMeta;
  readonly main: TreeMeta;
  readonly lastPage: number;
  readonly transaction: bigint;
}

/**
 * A flag of the free tree that marks a commit made with overlapping sync, which is lmdb-js's
 * default.
 */
const overlappingSync = 0x1000;
/** Number of meaningful bytes in a meta page. */
export const metaBytes = 160;
/** Offset of the transaction id in a meta page. */
export const transactionAt = 152;
const noPage = 0xffff_ffff_ffff_ffffn;
/** An upper bound for plausible page numbers, far beyond any real disk. */
const pagesMax = 2 ** 40;

/**
 * Returns the current meta page, and reports a corrupt one to `sink`. Returns undefined if neither
 * is usable or the newer one cannot be determined.
 */
export async function readLmdbMeta(
  file: ReadableFile,
  sink: { onProblem(offset: number, reason: string): void; readonly acceptsPreviousCommit?: boolean },
): Promise<LmdbMeta | undefined> {
  const first = parseMeta(await file.read(0, metaBytes), 0);
  // Both pages record the page size. If the first is corrupt, assume the usual size.
  const pageSize = first?.pageSize ?? 4096;
  const second = parseMeta(await file.read(pageSize, metaBytes), pageSize);
  if (first === undefined) sink.onProblem(0, 'not an lmdb data file: the first meta page is corrupt');
  if (second === undefined) sink.onProblem(pageSize, 'not an lmdb data file: the second meta page is corrupt');
  if (first !== undefined && second !== undefined) {
    const contradiction =
      contradictionOf(first, second) ??
      (sink.acceptsPreviousCommit === true ? undefined : await wrongOrderOf(file, first, second));
    if (contradiction !== undefined) {
      sink.onProblem(0, contradiction);
      return undefined;
    }
  }
  const newest = first !== undefined && second !== undefined ? newerOf(first, second) : (first ?? second);
  if (newest !== undefined && newest.lastPage * newest.pageSize > (await file.size()) + gapBytesMax) {
    sink.onProblem(newest.offset, `the last page is ${newest.lastPage}, far beyond the end of the file`);
    return undefined;
  }
  return newest;
}

/** Returns whether a file has at least one valid meta page. The rest of it may be corrupt. */
export async function isLmdbFile(file: ReadableFile): Promise<boolean> {
  for (const offset of [0, 4096]) {
    if (parseMeta(await file.read(offset, metaBytes), offset) !== undefined) return true;
  }
  return false;
}

/** Reads the meta page at `offset`, or returns undefined if it is invalid. */
export function metaAt(read: ReadAt, offset: number): LmdbMeta | undefined {
  const bytes = Buffer.allocUnsafe(metaBytes);
  read(bytes, 0, metaBytes, offset);
  return parseMeta(bytes, offset);
}

/** Returns the meta page of the last commit, or undefined unless both are valid. */
export function newestMetaOf(read: ReadAt): LmdbMeta | undefined {
  const first = metaAt(read, 0);
  const second = first && metaAt(read, first.pageSize);
  return first && second && newerOf(first, second);
}

/** Returns the meta page of the later transaction. */
export function newerOf(first: LmdbMeta, second: LmdbMeta): LmdbMeta {
  return second.transaction > first.transaction ? second : first;
}

/** Returns the reason why the two meta pages cannot come from consecutive commits, if any. */
function contradictionOf(first: LmdbMeta, second: LmdbMeta): string | undefined {
  const apart = second.transaction - first.transaction;
  if (apart !== 1n && apart !== -1n) {
    return `the meta pages have nonconsecutive transaction ids ${first.transaction} and ${second.transaction}`;
  }
  const isAlike =
    first.pageSize === second.pageSize &&
    first.flags.every((flags, i) => (flags | overlappingSync) === (second.flags[i]! | overlappingSync));
  return isAlike ? undefined : 'the meta pages contradict each other';
}

/**
 * Detects a flipped bit that leaves the transaction ids consecutive, but swaps their order. Each page records the
 * transaction that wrote it, so the root of the seemingly older commit is then one transaction ahead. A transaction,
 * even an interrupted one, reuses no page of the two commits before it. The only other cause is a failed write of a
 * meta page, after which lmdb stores the new roots with the old id, until the next commit.
 */
async function wrongOrderOf(file: ReadableFile, first: LmdbMeta, second: LmdbMeta): Promise<string | undefined> {
  const newer = newerOf(first, second);
  const older = newer === first ? second : first;
  const [newerId, olderId] = [await rootTransactionOf(file, newer), await rootTransactionOf(file, older)];
  if (newerId === undefined || olderId !== newerId + 1n) return undefined;
  return (
    `a meta page has a corrupt transaction id: the ids are ${older.transaction} and ${newer.transaction}, ` +
    `but their root pages have ${olderId} and ${newerId}`
  );
}

/** Returns the id of the transaction that wrote the root of the main tree, or undefined if it cannot be read. */
async function rootTransactionOf(file: ReadableFile, { main, pageSize }: LmdbMeta): Promise<bigint | undefined> {
  if (main.root === undefined || main.root * pageSize + headerBytes > (await file.size())) return undefined;
  const header = await file.read(main.root * pageSize, headerBytes);
  return hasNumber(header, main.root) ? header.readBigUInt64LE(8) : undefined;
}

/**
 * Trailing free pages may be missing from the file. A larger gap is corruption and must not cause a
 * huge allocation.
 */
const gapBytesMax = 2 ** 34;

/** Parses the meta page at `offset` of a data file, or returns undefined if it is invalid. */
export function parseMeta(bytes: Buffer, offset: number): LmdbMeta | undefined {
  const isMeta =
    bytes.length === metaBytes &&
    bytes.readBigUInt64LE(0) === (offset === 0 ? 0n : 1n) &&
    bytes.readUInt16LE(18) === 0x08 &&
    bytes.readUInt32LE(24) === 0xbeefc0de &&
    bytes.readUInt32LE(28) === 2;
  if (!isMeta) return undefined;
  const pageSize = bytes.readUInt32LE(48);
  const isPower = pageSize >= 256 && pageSize <= 0x10000 && (pageSize & (pageSize - 1)) === 0;
  const lastPage = Number(bytes.readBigUInt64LE(144));
  if (!isPower || lastPage > pagesMax || (offset > 0 && offset !== pageSize)) return undefined;
  return {
    offset,
    pageSize,
    flags: [bytes.readUInt16LE(52), bytes.readUInt16LE(100)],
    free: treeAt(bytes, 48),
    main: treeAt(bytes, 96),
    lastPage,
    transaction: bytes.readBigUInt64LE(transactionAt),
  };
}

function treeAt(bytes: Buffer, at: number): TreeMeta {
  const root = bytes.readBigUInt64LE(at + 40);
  const number = (offset: number): number => Number(bytes.readBigUInt64LE(at + offset));
  return {
    depth: bytes.readUInt16LE(at + 6),
    branches: number(8),
    leaves: number(16),
    overflows: number(24),
    entries: number(32),
    root: root === noPage ? undefined : Number(root),
  };
}
