/**
 * Reads a whole log without modifying it and distinguishes a torn tail from corruption. A torn tail
 * is an incomplete last group, which was never acknowledged because its sync had not returned.
 * Corruption is anything that a crash cannot explain:
 *
 * - A segment is missing, misnamed, swapped, from another log or of the wrong size.
 * - A segment with a successor, or its seal, is invalid. It was durable before the rotation.
 * - A segment's first group is invalid. It was durable before the segment was renamed.
 * - The newest segment is sealed, so a newer one existed.
 * - Invalid bytes precede a later group, so they were durable before that group was written.
 * - A record has valid checksums but an unknown type or the wrong position.
 * - The log ends before its commit index or the store's applied index.
 *
 * Anything else after the last complete group is a torn tail. Only corruption of the very last
 * group is undecidable, and the idle mark keeps that window short. A zero length is not an end
 * marker: zeros followed by later records are corruption.
 */
import { CorruptionError, formatId, joinPath, type LogFields, UnsupportedError } from '@quorate/base';
import {
  crcRecordBytes,
  decodeSegmentHeader,
  formatVersion,
  type SegmentHeader,
  segmentFormat,
  segmentHeaderBytes,
} from './format.ts';
import { withFile } from './open-file.ts';
import type { WalLocation, WalMetadata, WalRecoveryBounds } from './options.ts';
import { Replay, type Replayed } from './replay.ts';
import { readSegmentBytes, type SegmentBytes } from './segment-bytes.ts';
import { isSegment, listSegments, type SegmentName } from './segment-name.ts';
import { findLaterGroup, lsnAt, readSegment, type SegmentEnd } from './segment-reader.ts';
import { onDisk } from './storage-error.ts';

/** A segment that was read. */
export interface ReadSegment {
  readonly name: SegmentName;
  readonly header: SegmentHeader;
  readonly end: SegmentEnd;
}

/** The result of reading a valid log, with everything needed to continue it. */
export interface LogReading {
  readonly metadata: WalMetadata;
  readonly replayed: Replayed;
  readonly segments: readonly ReadSegment[];
  readonly last: ReadSegment;
  /** Contents of the newest segment. */
  readonly lastBytes: Buffer;
  /**
   * The second-newest segment, if rotation may have been interrupted before its seal was durable.
   */
  readonly unsettledSeal: ReadSegment | undefined;
  /** Size of the torn tail after the last complete group, or 0 if there is none. */
  readonly tornBytes: number;
}

/**
 * Reads and validates a log. Throws CorruptionError with the file and offset if it is corrupt, and
 * UnsupportedError if a newer version wrote it.
 */
export async function readLog(location: WalLocation, bounds: WalRecoveryBounds): Promise<LogReading> {
  const { directory } = location;
  await mustBeOfKnownFormat(location);
  const names = await listSegments(location, (file, reason) => corruption(file, reason, {}));
  if (names.length === 0) throw corruption(directory, 'no segment found', {});
  const replay = new Replay(names[0]!.firstIndex, bounds.snapshotAtMost ?? Number.POSITIVE_INFINITY);
  const segments: ReadSegment[] = [];
  let read: SegmentBytes | undefined;
  for (const name of names) {
    const file = joinPath(directory, name.name);
    read = await readSegmentBytes(location, name);
    const header = checkHeader(read.bytes, name, file);
    const before = segments.at(-1);
    if (before !== undefined) checkContinues(before, header, directory);
    replay.beginSegment(read.bytes, header, (reason, fields, offset) => {
      const at = offset === undefined ? {} : { offset, lsn: lsnAt(header, offset) };
      return corruption(file, reason, { ...at, ...fields });
    });
    const end = readSegment(read, header, (offsets) => replay.add(offsets));
    if (end.stop?.isUnknown === true) throw laterVersion(`a log with an ${end.stop.reason}`, file);
    segments.push({ name, header, end });
  }
  const last = segments.at(-1)!;
  const file = joinPath(directory, last.name.name);
  checkLast(last, read!, file);
  // Only a segment's first group is written before the previous segment's seal is durable.
  const mayLackSeal = last.end.group === last.header.firstGroup ? segments.at(-2) : undefined;
  for (const closed of segments.slice(0, -1)) checkSeal(closed, closed === mayLackSeal, directory);
  const at = { offset: last.end.offset, lsn: last.end.lsn };
  const replayed = replay.finish(bounds.committedAtLeast ?? 0, (reason, fields) =>
    corruption(file, reason, { ...at, ...fields }),
  );
  const { clusterId, memberId, incarnation } = last.header;
  const tornBytes = last.end.stop === undefined ? 0 : last.end.usedBytes - last.end.offset;
  const metadata = { memberId, clusterId, incarnation };
  return { metadata, replayed, segments, last, lastBytes: read!.bytes, unsettledSeal: mayLackSeal, tornBytes };
}

/** Returns the IDs in the first intact segment header, even if the rest of the log is corrupt. */
export async function readWalMetadata(
  location: Pick<WalLocation, 'disk' | 'directory'>,
): Promise<WalMetadata | undefined> {
  for await (const { head } of segmentHeads(location)) {
    const header = decodeSegmentHeader(head);
    if (typeof header === 'string') continue;
    const { clusterId, memberId, incarnation } = header;
    return { clusterId, memberId, incarnation };
  }
  return undefined;
}

