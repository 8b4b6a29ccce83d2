/**
 * Reads one segment, verifies each record's checksums, and reports how far the segment is valid. It
 * modifies nothing and leaves the interpretation to the caller. Both opening and verifying a log
 * use it, so they cannot disagree.
 */
import { crcOfWords } from './crc.ts';
import {
  crcPayloadBytes,
  endsGroup,
  hasRecordHeader,
  isCommonRecord,
  RecordFlag,
  type RecordHeader,
  RecordType,
  readChain,
  readGroup,
  readLsn,
  readPayloadBytes,
  readRecordHeader,
  recordBytes,
  recordHeaderBytes,
  type SegmentHeader,
  saltSeed,
  segmentHeaderBytes,
  viewOf,
} from './format.ts';
import type { SegmentBytes } from './segment-bytes.ts';

/** Where and why reading stopped. */
interface Stop {
  readonly offset: number;
  readonly lsn: number;
  readonly reason: string;
  readonly expected?: string;
  readonly actual?: string;
  /** True if the checksums are valid, so a crash cannot explain the problem. */
  readonly isIntact: boolean;
  /** True if the record has a type or flag from a newer version. */
  readonly isUnknown?: boolean;
}

/** The extent of the valid part of a segment. */
export interface SegmentEnd {
  /** Offset after the last complete group. */
  readonly offset: number;
  readonly lsn: number;
  /**
   * Number of the last complete group, or the segment's first group number minus 1 if there is
   * none.
   */
  readonly group: number;
  /** Whether the last complete group holds data and so needs a successor to prove it durable. */
  readonly holdsData: boolean;
  readonly chain: number;
  /** Whether a seal follows the last complete group. */
  readonly isSealed: boolean;
  /** Offset after the last nonzero byte, but at least the end of the last group or the seal. */
  readonly usedBytes: number;
  /**
   * Describes invalid bytes after the last complete group or the seal. Undefined if all are zero.
   */
  readonly stop: Stop | undefined;
}

/** Reads a segment and calls `onRecords` once with the record offsets of all complete groups. */
export function readSegment(
  read: SegmentBytes,
  header: SegmentHeader,
  onRecords: (offsets: readonly number[]) => void,
): SegmentEnd {
  const reader = new SegmentReader(read, header);
  const end = reader.read();
  onRecords(reader.completeGroups());
  return end;
}

/**
 * Returns the offset of the first valid record header at or after `from` that belongs to a group
 * after `group`. Such a record proves that the sync of `group` had returned.
 */
export function findLaterGroup(
  { bytes, usedBytes }: SegmentBytes,
  header: SegmentHeader,
  after: { readonly from: number; readonly group: number },
): number | undefined {
  const seed = saltSeed(header.salt);
  const view = viewOf(bytes);
  for (let at = after.from; at < usedBytes && at + recordHeaderBytes <= bytes.length; at += 8) {
    if (readLsn(view, at) !== lsnAt(header, at) || !hasRecordHeader(view, at, seed)) continue;
    if (readRecordHeader(view, at).group > after.group) return at;
  }
  return undefined;
}

/** The LSN of a record at `offset` in a segment. */
export function lsnAt(header: SegmentHeader, offset: number): number {
  return header.firstLsn + offset - segmentHeaderBytes;
}

const knownTypes: ReadonlySet<number> = new Set(Object.values(RecordType));
const knownFlags = RecordFlag.groupEnd | RecordFlag.seal;

class SegmentReader {
  readonly #bytes: Buffer;
  readonly #view: DataView;
  readonly #usedBytes: number;
  readonly #header: SegmentHeader;
  readonly #seed: number;
  /** Offset of the next record, and the chain value before it. */
  #at = segmentHeaderBytes;
  #chain: number;
  /** Record offsets. Those from {@link #completeCount} on belong to an incomplete group. */
  readonly #records: number[] = [];
  #completeCount = 0;
  #end: Omit<SegmentEnd, 'isSealed' | 'usedBytes' | 'stop'>;

