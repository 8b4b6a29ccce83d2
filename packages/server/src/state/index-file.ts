/**
 * Saves the key index for the next start, in the file `db.index`, now and then while a member runs
 * and when it is stopped. That start reads it in place of all rows that were there then, also
 * after a kill. Who decides when: `index-keeper.ts`.
 *
 * The file names the place in the log that it is of. Members that have applied the same have the
 * same index, so it fits every later state of this data directory, until a compaction goes beyond
 * its revision. A file that does not fit, or is not as it was written, is passed over. So it need
 * not be synced.
 *
 * | bytes | content |
 * |---|---|
 * | 0–3, 4–7 | length and CRC-32C of the first part, little endian |
 * | 8– | the first part: the place, as text |
 * | … | an empty part, where members of 0.5.0 stop reading |
 * | … | in the same way each piece of the index (packages/mvcc/src/index/index-image.ts), and at the end an empty part |
 */
import { readConsistentIndex } from '@quorate/apply';
import type { Backend } from '@quorate/backend';
import { type DiskFile, formatId, nextTurn } from '@quorate/base';
import { readCompactionMarks, SavedIndex } from '@quorate/mvcc';
import type { Runtime } from '../runtime.ts';
import { storeName } from '../snapshots/snapshotter.ts';

const fileName = `${storeName}.index`;
/** The file while it is written, and while a start that uses it is not over. */
const unfinishedName = `${fileName}.new`;
const takenName = `${fileName}.taken`;
/** Changes with what is in the pieces. */
const format = 2;
const headBytes = 8;

export type IndexFileRuntime = Pick<Runtime, 'checksum' | 'clock' | 'disk' | 'logger'>;

/** What the index of a store depends on. */
export interface IndexPlace {
  /** Of the data directory. */
  readonly incarnation: string;
  /** The last entry applied. */
  readonly index: number;
  readonly term: number;
  /** The last compaction that was complete: members of 0.7.0 and earlier need the same one. */
  readonly compacted: number;
}

export function placeOf(backend: Pick<Backend, 'get' | 'range'>, incarnation: bigint): IndexPlace {
  const { finished } = readCompactionMarks(backend);
  return { incarnation: formatId(incarnation), ...readConsistentIndex(backend), compacted: finished };
}

/**
 * Whether the store has all that the index in the file has, and the rest behind it. What a
 * compaction up to the revision of the index has removed from the store is removed from the index,
 * too; of a later one, the deletion of a key may be gone that the index has.
 */
export function fits({ place, index }: FoundIndex, backend: Backend, incarnation: bigint): boolean {
  const store = placeOf(backend, incarnation);
  return (
    place.incarnation === store.incarnation &&
    readCompactionMarks(backend).scheduled <= index.revision &&
    (place.index < store.index || (place.index === store.index && place.term === store.term))
  );
}

/**
 * Writes the pieces of an index; `isGood` is asked behind each, and before the file gets its name.
 * Resolves with whether it has it.
 */
export async function writeIndexFile(
  runtime: IndexFileRuntime,
  place: IndexPlace,
  pieces: Iterable<Buffer | undefined>,
  isGood: () => boolean | Promise<boolean> = async () => {
    await nextTurn(runtime.clock);
    return true;
  },
): Promise<boolean> {
  const { disk, logger } = runtime;
  try {
    await disk.remove(unfinishedName);
    const file = await disk.create(unfinishedName);
    const isWhole = await writeAll(new PartWriter(file, runtime), place, pieces, isGood).finally(() => file.close());
    if (isWhole) await disk.rename(unfinishedName, fileName);
    else await disk.remove(unfinishedName);
    return isWhole;
  } catch (error) {
    logger.warn('failed to save the key index; the next startup will be slower', { reason: String(error) });
    await disk.remove(unfinishedName).catch(() => {});
    return false;
  }
}

async function writeAll(
  writer: PartWriter,
  { incarnation, index, term, compacted }: IndexPlace,
  pieces: Iterable<Buffer | undefined>,
  isGood: () => boolean | Promise<boolean>,
): Promise<boolean> {
  await writer.write(Buffer.from(JSON.stringify({ format, incarnation, index, term, compacted })));
  await writer.write(Buffer.alloc(0));
  for (const piece of pieces) {
    if (piece !== undefined) await writer.write(piece);
    if (!(await isGood())) return false;
  }
  await writer.write(Buffer.alloc(0));
  return true;
}

/** An index that was written down. */
export interface FoundIndex {
  readonly place: IndexPlace;
  readonly index: SavedIndex;
}

/**
 * Reads the file, if there is one that is whole. It has another name until {@link keepIndexFile}: a
 * start that ends before leaves none to the next one.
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

/** The start has used the file that it took: the next one may do so as well. */
export async function keepIndexFile({ disk }: IndexFileRuntime): Promise<void> {
  await disk.rename(takenName, fileName);
}

/** Removes the file: another store takes the place of the one that it is of. */
export async function removeIndexFile({ disk }: Pick<IndexFileRuntime, 'disk'>): Promise<void> {
  for (const name of [fileName, takenName, unfinishedName]) await disk.remove(name);
}

/** Undefined when something is missing, or other than it was written. */
async function readIndex(file: DiskFile, { checksum }: IndexFileRuntime): Promise<FoundIndex | undefined> {
  const size = await file.size();
  let at = headBytes;
  let head = await file.read(0, headBytes);
  const next = async (): Promise<Buffer | undefined> => {
    if (head.length < headBytes) return undefined;
    const length = head.readUInt32LE(0);
    if (at + length > size) return undefined;
    // With the head of the next one.
    const bytes = await file.read(at, length + headBytes);
    const part = bytes.subarray(0, length);
    if (checksum(part, 0) >>> 0 !== head.readUInt32LE(4)) return undefined;
    head = bytes.subarray(length);
    at += length + headBytes;
    return part;
  };
  const place = placeIn(await next());
  if (place === undefined || (await next())?.length !== 0) return undefined;
  const index = new SavedIndex();
  for (let piece = await next(); piece !== undefined; piece = await next()) {
    if (piece.length === 0) return { place, index };
    index.add(piece);
  }
  return undefined;
}

function placeIn(part: Buffer | undefined): IndexPlace | undefined {
  if (part === undefined) return undefined;
  const place = JSON.parse(part.toString()) as IndexPlace & { readonly format: number };
  return place.format === format ? place : undefined;
}

/** Writes one part behind the other. */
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
