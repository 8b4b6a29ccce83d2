/**
 * Reads the write-ahead log of a stopped member of etcd, for `import`, and never changes it. See
 * etcd's server/storage/wal.
 *
 * | part | bytes | content |
 * |---|---|---|
 * | length | 8 | of the record in the lower 56 bits, little endian; 0 ends the file. The top byte is 0x80 and the count of padding bytes, or 0 |
 * | record | n | walpb.Record: type 1, crc 2, data 3; the checksum is CRC-32C over the data of all records |
 * | padding | 0–7 | up to a multiple of 8 |
 *
 * A first pass finds where the entries lie that count, because a later one replaces those of its
 * index and behind; they are read again one by one. What a crash left half written at the very end
 * was never acknowledged and is passed over. etcd does so, too, when more follows; here that is
 * damage, because a flipped bit would look alike and cost what was acknowledged.
 */

import { type Disk, type DiskFile, joinPath } from '@quorate/base';
import { Reader } from '@quorate/proto';
import type { Checksum } from '@quorate/server';
import { BackupError } from '../restore/backup-error.ts';

/** An entry as etcd has it. */
export interface EtcdEntry {
  readonly index: number;
  readonly term: number;
  /** 0 for a request, others for changes of members. */
  readonly type: number;
  readonly data: Buffer;
}

/** The result of {@link readEtcdLog}. */
export interface EtcdLog {
  /** Of the member whose log it is. */
  readonly memberId: bigint;
  /** Index of the newest snapshot that the log knows; 0 for none. */
  readonly snapshotIndex: number;
  /** The last entry; undefined when there is none behind the index asked for. */
  readonly last: { readonly index: number; readonly term: number } | undefined;
  /** The entries behind that index, or behind `after`, in order. */
  entries(after?: number): AsyncGenerator<EtcdEntry>;
  /** Those of them that change who the members are. */
  memberChanges(): AsyncGenerator<EtcdEntry>;
}

export interface EtcdLogOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly checksum: Checksum;
  /** Entries up to this index are not needed. */
  readonly after: number;
}

const RecordType = { metadata: 1, entry: 2, state: 3, crc: 4, snapshot: 5 } as const;
const recordTypes: ReadonlySet<number> = new Set(Object.values(RecordType));
/** Type of an entry that adds, removes or changes a member. */
const memberChangeType = 1;
const lengthBytes = 8;
/** A write may reach the disk in part, but never a part of a sector. */
const sectorBytes = 512;
/** Read in one go. */
const pieceBytes = 1024 * 1024;
const namePattern = /^[0-9a-f]{16}-([0-9a-f]{16})\.wal$/;

/** Rejects with BackupError when the log is damaged, or lacks entries behind `after`. */
export async function readEtcdLog(options: EtcdLogOptions): Promise<EtcdLog> {
  const { disk, directory, after } = options;
  const names = neededNames(await disk.list(directory), after);
  if (names.length === 0) throw new BackupError(`${directory} has no write-ahead log of etcd`);
  const scan = new Scan(options);
  for (const name of names) {
    const path = joinPath(directory, name);
    await withFile(disk, path, (file) => scan.read(file, { path, isLast: name === names.at(-1) }));
  }
  scan.finish();
  const { memberId, snapshotIndex, places, last } = scan;
  return {
    memberId,
    snapshotIndex,
    last,
    entries: (from = after) => entriesAt(disk, places.slice(Math.max(0, from - after))),
    memberChanges: () => {
      const changes = places.filter(({ type }) => type === memberChangeType);
      return entriesAt(disk, changes);
    },
  };
}

/**
 * Whether the log has its very first entry: etcd deletes files that a snapshot took the place of.
 */
export async function isWholeLog(disk: Disk, directory: string): Promise<boolean> {
  return (await disk.list(directory)).some((name) => namePattern.exec(name)?.[1] === '0'.repeat(16));
}

/** From the file on that has the entry behind `after`. */
function neededNames(all: readonly string[], after: number): string[] {
  const names = all.filter((name) => namePattern.test(name));
  const first = names.findLastIndex((name) => Number.parseInt(namePattern.exec(name)![1]!, 16) <= after + 1);
  return names.slice(Math.max(0, first));
}

interface Place {
  readonly path: string;
  readonly at: number;
  readonly sizeBytes: number;
}

interface EntryPlace extends Place {
  readonly type: number;
}

