/**
 * Reads the write-ahead log of a stopped etcd member, without modifying it. The format is defined
 * in etcd's server/storage/wal.
 *
 * | part | bytes | content |
 * |---|---|---|
 * | length | 8 | record length in the lower 56 bits, little endian; 0 ends the file. The top byte is 0x80 plus the padding length, or 0 |
 * | record | n | walpb.Record: type 1, crc 2, data 3; the checksum is a running CRC-32C over the data of all records |
 * | padding | 0–7 | up to a multiple of 8 |
 *
 * A later entry overwrites earlier ones from its index on, so a first pass locates the surviving
 * entries, which are then read one by one. A torn write at the very end was never acknowledged and
 * is skipped. etcd also skips one that is followed by more data. This reader treats that as
 * corruption, because a flipped bit would look the same and lose acknowledged writes.
 */

import { type Disk, type DiskFile, joinPath } from '@quorate/base';
import { Reader } from '@quorate/proto';
import type { Checksum } from '@quorate/server';
import { BackupError } from '../backup-error.ts';

/** A raft entry in etcd's WAL. */
export interface EtcdEntry {
  readonly index: number;
  readonly term: number;
  /** 0 for a request; other values are configuration changes. */
  readonly type: number;
  readonly data: Buffer;
}

/** The result of {@link readEtcdLog}. */
export interface EtcdLog {
  /** ID of the member that wrote the WAL. */
  readonly memberId: bigint;
  /** Index of the latest snapshot record in the WAL, or 0. */
  readonly snapshotIndex: number;
  /** The last entry, or undefined if there is none after {@link EtcdLogOptions.after}. */
  readonly last: { readonly index: number; readonly term: number } | undefined;
  /** Yields the entries after the given index in order; by default, all that were requested. */
  entries(after?: number): AsyncGenerator<EtcdEntry>;
  /** Yields only the membership changes. */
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
/** Type of an entry that adds, removes or updates a member. */
const memberChangeType = 1;
const lengthBytes = 8;
/** Sector writes are atomic, but a larger write can be torn. */
const sectorBytes = 512;
/** Size of each read. */
const chunkBytes = 1024 * 1024;
const namePattern = /^[0-9a-f]{16}-([0-9a-f]{16})\.wal$/;

/** Rejects with BackupError if the WAL is corrupt or is missing entries after `after`. */
export async function readEtcdLog(options: EtcdLogOptions): Promise<EtcdLog> {
  const { disk, directory, after } = options;
  const names = neededNames(await disk.list(directory), after);
  if (names.length === 0) throw new BackupError(`${directory} contains no etcd write-ahead log`);
  const scan = new Scan(options);
  for (const name of names) {
    const path = joinPath(directory, name);
    await withFile(disk, path, (file) => scan.read(file, { path, isLast: name === names.at(-1) }));
  }
  scan.finish();
  const { memberId, snapshotIndex, locations, last } = scan;
  return {
    memberId,
    snapshotIndex,
    last,
    entries: (from = after) => entriesAt(disk, locations.slice(Math.max(0, from - after))),
    memberChanges: () => {
      const changes = locations.filter(({ type }) => type === memberChangeType);
      return entriesAt(disk, changes);
    },
  };
}

/** Whether the WAL still has its first entry. etcd purges segments that a snapshot covers. */
export async function hasFirstSegment(disk: Disk, directory: string): Promise<boolean> {
  return (await disk.list(directory)).some((name) => namePattern.exec(name)?.[1] === '0'.repeat(16));
}

/** Returns the segment names, starting with the one that holds entry `after + 1`. */
function neededNames(all: readonly string[], after: number): string[] {
  const names = all.filter((name) => namePattern.test(name));
  const first = names.findLastIndex((name) => Number.parseInt(namePattern.exec(name)![1]!, 16) <= after + 1);
  return names.slice(Math.max(0, first));
}

interface RecordLocation {
  readonly path: string;
  readonly at: number;
  readonly sizeBytes: number;
}

interface EntryLocation extends RecordLocation {
  readonly type: number;
}

class Scan {
  memberId = 0n;
  snapshotIndex = 0;
  /** Locations of the consecutive entries after the requested index. */
  readonly locations: EntryLocation[] = [];
  last: EtcdLog['last'];
  readonly #after: number;
  readonly #checksum: Checksum;
  #commit = 0;
  /** Running checksum. Undefined until the first record supplies that of the previous segment. */
  #crc: number | undefined;

  constructor({ after, checksum }: EtcdLogOptions) {
    this.#after = after;
    this.#checksum = checksum;
  }

  async read(file: DiskFile, { path, isLast }: { readonly path: string; readonly isLast: boolean }): Promise<void> {
    const reader = new BufferedReader(file, await file.size());
    for (let at = 0; at + lengthBytes <= reader.sizeBytes; ) {
      const { recordBytes, paddingBytes } = frameOf(await reader.read(at, lengthBytes));
      const start = at + lengthBytes;
      const end = start + recordBytes + paddingBytes;
      const frame = end > reader.sizeBytes ? undefined : await reader.read(start, end - start);
      const record = frame === undefined ? undefined : recordOf(frame.subarray(0, recordBytes));
      const fields = record === undefined ? undefined : this.#verifiedFieldsOf(record);
      if (recordBytes === 0 || record === undefined || fields === undefined) {
        const isEnd =
          recordBytes === 0 || (isLast && frame !== undefined && isTorn(frame.subarray(0, recordBytes), start));
        if (isEnd && (await reader.isZeroFrom(end))) return;
        throw new BackupError(
          `${path} is corrupt at offset ${at}; restart etcd on the directory, which may repair it, or import another member`,
        );
      }
      this.#take(record.type, fields.numbers, { path, at: start, sizeBytes: recordBytes });
      at = end;
    }
  }

