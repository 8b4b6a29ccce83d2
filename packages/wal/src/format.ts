/**
 * The on-disk format of the write-ahead log. A segment is a header followed by records, all aligned
 * to 8 bytes. Integers are little-endian. Segments are preallocated with zeros and never resized,
 * so all bytes after the last record are zero.
 *
 * Segment header, 96 bytes:
 *
 * | at | bytes | field |
 * |----|-------|-------|
 * | 0  | 8     | "QRMWAL\r\n" |
 * | 8  | 4     | format version, 1 |
 * | 12 | 4     | zero |
 * | 16 | 8     | cluster id |
 * | 24 | 8     | member id |
 * | 32 | 8     | incarnation: random per data directory |
 * | 40 | 8     | segment sequence number, from 0 |
 * | 48 | 8     | first index: all live entries in earlier segments are below it |
 * | 56 | 8     | LSN of the first record |
 * | 64 | 8     | number of the first group |
 * | 72 | 8     | file size |
 * | 80 | 8     | salt: random per segment |
 * | 88 | 4     | chain at the end of the previous segment |
 * | 92 | 4     | CRC of the preceding bytes |
 *
 * A record is a 32-byte header and a payload, zero-padded to a multiple of 8:
 *
 * | at | bytes | field |
 * |----|-------|-------|
 * | 0  | 4     | payload length |
 * | 4  | 1     | type, see RecordType |
 * | 5  | 1     | flags, see RecordFlag |
 * | 6  | 2     | zero |
 * | 8  | 8     | LSN: offset in the log, not counting segment headers and seals |
 * | 16 | 8     | group: number of the sync that made the record durable, from 1 |
 * | 24 | 4     | chain: CRC of payload and padding, seeded with the previous record's chain |
 * | 28 | 4     | CRC of the salt and the preceding header bytes |
 *
 * The two checksums serve different purposes. The header CRC is self-contained: with the salt and
 * the LSN, it proves that the record was written at this position in this incarnation of the file.
 * A length can therefore be validated before use, and a later group can be recognized after a
 * corrupt region. The chain verifies every payload from the first segment on.
 *
 * A group is the set of records that one sync makes durable. Its last record has the groupEnd flag,
 * and group g+1 is not written until the sync of group g has returned. Using a flag instead of a
 * commit record saves one header per group.
 */
import { crc, crcOfWords } from './crc.ts';

/**
 * Record types, the same five as in etcd. The numbers are stored on disk and must never be reused.
 */
export const RecordType = {
  /**
   * walpb.Metadata, which identifies the owner of the log. Written in each segment's first group.
   */
  metadata: 1,
  /** raftpb.Entry. */
  entry: 2,
  /** raftpb.HardState. */
  state: 3,
  /**
   * The preceding chain value (4 bytes), optionally followed by zeros. Starts every segment, makes
   * up idle marks, and is the seal when flagged as such.
   */
  crc: 4,
  /** walpb.SnapshotMark. */
  snapshot: 5,
} as const;
export type RecordType = (typeof RecordType)[keyof typeof RecordType];

/** Record flag bits. */
export const RecordFlag = {
  /** Last record of its group. */
  groupEnd: 1,
  /**
   * Marks a complete segment whose successor is durable. A seal advances neither the LSN nor the
   * chain, so the log stays consistent if it is missing.
   */
  seal: 2,
} as const;

export const segmentHeaderBytes = 96;
export const recordHeaderBytes = 32;
/** Payload size of a crc record without filler. */
export const crcPayloadBytes = 4;
/** On-disk size of a crc record without filler. */
export const crcRecordBytes: number = recordBytes(crcPayloadBytes);
/** The format version that is written, and the only one that can be read. */
export const formatVersion = 1;

const magic = Buffer.from('QRMWAL\r\n', 'latin1');
const ownCrcAt = segmentHeaderBytes - 4;
const headerCrcAt = recordHeaderBytes - 4;
const twoTo32 = 0x1_0000_0000;