  constructor(read: SegmentBytes, header: SegmentHeader) {
    this.#bytes = read.bytes;
    this.#view = viewOf(read.bytes);
    this.#usedBytes = read.usedBytes;
    this.#header = header;
    this.#seed = saltSeed(header.salt);
    this.#chain = header.chain;
    this.#end = {
      offset: segmentHeaderBytes,
      lsn: header.firstLsn,
      group: header.firstGroup - 1,
      holdsData: false,
      chain: header.chain,
    };
  }

  read(): SegmentEnd {
    for (;;) {
      this.#readCommonRecords();
      const next = this.#next();
      if (next === 'seal') return this.#sealed();
      if (next !== 'record') return this.#stopped(next);
    }
  }

  /** Returns the record offsets of complete groups. Call it after {@link read}. */
  completeGroups(): readonly number[] {
    this.#records.length = this.#completeCount;
    return this.#records;
  }

  /**
   * Fast path for valid entry and hard state records, which make up nearly all of a log. Startup
   * waits for it, so it is a single loop that V8 optimizes early. {@link #next} handles the rest.
   */
  #readCommonRecords(): void {
    const view = this.#view;
    const seed = this.#seed;
    const records = this.#records;
    const firstLsn = lsnAt(this.#header, 0);
    let group = this.#end.group + 1;
    let at = this.#at;
    let chain = this.#chain;
    while (at + recordHeaderBytes <= view.byteLength && isCommonRecord(view, at) && hasRecordHeader(view, at, seed)) {
      const end = at + recordBytes(readPayloadBytes(view, at));
      if (readLsn(view, at) !== firstLsn + at || readGroup(view, at) !== group || end > view.byteLength) break;
      const sum = readChain(view, at);
      if (crcOfWords(view, at + recordHeaderBytes, end, chain) !== sum) break;
      records.push(at);
      chain = sum;
      if (endsGroup(view, at)) this.#endGroup(end, group++, chain, true);
      at = end;
    }
    this.#at = at;
    this.#chain = chain;
  }

  /** Consumes the record at the current offset, or returns why it is invalid. */
  #next(): 'record' | 'seal' | Stop {
    const bytes = this.#bytes;
    const at = this.#at;
    if (at + recordHeaderBytes > bytes.length) return this.#stop('end of the segment');
    if (!hasRecordHeader(this.#view, at, this.#seed)) return this.#stop('record header checksum mismatch');
    const header = readRecordHeader(this.#view, at);
    const problem = this.#positionProblem(header) ?? this.#typeProblem(header) ?? this.#payloadProblem(header);
    if (problem !== undefined) return problem;
    if ((header.flags & RecordFlag.seal) !== 0) return 'seal';
    this.#take(header);
    return 'record';
  }

  /**
   * Detects a valid header with the wrong LSN or group, caused by a misdirected or duplicated write
   * or a lost predecessor. A torn write cannot produce this.
   */
  #positionProblem(header: RecordHeader): Stop | undefined {
    const lsn = lsnAt(this.#header, this.#at);
    const group = this.#end.group + 1;
    if (header.lsn !== lsn)
      return this.#stop('record has an unexpected LSN', { expected: lsn, actual: header.lsn }, true);
    if (header.group !== group) {
      return this.#stop('record has an unexpected group number', { expected: group, actual: header.group }, true);
    }
    return undefined;
  }

  /** Checks the type and flags. In a valid header, an unknown value comes from a newer version. */
  #typeProblem(header: RecordHeader): Stop | undefined {
    const { type, flags } = header;
    if (!knownTypes.has(type)) return { ...this.#stop('unknown record type', { actual: type }, true), isUnknown: true };
    if ((flags & ~knownFlags) !== 0 || this.#bytes.readUInt16LE(this.#at + 6) !== 0) {
      return { ...this.#stop('unknown record flags', { actual: flags }, true), isUnknown: true };
    }
    const isSeal = (flags & RecordFlag.seal) !== 0;
    if (isSeal && (type !== RecordType.crc || this.#records.length > this.#completeCount)) {
      return this.#stop('seal within a group', { actual: type }, true);
    }
    return undefined;
  }

  #payloadProblem(header: RecordHeader): Stop | undefined {
    const start = this.#at + recordHeaderBytes;
    const end = this.#at + recordBytes(header.length);
    if (end > this.#bytes.length) {
      return this.#stop('record longer than its segment', { actual: header.length }, true);
    }
    const chain = crcOfWords(this.#view, start, end, this.#chain);
    if (chain !== header.chain) {
      return this.#stop('record checksum mismatch', { expected: header.chain, actual: chain });
    }
    if (header.type !== RecordType.crc) return undefined;
    if (header.length >= crcPayloadBytes && this.#bytes.readUInt32LE(start) === this.#chain) return undefined;
    return this.#stop('crc record does not match the log before it', { expected: this.#chain }, true);
  }

  #take(header: RecordHeader): void {
    this.#records.push(this.#at);
    this.#at += recordBytes(header.length);
    this.#chain = header.chain;
    if ((header.flags & RecordFlag.groupEnd) === 0) return;
    this.#endGroup(this.#at, header.group, header.chain, header.type !== RecordType.crc);
  }

  /** Records that a complete group ends at `offset`. */
  #endGroup(offset: number, group: number, chain: number, holdsData: boolean): void {
    this.#completeCount = this.#records.length;
    this.#end = {
      offset,
      lsn: lsnAt(this.#header, offset),
      group,
      holdsData: holdsData && group !== this.#header.firstGroup,
      chain,
    };
  }

  #sealed(): SegmentEnd {
    this.#at += recordBytes(crcPayloadBytes);
    const used = Math.max(this.#usedBytes, this.#at);
    const stop = used > this.#at ? this.#stop('unexpected data after the seal') : undefined;
    return { ...this.#end, isSealed: true, usedBytes: used, stop };
  }

  #stopped(stop: Stop): SegmentEnd {
    const { offset } = this.#end;
    const used = Math.max(this.#usedBytes, offset);
    return { ...this.#end, isSealed: false, usedBytes: used, stop: used > offset ? stop : undefined };
  }

  #stop(reason: string, fields: { expected?: number; actual?: number } = {}, isIntact = false): Stop {
    return {
      offset: this.#at,
      lsn: lsnAt(this.#header, this.#at),
      reason,
      ...(fields.expected === undefined ? {} : { expected: String(fields.expected) }),
      ...(fields.actual === undefined ? {} : { actual: String(fields.actual) }),
      isIntact,
    };
  }
}
