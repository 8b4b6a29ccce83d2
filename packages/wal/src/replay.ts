/**
 * Replays WAL records into Raft's initial state: the last hard state, the latest snapshot mark, and
 * the entries after it that were not overwritten. Any inconsistency is corruption.
 *
 * Replay is on the startup path, and many entries precede the latest mark. It therefore records
 * only their locations at first, and decodes the surviving entries at the end.
 */
import { type CorruptionError, formatId, type LogFields } from '@quorate/base';
import { DecodeError, Entry, HardState, Metadata, Reader, SnapshotMark } from '@quorate/proto';
import { EntryPrefix } from './entry-payload.ts';
import { RecordType, readPayloadBytes, recordHeaderBytes, type SegmentHeader, viewOf } from './format.ts';

/** The contents of a log. */
export interface Replayed {
  /** The last hard state, or all zeros if none was recorded. */
  readonly hardState: HardState;
  /** Contiguous entries, starting right after the snapshot mark or at index 1. */
  readonly entries: Entry[];
  /** The latest snapshot mark, after which the log starts. */
  readonly snapshot: SnapshotMark | undefined;
}

/** Creates a CorruptionError for the current file. `offset` is the offset of the record. */
export type CorruptionFactory = (reason: string, fields: LogFields, offset?: number) => CorruptionError;

/** A segment whose records are being replayed. */
interface Source {
  readonly bytes: Buffer;
  readonly view: DataView;
  readonly reader: Reader;
  readonly header: SegmentHeader;
  readonly corruption: CorruptionFactory;
}

/** An entry's location is its segment number times this constant, plus its record offset. */
const locationsPerSegment = 2 ** 40;
/** Approximate size limit of a buffer shared by decoded entries, which are freed together. */
const copyBytes = 128 * 1024;
/**
 * Number of segments kept in memory. Entries of earlier segments are decoded early, even if a later
 * mark discards them, because a log retained for a lagging member can be as large as the store.
 */
const heldSegments = 4;

export class Replay {
  readonly #snapshotAtMost: number;
  readonly #prefix = new EntryPrefix();
  /** Segments by number, or undefined once released from memory. */
  readonly #sources: (Source | undefined)[] = [];
  #hardState: HardState = HardState.create();
  #snapshot: SnapshotMark | undefined = undefined;
  /** Decoded entries, followed by the locations of those not decoded yet. */
  #locations: (Entry | number)[] = [];
  /**
   * Index before the first entry held. Earlier segments may have been released, so it only has to
   * equal the mark's index at the end of replay.
   */
  #base: number;

  /** `firstIndex` comes from the oldest segment. Marks above `snapshotAtMost` are ignored. */
  constructor(firstIndex: number, snapshotAtMost: number) {
    this.#base = firstIndex - 1;
    this.#snapshotAtMost = snapshotAtMost;
  }

  /** Starts replaying the next segment. */
  beginSegment(bytes: Buffer, header: SegmentHeader, corruption: CorruptionFactory): void {
    this.#sources.push({ bytes, view: viewOf(bytes), reader: new Reader(bytes), header, corruption });
    const number = this.#sources.length - 1 - heldSegments;
    if (number < 0) return;
    const firstHeld = (number + 1) * locationsPerSegment;
    const last = this.#locations.findLastIndex((location) => typeof location !== 'number' || location < firstHeld);
    this.#locations = [...this.#entriesUntil(last + 1), ...this.#locations.slice(last + 1)];
    this.#sources[number] = undefined;
  }

  /** Replays the current segment's records at `offsets`. Only the last hard state is decoded. */
  add(offsets: readonly number[]): void {
    const number = this.#sources.length - 1;
    const source = this.#sources[number]!;
    let stateAt: number | undefined;
    for (const offset of offsets) {
      const type = source.bytes[offset + 4];
      if (type === RecordType.entry) this.#addEntry(source, offset, number);
      else if (type === RecordType.state) stateAt = offset;
      else decode(source, offset, (end) => this.#addOther(source, offset, end));
    }
    if (stateAt === undefined) return;
    decode(source, stateAt, (end) => {
      this.#hardState = HardState.read(source.reader, end);
    });
  }

  /**
   * Validates and returns the result. `committed` is an index that the caller knows is committed.
   */
  finish(committed: number, corruption: CorruptionFactory): Replayed {
    const mark = this.#snapshot?.index ?? 0;
    const last = this.#lastIndex;
    if (this.#base !== mark) {
      throw corruption('entries are missing between the snapshot mark and the first segment', {
        expected: mark + 1,
        actual: this.#base + 1,
      });
    }
    const { commit } = this.#hardState;
    if (last < commit) throw corruption('the log ends before its own commit index', { expected: commit, actual: last });
    if (last < committed) {
      throw corruption('the log ends before the applied index', { expected: committed, actual: last });
    }
    return {
      hardState: this.#hardState,
      entries: this.#entriesUntil(this.#locations.length),
      snapshot: this.#snapshot,
    };
  }

  get #lastIndex(): number {
    return this.#base + this.#locations.length;
  }

