/**
 * Reads and writes `db.index`, a saved copy of the in-memory key index. It is written periodically
 * and at shutdown. The next startup, even after a crash, loads it instead of scanning the rows that
 * it covers.
 *
 * The file records its position in the Raft log. Applying the same entries yields the same index,
 * so the file is valid for every later state of this data directory until a compaction passes its
 * revision. A stale or corrupt file is ignored, so it does not need to be synced.
 *
 * | bytes | content |
 * |---|---|
 * | 0–3, 4–7 | length and CRC-32C of the first part, little endian |
 * | 8– | the first part: the position, as JSON |
 * | … | an empty part, where version 0.5.0 stops reading |
 * | … | one part per piece of the index (packages/mvcc/src/index/index-image.ts), then an empty part |
 */
import { readConsistentIndex } from '@quorate/apply';
import type { Backend } from '@quorate/backend';
import { type DiskFile, formatId, nextTurn } from '@quorate/base';
import { readCompactionMarks, SavedIndex } from '@quorate/mvcc';
import type { Runtime } from '../runtime.ts';
import { storeName } from '../snapshots/snapshotter.ts';

const fileName = `${storeName}.index`;
/** Temporary names: while the file is being written, and while a startup is using it. */
const unfinishedName = `${fileName}.new`;
const takenName = `${fileName}.taken`;
/** Format version. Increment it when the encoding of the pieces changes. */
const format = 2;
const headBytes = 8;

export type IndexFileRuntime = Pick<Runtime, 'checksum' | 'clock' | 'disk' | 'logger'>;

/** Identifies the store state that an index was saved from. */
export interface IndexPosition {
  /** Incarnation of the data directory. */
  readonly incarnation: string;
  /** Index of the last applied entry. */
  readonly index: number;
  readonly term: number;
  /** The last finished compaction. Versions up to 0.7.0 require it to match the store's. */
  readonly compacted: number;
}

export function positionOf(backend: Pick<Backend, 'get' | 'range'>, incarnation: bigint): IndexPosition {
  const { finished } = readCompactionMarks(backend);
  return { incarnation: formatId(incarnation), ...readConsistentIndex(backend), compacted: finished };
}

/**
 * Whether the saved index is a valid starting point for this store. A compaction up to the index's
 * revision can be replayed on the index. A later one cannot, because it may have removed the
 * tombstone of a key that the index still has.
 */
export function fits({ position, index }: FoundIndex, backend: Backend, incarnation: bigint): boolean {
  const store = positionOf(backend, incarnation);
  return (
    position.incarnation === store.incarnation &&
    readCompactionMarks(backend).scheduled <= index.revision &&
    (position.index < store.index || (position.index === store.index && position.term === store.term))
  );
}

/**
 * Writes the index file and resolves with whether it succeeded. `shouldContinue` is called after
 * each piece, including the last, and cancels the write by returning false.
 */
export async function writeIndexFile(
  runtime: IndexFileRuntime,
  position: IndexPosition,
  pieces: Iterable<Buffer | undefined>,
  shouldContinue: () => boolean | Promise<boolean> = async () => {
    await nextTurn(runtime.clock);
    return true;
  },
): Promise<boolean> {
  const { disk, logger } = runtime;
  try {
    await disk.remove(unfinishedName);
    const file = await disk.create(unfinishedName);
    const isComplete = await writeAll(new PartWriter(file, runtime), position, pieces, shouldContinue).finally(() =>
      file.close(),
    );
    if (isComplete) await disk.rename(unfinishedName, fileName);
    else await disk.remove(unfinishedName);
    return isComplete;
  } catch (error) {
    logger.warn('failed to save the key index; the next startup will be slower', { reason: String(error) });
    await disk.remove(unfinishedName).catch(() => {});
    return false;
  }
}