/** A segment header, which identifies the segment and links it to its predecessor. */
export interface SegmentHeader {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly incarnation: bigint;
  readonly sequence: number;
  readonly firstIndex: number;
  readonly firstLsn: number;
  readonly firstGroup: number;
  readonly sizeBytes: number;
  readonly salt: bigint;
  readonly chain: number;
}

/** A record's header without its checksum. */
export interface RecordHeader {
  readonly length: number;
  readonly type: number;
  readonly flags: number;
  readonly lsn: number;
  readonly group: number;
  readonly chain: number;
}

/** Returns the on-disk size of a record with the given payload size. */
export function recordBytes(payloadBytes: number): number {
  return recordHeaderBytes + aligned(payloadBytes);
}

/** Rounds up to a multiple of 8. */
export function aligned(bytes: number): number {
  return Math.ceil(bytes / 8) * 8;
}

/** Returns the seed for a segment's record header checksums. */
export function saltSeed(salt: bigint): number {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(salt);
  return crc(bytes, 0);
}

export function encodeSegmentHeader(header: SegmentHeader): Buffer {
  const bytes = Buffer.alloc(segmentHeaderBytes);
  magic.copy(bytes);
  bytes.writeUInt32LE(formatVersion, 8);
  bytes.writeBigUInt64LE(header.clusterId, 16);
  bytes.writeBigUInt64LE(header.memberId, 24);
  bytes.writeBigUInt64LE(header.incarnation, 32);
  writeNumber(bytes, 40, header.sequence);
  writeNumber(bytes, 48, header.firstIndex);
  writeNumber(bytes, 56, header.firstLsn);
  writeNumber(bytes, 64, header.firstGroup);
  writeNumber(bytes, 72, header.sizeBytes);
  bytes.writeBigUInt64LE(header.salt, 80);
  bytes.writeUInt32LE(header.chain, 88);
  bytes.writeUInt32LE(crc(bytes.subarray(0, ownCrcAt), 0), ownCrcAt);
  return bytes;
}

/**
 * Returns the format version of the segment that starts with `bytes`, or undefined if the header is
 * invalid. Every format version must keep the magic, the version field and the header checksum at
 * their current offsets.
 */
export function segmentFormat(bytes: Buffer): number | undefined {
  const isValid =
    bytes.length >= segmentHeaderBytes &&
    bytes.subarray(0, magic.length).equals(magic) &&
    crc(bytes.subarray(0, ownCrcAt), 0) === bytes.readUInt32LE(ownCrcAt);
  return isValid ? bytes.readUInt32LE(8) : undefined;
}

/** Decodes the segment header at the start of `bytes`, or returns the reason it cannot be read. */
export function decodeSegmentHeader(bytes: Buffer): SegmentHeader | string {
  if (bytes.length < segmentHeaderBytes) return 'shorter than a segment header';
  if (!bytes.subarray(0, magic.length).equals(magic)) return 'not a segment: wrong magic';
  if (crc(bytes.subarray(0, ownCrcAt), 0) !== bytes.readUInt32LE(ownCrcAt)) return 'segment header checksum mismatch';
  if (bytes.readUInt32LE(8) !== formatVersion || bytes.readUInt32LE(12) !== 0) return 'written in an unknown format';
  return {
    clusterId: bytes.readBigUInt64LE(16),
    memberId: bytes.readBigUInt64LE(24),
    incarnation: bytes.readBigUInt64LE(32),
    sequence: readNumber(bytes, 40),
    firstIndex: readNumber(bytes, 48),
    firstLsn: readNumber(bytes, 56),
    firstGroup: readNumber(bytes, 64),
    sizeBytes: readNumber(bytes, 72),
    salt: bytes.readBigUInt64LE(80),
    chain: bytes.readUInt32LE(88),
  };
}