  /** Throws BackupError if committed entries are missing. */
  finish(): void {
    const lastIndex = this.#after + this.locations.length;
    if (this.#commit > lastIndex) {
      throw incomplete(`it ends at entry ${lastIndex}, but ${this.#commit} were committed`);
    }
  }

  /** Returns the fields of a record's data, or undefined if the record is corrupt. */
  #verifiedFieldsOf({ type, crc, data }: EtcdRecord): Fields | undefined {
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

  #take(type: number, fields: Fields['numbers'], location: RecordLocation): void {
    if (type === RecordType.metadata) this.memberId = fields.get(1) ?? 0n;
    if (type === RecordType.state) this.#commit = Number(fields.get(3) ?? 0n);
    if (type === RecordType.snapshot) this.snapshotIndex = Number(fields.get(1) ?? 0n);
    if (type === RecordType.entry) this.#takeEntry(fields, location);
  }

  /** Adds an entry, discarding existing entries from its index on. */
  #takeEntry(fields: Fields['numbers'], location: RecordLocation): void {
    const [type, term, index] = [1, 2, 3].map((field) => Number(fields.get(field) ?? 0n)) as [number, number, number];
    const at = index - this.#after - 1;
    if (at < 0) return;
    if (at > this.locations.length) {
      throw incomplete(`it has entry ${index}, but not ${this.#after + this.locations.length + 1}`);
    }
    this.locations.length = at;
    this.locations.push({ ...location, type });
    this.last = { index, term };
  }
}

function incomplete(reason: string): BackupError {
  return new BackupError(`etcd's write-ahead log is incomplete: ${reason}; import another member, or restore a backup`);
}

async function* entriesAt(disk: Disk, locations: readonly RecordLocation[]): AsyncGenerator<EtcdEntry> {
  let path: string | undefined;
  let file: DiskFile | undefined;
  let reader: BufferedReader | undefined;
  try {
    for (const location of locations) {
      if (location.path !== path) {
        await file?.close();
        path = location.path;
        file = await disk.open(path, { write: false });
        reader = new BufferedReader(file, await file.size());
      }
      const { data } = recordOf(await reader!.read(location.at, location.sizeBytes))!;
      yield entryOf(fieldsOf(data, entryDataField)!);
    }
  } finally {
    await file?.close();
  }
}

/** Reads a file sequentially, with read-ahead. */
class BufferedReader {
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
      this.#bytes = await this.#file.read(at, Math.max(length, chunkBytes));
      this.#start = at;
    }
    return this.#bytes.subarray(at - this.#start, at - this.#start + length);
  }

  /** Whether the file contains only zeros from offset `from` on. */
  async isZeroFrom(from: number): Promise<boolean> {
    for (let at = from; at < this.sizeBytes; at += chunkBytes) {
      const chunk = await this.#file.read(at, Math.min(chunkBytes, this.sizeBytes - at));
      if (!chunk.equals(Buffer.alloc(chunk.length))) return false;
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
  if (record[0] !== 0 && !hasConsistentLength(record)) return false;
  for (let at = 0; at < record.length; ) {
    const end = Math.min(record.length, at + sectorBytes - ((start + at) % sectorBytes));
    if (record.subarray(at, end).every((byte) => byte === 0)) return true;
    at = end;
  }
  return false;
}

/** Detects a corrupt frame length: the data field is last, so it must end where the record does. */
function hasConsistentLength(record: Buffer): boolean {
  const reader = new Reader(record);
  try {
    while ((reader.tag() & 7) === 0) reader.biguint();
    return reader.delimited() === record.length;
  } catch {
    // The length of the data field is unreadable.
    return false;
  }
}

interface EtcdRecord {
  readonly type: number;
  readonly crc: number;
  readonly data: Buffer;
}

/**
 * Returns undefined for an invalid record. The caller decides from its position whether that is
 * corruption or the end of the WAL.
 */
function recordOf(bytes: Buffer): EtcdRecord | undefined {
  const fields = fieldsOf(bytes, 3);
  if (fields === undefined) return undefined;
  const { numbers, data } = fields;
  return { type: Number(numbers.get(1) ?? 0n), crc: Number(numbers.get(2) ?? 0n), data };
}

/** Number of the data field in etcd's raftpb.Entry, whose field numbers differ from ours. */
const entryDataField = 4;

function entryOf({ numbers, data }: Fields): EtcdEntry {
  const numberOf = (field: number): number => Number(numbers.get(field) ?? 0n);
  return { type: numberOf(1), term: numberOf(2), index: numberOf(3), data };
}

/**
 * Returns false for a HardState record mislabeled as an entry, which parses as a configuration
 * change without data.
 */
function isEntry(fields: Fields): boolean {
  const { type, data } = entryOf(fields);
  return type === 0 || (type <= 2 && data.length > 0);
}

/** The varint fields of a protobuf message, and one bytes field. */
interface Fields {
  readonly numbers: ReadonlyMap<number, bigint>;
  readonly data: Buffer;
}

/** Returns undefined if `bytes` is not a valid protobuf message. */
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

/** Opens a file for reading, and closes it when `use` settles. */
export async function withFile<T>(disk: Disk, path: string, use: (file: DiskFile) => Promise<T>): Promise<T> {
  const file = await disk.open(path, { write: false });
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}
