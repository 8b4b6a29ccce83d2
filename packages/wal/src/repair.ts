/**
 * Truncates the torn tail of a log on open. The newest segment is rewritten as a new file, because
 * after a failed sync the page cache may hold data that the disk does not, and a torn tail must not
 * reappear. The new file has the same records and replaces the old one atomically, so a crash at
 * any point is safe.
 *
 * The new file has its own salt, so that stale bytes from the old one cannot pass as valid records.
 * It ends with an idle mark, so that the last recovered group has a successor.
 */
import { type DiskFile, joinPath, randomId } from '@quorate/base';
import {
  aligned,
  crcRecordBytes,
  encodeSegmentHeader,
  readPayloadBytes,
  recordBytes,
  type SegmentHeader,
  saltSeed,
  segmentHeaderBytes,
  viewOf,
  writeHeaderCrc,
} from './format.ts';
import type { LogReading, ReadSegment } from './log-reader.ts';
import { orClose, withFile } from './open-file.ts';
import type { WalOptions } from './options.ts';
import { encodeIdleMark, encodeSeal } from './seals.ts';
import { temporarySuffix, tornSuffix } from './segment-name.ts';
import { onDisk } from './storage-error.ts';
import { writeZeros } from './zero-fill.ts';

/**
 * Maximum free space in the rewritten segment. Startup must zero-fill and sync it before serving.
 * The next segment has the normal size.
 */
const freeBytesMax = 1024 * 1024;

/** The newest segment, ready for the next group. */
export interface RepairedTail {
  readonly file: DiskFile;
  readonly header: SegmentHeader;
  readonly position: number;
  readonly lsn: number;
  /** Number of the next group. */
  readonly group: number;
  readonly chain: number;
}

/**
 * Removes temporary files, saves the torn tail, rewrites the newest segment without the tail, and
 * completes an interrupted rotation.
 */
export async function repairTail(
  options: WalOptions,
  segmentSizeBytes: number,
  reading: LogReading,
): Promise<RepairedTail> {
  const { disk, directory, crash, random } = options;
  const path = joinPath(directory, reading.last.name.name);
  // First, because a full disk may have no other free space than that of the preallocated segment.
  await removeTemporaryFiles(options);
  if (reading.tornBytes > 0) {
    await keepTornBytes(options, path, reading);
    crash.hit('walRecoverAfterTornCopy');
  }
  const { bytes, ...tail } = rewritten(reading, { salt: randomId(random), segmentSizeBytes });
  const temporary = path + temporarySuffix;
  const file = await onDisk('open', temporary, () => disk.create(temporary));
  await orClose(file, async () => {
    await onDisk('write', temporary, async () => {
      await file.write(0, bytes);
      await writeZeros(file, bytes.length, tail.header.sizeBytes);
    });
    crash.hit('walRecoverBeforeSync');
    await onDisk('sync', temporary, () => file.sync());
    await onDisk('rename', path, () => disk.rename(temporary, path));
    await onDisk('sync', directory, () => disk.syncDirectory(directory));
    // Seal last: a seal asserts that the next segment is durable, and until now its directory entry
    // may have been only in the page cache.
    if (reading.unsettledSeal !== undefined) await writeSeal(options, reading.unsettledSeal);
  });
  return { ...tail, file };
}

/** Removes temporary files left by an interrupted startup or rotation. */
export async function removeTemporaryFiles(options: Pick<WalOptions, 'disk' | 'directory'>): Promise<void> {
  const { disk, directory } = options;
  for (const name of await onDisk('list', directory, () => disk.list(directory))) {
    const path = joinPath(directory, name);
    if (name.endsWith(temporarySuffix)) await onDisk('remove', path, () => disk.remove(path));
  }
}

/** Saves the torn bytes for diagnosis. Only the most recent torn tail of each segment is kept. */
async function keepTornBytes(options: WalOptions, path: string, reading: LogReading): Promise<void> {
  const { disk, directory, logger } = options;
  const { offset, lsn, usedBytes, stop } = reading.last.end;
  const torn = path + tornSuffix;
  await onDisk('write', torn, async () => {
    await disk.remove(torn);
    const file = await disk.create(torn);
    await withFile(file, () => file.writeAndSync(0, [reading.lastBytes.subarray(offset, usedBytes)]));
    await disk.syncDirectory(directory);
  });
  logger.warn('truncating an incomplete write at the end of the write-ahead log', {
    file: path,
    offset,
    lsn,
    bytes: reading.tornBytes,
    reason: stop?.reason,
    kept: torn,
  });
}

/**
 * Completes an interrupted rotation. An existing seal is rewritten, because its sync may have
 * failed.
 */
async function writeSeal(options: WalOptions, segment: ReadSegment): Promise<void> {
  const { header, end } = segment;
  const path = joinPath(options.directory, segment.name.name);
  const recordPosition = { lsn: end.lsn, group: end.group + 1, chain: end.chain };
  const seal = encodeSeal(recordPosition, saltSeed(header.salt));
  await onDisk('write', path, async () => {
    const file = await options.disk.open(path, { write: true });
    await withFile(file, () => file.writeAndSync(end.offset, [seal]));
  });
}

/**
 * Returns the valid part of the newest segment under a new salt, followed by an idle mark if
 * needed.
 */
function rewritten(
  reading: LogReading,
  how: { readonly salt: bigint; readonly segmentSizeBytes: number },
): Omit<RepairedTail, 'file'> & { readonly bytes: Buffer } {
  const { header: before, end } = reading.last;
  const seed = saltSeed(how.salt);
  const next = { lsn: end.lsn, group: end.group + 1, chain: end.chain };
  const mark = end.holdsData ? encodeIdleMark(end.offset, next, seed) : undefined;
  const position = end.offset + (mark?.bytes.length ?? 0);
  const sizeBytes = aligned(
    Math.max(Math.min(how.segmentSizeBytes, position + freeBytesMax), position + crcRecordBytes),
  );
  const header = { ...before, salt: how.salt, sizeBytes };
  const bytes = Buffer.alloc(position);
  encodeSegmentHeader(header).copy(bytes);
  reading.lastBytes.copy(bytes, segmentHeaderBytes, segmentHeaderBytes, end.offset);
  const view = viewOf(bytes);
  for (let at = segmentHeaderBytes; at < end.offset; at += recordBytes(readPayloadBytes(view, at))) {
    writeHeaderCrc(view, at, seed);
  }
  if (mark === undefined) return { bytes, header, position, ...next };
  mark.bytes.copy(bytes, end.offset);
  return { bytes, header, position, lsn: next.lsn + mark.bytes.length, group: next.group + 1, chain: mark.chain };
}