/**
 * Writes a record header and its checksum at `at`. `seed` is the segment's {@link saltSeed}. `view`
 * must cover all of `bytes`; DataView writes are five times faster than Buffer methods.
 */
export function writeRecordHeader(
  bytes: Buffer,
  at: number,
  header: RecordHeader,
  seed: number,
  view: DataView = viewOf(bytes),
): void {
  const { length, type, flags, lsn, group, chain } = header;
  view.setUint32(at, length, true);
  view.setUint32(at + 4, type + flags * 256, true);
  // setUint32 discards the fraction and all bits above the low 32.
  view.setUint32(at + 8, lsn, true);
  view.setUint32(at + 12, lsn / twoTo32, true);
  view.setUint32(at + 16, group, true);
  view.setUint32(at + 20, group / twoTo32, true);
  view.setUint32(at + 24, chain, true);
  writeHeaderCrc(view, at, seed);
}

/** Returns a DataView over the whole buffer. */
export function viewOf({ buffer, byteOffset, length }: Buffer): DataView {
  return new DataView(buffer, byteOffset, length);
}

/** Sets flags on an existing record header and updates its checksum. */
export function addRecordFlags(view: DataView, at: number, flags: number, seed: number): void {
  view.setUint8(at + 5, view.getUint8(at + 5) | flags);
  writeHeaderCrc(view, at, seed);
}

/** Writes the checksum of the header at `at`. Also used on its own when the salt changes. */
export function writeHeaderCrc(view: DataView, at: number, seed: number): void {
  view.setUint32(at + headerCrcAt, crcOfWords(view, at, at + headerCrcAt, seed), true);
}

/**
 * Returns whether the 32 bytes at `at` are a valid record header for the segment with this seed.
 */
export function hasRecordHeader(view: DataView, at: number, seed: number): boolean {
  return crcOfWords(view, at, at + headerCrcAt, seed) === view.getUint32(at + headerCrcAt, true);
}

/** Decodes the record header at `at`. Check {@link hasRecordHeader} first. */
export function readRecordHeader(view: DataView, at: number): RecordHeader {
  return {
    length: readPayloadBytes(view, at),
    type: view.getUint8(at + 4),
    flags: view.getUint8(at + 5),
    lsn: readLsn(view, at),
    group: readGroup(view, at),
    chain: readChain(view, at),
  };
}

/**
 * Returns whether the header at `at` is an entry or hard state with no flag other than groupEnd.
 */
export function isCommonRecord(view: DataView, at: number): boolean {
  const type = view.getUint32(at + 4, true) & ~(RecordFlag.groupEnd << 8);
  return type === RecordType.entry || type === RecordType.state;
}

/** Returns whether the record at `at` is the last of its group. */
export function endsGroup(view: DataView, at: number): boolean {
  return (view.getUint8(at + 5) & RecordFlag.groupEnd) !== 0;
}

/** Reads only the length field of the record at `at`. */
export function readPayloadBytes(view: DataView, at: number): number {
  return view.getUint32(at, true);
}

/** Reads only the LSN field of the record at `at`. */
export function readLsn(view: DataView, at: number): number {
  return view.getUint32(at + 12, true) * twoTo32 + view.getUint32(at + 8, true);
}

/** Reads only the group field of the record at `at`. */
export function readGroup(view: DataView, at: number): number {
  return view.getUint32(at + 20, true) * twoTo32 + view.getUint32(at + 16, true);
}

/** Reads only the chain field of the record at `at`. */
export function readChain(view: DataView, at: number): number {
  return view.getUint32(at + 24, true);
}

/** Writes an integer below 2^53 as 64 bits. */
function writeNumber(bytes: Buffer, at: number, value: number): void {
  bytes.writeUInt32LE(value % twoTo32, at);
  bytes.writeUInt32LE(Math.floor(value / twoTo32), at + 4);
}

function readNumber(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at + 4) * twoTo32 + bytes.readUInt32LE(at);
}
