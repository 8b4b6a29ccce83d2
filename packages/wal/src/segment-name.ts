/**
 * Names and lists the files in the WAL directory. As in etcd, segments are named `<sequence>-<first
 * index>.wal` in hex.
 */
import { type CorruptionError, type Disk, joinPath, type Logger } from '@quorate/base';

/** A parsed segment file name. */
export interface SegmentName {
  readonly name: string;
  readonly sequence: number;
  readonly firstIndex: number;
}

/** Suffix of files that are not part of the log yet. They are removed when the log is opened. */
export const temporarySuffix = '.tmp';
/** Suffix of the file that holds a segment's torn tail. It is kept until the segment is deleted. */
export const tornSuffix = '.torn';
/** Name of the segment preallocated for the next rotation. */
export const spareName: string = `spare${temporarySuffix}`;

const segmentSuffix = '.wal';
const pattern = /^([0-9a-f]{16})-([0-9a-f]{16})\.wal$/;

export function segmentName(sequence: number, firstIndex: number): SegmentName {
  const hex = (value: number): string => value.toString(16).padStart(16, '0');
  return { name: `${hex(sequence)}-${hex(firstIndex)}${segmentSuffix}`, sequence, firstIndex };
}

/** Returns whether a file has the segment extension, even if the rest of its name is malformed. */
export function isSegment(name: string): boolean {
  return name.endsWith(segmentSuffix);
}

/** Returns whether a directory listing contains any segment file. */
export function hasSegments(names: readonly string[]): boolean {
  return names.some(isSegment);
}

/**
 * Lists the segments of a directory in order and checks for gaps. Other files are ignored, with a
 * warning if they are unknown. A malformed segment name is rejected, because an operator may have
 * renamed part of the log.
 */
export async function listSegments(
  options: { readonly disk: Disk; readonly directory: string; readonly logger: Logger },
  corruption: (file: string, reason: string) => CorruptionError,
): Promise<SegmentName[]> {
  const { disk, directory, logger } = options;
  const segments: SegmentName[] = [];
  for (const name of await disk.list(directory)) {
    const file = joinPath(directory, name);
    const match = pattern.exec(name);
    if (match !== null) {
      segments.push({ name, sequence: Number.parseInt(match[1]!, 16), firstIndex: Number.parseInt(match[2]!, 16) });
    } else if (isSegment(name)) {
      throw corruption(file, 'malformed segment file name: first restore its name, or move it away if it is a copy');
    } else if (!name.endsWith(temporarySuffix) && !name.endsWith(tornSuffix)) {
      logger.warn('ignoring an unknown file in the write-ahead log directory', { file });
    }
  }
  segments.sort((a, b) => a.sequence - b.sequence);
  for (let i = 1; i < segments.length; i++) {
    const { name, sequence } = segments[i]!;
    const before = segments[i - 1]!.sequence;
    if (sequence === before) throw corruption(joinPath(directory, name), 'duplicate segment sequence number');
    if (sequence > before + 1) throw corruption(joinPath(directory, name), 'the previous segment is missing');
  }
  return segments;
}