/**
 * Checks the format version of all segments first, because a newer format could otherwise be
 * misreported as corruption.
 */
async function mustBeOfKnownFormat(location: WalLocation): Promise<void> {
  for await (const { path, head } of segmentHeads(location)) {
    const version = segmentFormat(head) ?? 0;
    if (version > formatVersion) throw laterVersion(`a log of format ${version}`, path);
  }
}

async function* segmentHeads({
  disk,
  directory,
}: Pick<WalLocation, 'disk' | 'directory'>): AsyncGenerator<{ path: string; head: Buffer }> {
  for (const name of await onDisk('list', directory, () => disk.list(directory))) {
    if (!isSegment(name)) continue;
    const path = joinPath(directory, name);
    const head = await onDisk('read', path, async () => {
      const file = await disk.open(path, { write: false });
      return withFile(file, () => file.read(0, segmentHeaderBytes));
    });
    yield { path, head };
  }
}

function laterVersion(what: string, file: string): UnsupportedError {
  return new UnsupportedError(`${what}, in which nothing was changed`, { file });
}

function corruption(file: string, reason: string, fields: LogFields): CorruptionError {
  return new CorruptionError('wal', `${reason}; nothing was changed`, { file, ...fields });
}

/** Decodes the header and checks that it matches the file's name and size. */
function checkHeader(bytes: Buffer, name: SegmentName, file: string): SegmentHeader {
  const header = decodeSegmentHeader(bytes);
  if (typeof header === 'string') throw corruption(file, header, { offset: 0 });
  for (const field of ['sequence', 'firstIndex'] as const) {
    if (header[field] === name[field]) continue;
    throw corruption(file, `segment header does not match the file name: ${field} differs`, {
      offset: 0,
      expected: name[field],
      actual: header[field],
    });
  }
  if (bytes.length !== header.sizeBytes) {
    throw corruption(file, 'segment size does not match its header', {
      offset: Math.min(bytes.length, header.sizeBytes),
      expected: header.sizeBytes,
      actual: bytes.length,
    });
  }
  return header;
}

/** Checks that `next` starts where the valid part of the previous segment ends. */
function checkContinues(before: ReadSegment, next: SegmentHeader, directory: string): void {
  const { header, end } = before;
  const file = joinPath(directory, before.name.name);
  for (const id of ['clusterId', 'memberId', 'incarnation'] as const) {
    if (next[id] === header[id]) continue;
    throw corruption(file, `the next segment belongs to a different log: ${id} differs`, {
      offset: header.sizeBytes,
      expected: formatId(header[id]),
      actual: formatId(next[id]),
    });
  }
  if (next.firstLsn === end.lsn && next.chain === end.chain && next.firstGroup === end.group + 1) return;
  const { stop } = end;
  if (stop !== undefined) throw corruption(file, `a closed segment is corrupt: ${stop.reason}`, fieldsOf(stop));
  throw corruption(file, 'the next segment does not continue this one', {
    offset: end.offset,
    lsn: end.lsn,
    expected: next.firstLsn,
    actual: end.lsn,
  });
}

/**
 * Checks that a closed segment ends with its seal and zeros. With `mayLackSeal`, a missing or torn
 * seal is accepted.
 */
function checkSeal({ name, end }: ReadSegment, mayLackSeal: boolean, directory: string): void {
  const { stop, isSealed } = end;
  const isTornSeal = stop === undefined || (!stop.isIntact && end.usedBytes <= end.offset + crcRecordBytes);
  if (isSealed ? stop === undefined : mayLackSeal && isTornSeal) return;
  const at = stop === undefined ? { offset: end.offset, lsn: end.lsn } : fieldsOf(stop);
  const reason = stop?.reason ?? 'the seal is missing';
  throw corruption(joinPath(directory, name.name), `the end of a closed segment is corrupt: ${reason}`, at);
}

/** Checks that apply to the newest segment only. */
function checkLast({ header, end }: ReadSegment, read: SegmentBytes, file: string): void {
  const { stop } = end;
  const at = stop === undefined ? { offset: end.offset, lsn: end.lsn } : fieldsOf(stop);
  if (end.group < header.firstGroup) {
    throw corruption(file, `the first group of a segment is corrupt: ${stop?.reason ?? 'it is missing'}`, at);
  }
  if (end.isSealed) {
    throw corruption(file, 'the next segment is missing', { ...at, expected: header.sequence + 1 });
  }
  if (stop === undefined) return;
  if (stop.isIntact) throw corruption(file, stop.reason, at);
  const soundAgainAt = findLaterGroup(read, header, { from: stop.offset, group: end.group + 1 });
  if (soundAgainAt === undefined) return;
  throw corruption(file, `corrupt data is followed by valid records: ${stop.reason}`, { ...at, soundAgainAt });
}

function fieldsOf(stop: NonNullable<SegmentEnd['stop']>): LogFields {
  const { offset, lsn, expected, actual } = stop;
  return { offset, lsn, expected, actual };
}