class Scan {
  memberId = 0n;
  snapshotIndex = 0;
  /** Where the entries lie behind the index asked for, without a gap. */
  readonly places: EntryPlace[] = [];
  last: EtcdLog['last'];
  readonly #after: number;
  readonly #checksum: Checksum;
  #commit = 0;
  /** Undefined before the first record, which carries the one of the file before. */
  #crc: number | undefined;

  constructor({ after, checksum }: EtcdLogOptions) {
    this.#after = after;
    this.#checksum = checksum;
  }

  async read(file: DiskFile, { path, isLast }: { readonly path: string; readonly isLast: boolean }): Promise<void> {
    const pieces = new Pieces(file, await file.size());
    for (let at = 0; at + lengthBytes <= pieces.sizeBytes; ) {
      const { recordBytes, paddingBytes } = frameOf(await pieces.read(at, lengthBytes));
      const start = at + lengthBytes;
      const end = start + recordBytes + paddingBytes;
      const frame = end > pieces.sizeBytes ? undefined : await pieces.read(start, end - start);
      const record = frame === undefined ? undefined : recordOf(frame.subarray(0, recordBytes));
      const fields = record === undefined ? undefined : this.#soundFieldsOf(record);
      if (recordBytes === 0 || record === undefined || fields === undefined) {
        const isEnd =
          recordBytes === 0 || (isLast && frame !== undefined && isTorn(frame.subarray(0, recordBytes), start));
        if (isEnd && (await pieces.isZeroFrom(end))) return;
        throw new BackupError(
          `${path} is damaged at offset ${at}; start etcd on the directory again, which may repair it, or import another member`,
        );
      }
      this.#take(record.type, fields.numbers, { path, at: start, sizeBytes: recordBytes });
      at = end;
    }
  }

  /** Throws BackupError when entries are missing that were committed. */
  finish(): void {
    const lastIndex = this.#after + this.places.length;
    if (this.#commit > lastIndex) {
      throw incomplete(`it ends at entry ${lastIndex}, but ${this.#commit} were committed`);
    }
  }

  /** The fields of a record's data; undefined when the record is damaged. */
  #soundFieldsOf({ type, crc, data }: EtcdRecord): Fields | undefined {
    if (type === RecordType.crc) {
      const isNext = this.#crc === undefined || this.#crc === crc;
      this.#crc = crc;
      return isNext ? fieldsOf(data) : undefined;
    }
    // The checksum does not cover the type.
    if (this.#crc === undefined || !recordTypes.has(type)) return undefined;
    const sum = this.#checksum(data, this.#crc) >>> 0;
    const fields = sum === crc ? fieldsOf(data, entryDataField) : undefined;
    if (fields === undefined || (type === RecordType.entry && !isEntry(fields))) return undefined;
    this.#crc = sum;
    return fields;
  }

  #take(type: number, fields: Fields['numbers'], place: Place): void {
    if (type === RecordType.metadata) this.memberId = fields.get(1) ?? 0n;
    if (type === RecordType.state) this.#commit = Number(fields.get(3) ?? 0n);
    if (type === RecordType.snapshot) this.snapshotIndex = Number(fields.get(1) ?? 0n);
    if (type === RecordType.entry) this.#takeEntry(fields, place);
  }

  /** Replaces the entry of its index and those behind. */
  #takeEntry(fields: Fields['numbers'], place: Place): void {
    const [type, term, index] = [1, 2, 3].map((field) => Number(fields.get(field) ?? 0n)) as [number, number, number];
    const at = index - this.#after - 1;
    if (at < 0) return;
    if (at > this.places.length) {
      throw incomplete(`it has entry ${index}, but not ${this.#after + this.places.length + 1}`);
    }
    this.places.length = at;
    this.places.push({ ...place, type });
    this.last = { index, term };
  }
}

function incomplete(reason: string): BackupError {
  return new BackupError(`the log of etcd is incomplete: ${reason}; import another member, or restore a backup`);
}

async function* entriesAt(disk: Disk, places: readonly Place[]): AsyncGenerator<EtcdEntry> {
  let path: string | undefined;
  let file: DiskFile | undefined;
  let pieces: Pieces | undefined;
  try {
    for (const place of places) {
      if (place.path !== path) {
        await file?.close();
        path = place.path;
        file = await disk.open(path, { write: false });
        pieces = new Pieces(file, await file.size());
      }
      const { data } = recordOf(await pieces!.read(place.at, place.sizeBytes))!;
      yield entryOf(fieldsOf(data, entryDataField)!);
    }
  } finally {
    await file?.close();
  }
}