  #addEntry(source: Source, offset: number, number: number): void {
    const { bytes, view, corruption } = source;
    const isPlain = this.#prefix.read(bytes, offset + recordHeaderBytes, endOf(view, offset));
    const index = isPlain ? this.#prefix.index : readEntry(source, offset).index;
    if (index <= (this.#snapshot?.index ?? 0)) return;
    const next = this.#lastIndex + 1;
    if (index > next) throw corruption('entries are missing', { expected: next, actual: index }, offset);
    if (index <= this.#base) this.#base = index - 1;
    if (index < next) this.#locations.length = index - this.#base - 1;
    this.#locations.push(number * locationsPerSegment + offset);
  }

  #addOther({ reader, header, corruption }: Source, offset: number, end: number): void {
    const type = reader.buffer[offset + 4];
    if (type === RecordType.metadata) {
      checkMetadata(Metadata.read(reader, end), header, (reason, fields) => corruption(reason, fields, offset));
    }
    // Copy the payload, because a view would keep the whole segment in memory.
    else if (type === RecordType.snapshot) {
      this.#addMark(SnapshotMark.decode(Buffer.from(reader.buffer.subarray(reader.pos, end))));
    }
    // The segment reader has already verified crc records.
  }

  #addMark(mark: SnapshotMark): void {
    const { index, term } = mark;
    if (index > this.#snapshotAtMost || index <= (this.#snapshot?.index ?? 0)) return;
    this.#snapshot = mark;
    // A mark in the first segment may precede all retained entries.
    if (index <= this.#base) return;
    const location = this.#locations[index - this.#base - 1];
    if (location !== undefined && this.#termAt(location) === term) this.#locations.splice(0, index - this.#base);
    else this.#locations = [];
    this.#base = index;
  }

  #termAt(location: Entry | number): number {
    if (typeof location !== 'number') return location.term;
    return readEntry(this.#sources[Math.floor(location / locationsPerSegment)]!, location % locationsPerSegment).term;
  }

  /**
   * Decodes the first `count` entries. Their data shares medium-sized buffers: copying each entry
   * would take a third of the startup time, and views into a segment would keep all of it in
   * memory.
   */
  #entriesUntil(count: number): Entry[] {
    const entries = new Array<Entry>(count);
    for (let from = 0; from < count; ) {
      const location = this.#locations[from]!;
      if (typeof location === 'number') from = this.#decodeRun(entries, from, location);
      else entries[from++] = location;
    }
    return entries;
  }

  /**
   * Decodes a run of entries, starting with position `from` at `location`. Returns the next
   * position.
   */
  #decodeRun(entries: Entry[], from: number, location: number): number {
    const { bytes, view } = this.#sources[Math.floor(location / locationsPerSegment)]!;
    const offsets: number[] = [];
    // Locations in other segments are far beyond this bound.
    for (let i = from; i < entries.length && (this.#locations[i] as number) <= location + copyBytes; i++) {
      offsets.push((this.#locations[i] as number) % locationsPerSegment);
    }
    const first = offsets[0]!;
    const copy = Buffer.from(bytes.subarray(first, endOf(view, offsets.at(-1)!)));
    for (let i = 0; i < offsets.length; i++) {
      const start = offsets[i]! + recordHeaderBytes - first;
      entries[from + i] = this.#entryIn(copy, start, endOf(view, offsets[i]!) - first);
    }
    return from + offsets.length;
  }

  /** Decodes an entry whose data is a view into `bytes`. */
  #entryIn(bytes: Buffer, start: number, end: number): Entry {
    if (!this.#prefix.read(bytes, start, end)) return Entry.decode(bytes.subarray(start, end));
    const { term, index, type, dataAt } = this.#prefix;
    return { term, index, type, data: bytes.subarray(dataAt, end) };
  }
}

function readEntry(source: Source, offset: number): Entry {
  return decode(source, offset, (end) => Entry.read(source.reader, end));
}

/**
 * Positions the reader at the payload of the record at `offset` and calls `read` with its end.
 * Decode errors are reported as corruption.
 */
function decode<T>({ reader, view, corruption }: Source, offset: number, read: (end: number) => T): T {
  reader.pos = offset + recordHeaderBytes;
  try {
    return read(endOf(view, offset));
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    const fields = { type: reader.buffer[offset + 4]!, actual: error.message };
    throw corruption('a record with a valid checksum cannot be decoded', fields, offset);
  }
}

function endOf(view: DataView, offset: number): number {
  return offset + recordHeaderBytes + readPayloadBytes(view, offset);
}

function checkMetadata(metadata: Metadata, header: SegmentHeader, corruption: CorruptionFactory): void {
  for (const id of ['clusterId', 'memberId', 'incarnation'] as const) {
    if (metadata[id] === header[id]) continue;
    throw corruption(`${id} differs between segment header and metadata record`, {
      expected: formatId(header[id]),
      actual: formatId(metadata[id]),
    });
  }
}