async function writeAll(
  writer: PartWriter,
  { incarnation, index, term, compacted }: IndexPosition,
  pieces: Iterable<Buffer | undefined>,
  shouldContinue: () => boolean | Promise<boolean>,
): Promise<boolean> {
  await writer.write(Buffer.from(JSON.stringify({ format, incarnation, index, term, compacted })));
  await writer.write(Buffer.alloc(0));
  for (const piece of pieces) {
    if (piece !== undefined) await writer.write(piece);
    if (!(await shouldContinue())) return false;
  }
  await writer.write(Buffer.alloc(0));
  return true;
}

/** An index loaded from its file. */
export interface FoundIndex {
  readonly position: IndexPosition;
  readonly index: SavedIndex;
}

/**
 * Loads the index file if it exists and is intact. The file is renamed until {@link keepIndexFile}
 * is called, so that it is not used again after a failed startup.
 */
export async function takeIndexFile(runtime: IndexFileRuntime): Promise<FoundIndex | undefined> {
  const { disk, logger } = runtime;
  await disk.remove(takenName);
  if (!(await disk.exists(fileName))) return undefined;
  await disk.rename(fileName, takenName);
  try {
    const file = await disk.open(takenName, { write: false });
    const found = await readIndex(file, runtime).finally(() => file.close());
    if (found === undefined) logger.info('saved key index is incomplete; rebuilding it from the store');
    return found;
  } catch (error) {
    logger.warn('failed to read the saved key index; rebuilding it from the store', { reason: String(error) });
    return undefined;
  }
}

/** Restores the file's name after a successful startup, so that the next one can use it too. */
export async function keepIndexFile({ disk }: IndexFileRuntime): Promise<void> {
  await disk.rename(takenName, fileName);
}

/** Removes the index file. Called when the store is replaced. */
export async function removeIndexFile({ disk }: Pick<IndexFileRuntime, 'disk'>): Promise<void> {
  for (const name of [fileName, takenName, unfinishedName]) await disk.remove(name);
}

/** Parses the index file. Resolves with undefined if it is truncated or corrupt. */
async function readIndex(file: DiskFile, { checksum }: IndexFileRuntime): Promise<FoundIndex | undefined> {
  const size = await file.size();
  let at = headBytes;
  let head = await file.read(0, headBytes);
  const next = async (): Promise<Buffer | undefined> => {
    if (head.length < headBytes) return undefined;
    const length = head.readUInt32LE(0);
    if (at + length > size) return undefined;
    // Read the next part's header in the same call.
    const bytes = await file.read(at, length + headBytes);
    const part = bytes.subarray(0, length);
    if (checksum(part, 0) >>> 0 !== head.readUInt32LE(4)) return undefined;
    head = bytes.subarray(length);
    at += length + headBytes;
    return part;
  };
  const position = parsePosition(await next());
  if (position === undefined || (await next())?.length !== 0) return undefined;
  const index = new SavedIndex();
  for (let piece = await next(); piece !== undefined; piece = await next()) {
    if (piece.length === 0) return { position, index };
    index.add(piece);
  }
  return undefined;
}

function parsePosition(part: Buffer | undefined): IndexPosition | undefined {
  if (part === undefined) return undefined;
  const position = JSON.parse(part.toString()) as IndexPosition & { readonly format: number };
  return position.format === format ? position : undefined;
}

/** Appends length-prefixed, checksummed parts to a file. */
class PartWriter {
  readonly #file: DiskFile;
  readonly #checksum: IndexFileRuntime['checksum'];
  #end = 0;

  constructor(file: DiskFile, { checksum }: IndexFileRuntime) {
    this.#file = file;
    this.#checksum = checksum;
  }

  async write(part: Buffer): Promise<void> {
    const head = Buffer.allocUnsafe(headBytes);
    head.writeUInt32LE(part.length, 0);
    head.writeUInt32LE(this.#checksum(part, 0) >>> 0, 4);
    await this.#file.write(this.#end, head);
    await this.#file.write(this.#end + headBytes, part);
    this.#end += headBytes + part.length;
  }
}