/** Reads a file from front to back, more than is asked for at a time. */
class Pieces {
  readonly sizeBytes: number;
  readonly #file: DiskFile;
  #start = 0;
  #bytes: Buffer = Buffer.alloc(0);

  constructor(file: DiskFile, sizeBytes: number) {
    this.#file = file;
    this.sizeBytes = sizeBytes;
  }

  async read(at: number, length: number): Promise<Buffer> {
    if (at < this.#start || at + length > this.#start + this.#bytes.length) {
      this.#bytes = await this.#file.read(at, Math.max(length, pieceBytes));
      this.#start = at;
    }
    return this.#bytes.subarray(at - this.#start, at - this.#start + length);
  }

  /** Whether nothing was written behind `from`. */
  async isZeroFrom(from: number): Promise<boolean> {
    for (let at = from; at < this.sizeBytes; at += pieceBytes) {
      const piece = await this.#file.read(at, Math.min(pieceBytes, this.sizeBytes - at));
      if (!piece.equals(Buffer.alloc(piece.length))) return false;
    }
    return true;
  }
}

function frameOf(length: Buffer): { readonly recordBytes: number; readonly paddingBytes: number } {
  const top = length[7]!;
  return { recordBytes: length.readUIntLE(0, 6) + length[6]! * 2 ** 48, paddingBytes: top >= 0x80 ? top & 7 : 0 };
}

/** Whether a sector of the record never reached the disk. */
function isTorn(record: Buffer, start: number): boolean {
  if (record[0] !== 0 && !isAsLongAsItSays(record)) return false;
  for (let at = 0; at < record.length; ) {
    const end = Math.min(record.length, at + sectorBytes - ((start + at) % sectorBytes));
    if (record.subarray(at, end).every((byte) => byte === 0)) return true;
    at = end;
  }
  return false;
}

/**
 * False when the length before the record is damaged: the data come last, and end where it does.
 */
function isAsLongAsItSays(record: Buffer): boolean {
  const reader = new Reader(record);
  try {
    while ((reader.tag() & 7) === 0) reader.biguint();
    return reader.delimited() === record.length;
  } catch {
    // Not even their length can be read.
    return false;
  }
}

interface EtcdRecord {
  readonly type: number;
  readonly crc: number;
  readonly data: Buffer;
}

/**
 * Undefined for what is no record: the caller decides by its position whether this is damage or the
 * end of the log.
 */
function recordOf(bytes: Buffer): EtcdRecord | undefined {
  const fields = fieldsOf(bytes, 3);
  if (fields === undefined) return undefined;
  const { numbers, data } = fields;
  return { type: Number(numbers.get(1) ?? 0n), crc: Number(numbers.get(2) ?? 0n), data };
}

/** Where a raftpb.Entry of etcd's has its data; its fields have other numbers than ours. */
const entryDataField = 4;

function entryOf({ numbers, data }: Fields): EtcdEntry {
  const numberOf = (field: number): number => Number(numbers.get(field) ?? 0n);
  return { type: numberOf(1), term: numberOf(2), index: numberOf(3), data };
}

/**
 * False for the state of a member whose record has the type of an entry: it looks like a change of
 * members without a member.
 */
function isEntry(fields: Fields): boolean {
  const { type, data } = entryOf(fields);
  return type === 0 || (type <= 2 && data.length > 0);
}

/** The fields of a message that are numbers, and one that is bytes. */
interface Fields {
  readonly numbers: ReadonlyMap<number, bigint>;
  readonly data: Buffer;
}

/** Undefined for what is no message. */
function fieldsOf(bytes: Buffer, dataField = 0): Fields | undefined {
  const reader = new Reader(bytes);
  const numbers = new Map<number, bigint>();
  let data: Buffer = Buffer.alloc(0);
  try {
    while (reader.pos < bytes.length) {
      const tag = reader.tag();
      if ((tag & 7) === 0) numbers.set(tag >>> 3, reader.biguint());
      else if (tag === dataField * 8 + 2) data = reader.bytes();
      else reader.skip(tag);
    }
  } catch {
    return undefined;
  }
  return { numbers, data };
}

/** Opens a file for reading, and closes it when `use` is done with it. */
export async function withFile<T>(disk: Disk, path: string, use: (file: DiskFile) => Promise<T>): Promise<T> {
  const file = await disk.open(path, { write: false });
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}
