/**
 * Corrupts logs and computes the expected outcome of opening them. The oracle is independent of the
 * WAL reader: it records groups as they are written to disk and compares the changed bytes.
 */
import { MemoryDisk, type Random, SeededRandom } from '@quorate/base';
import type { Entry } from '@quorate/proto';
import { Wal } from '../wal.ts';
import { FaultDisk } from './fault-disk.ts';
import { entry, metadata, walOptions } from './fixture.ts';

export type Files = ReadonlyMap<string, Buffer>;

/** A group as written to the disk. */
interface WrittenGroup {
  readonly path: string;
  readonly start: number;
  readonly end: number;
  /** Number of entries that are durable once this group is. */
  readonly entryCount: number;
}

/** A sample log and the writes that produced it. */
export interface SampleLog {
  readonly files: Files;
  readonly paths: readonly string[];
  readonly groups: readonly WrittenGroup[];
  readonly entries: readonly Entry[];
}

/**
 * The expected outcome of opening a corrupted log: rejection, or the number of recovered entries.
 */
export type Verdict = 'rejected' | number;

const segmentHeaderBytes = 96;

/**
 * Writes a multi-segment log. With `isMarked`, it ends with an idle mark; otherwise its process is
 * killed.
 */
export async function writeSampleLog(seed: number, isMarked: boolean): Promise<SampleLog> {
  const random = new SeededRandom(seed);
  const memory = new MemoryDisk();
  const disk = new FaultDisk(memory);
  const groups: WrittenGroup[] = [];
  const entries: Entry[] = [];
  let durable = 0;
  disk.before = ({ kind, path, position, bytes }) => {
    // A segment's first group is written before the file is renamed.
    if (kind === 'rename') groups.push({ ...groups.pop()!, path });
    if (kind !== 'write' || position === undefined || bytes === undefined) return;
    groups.push({ path, start: position, end: position + bytes, entryCount: durable });
  };
  const segmentSizeBytes = 16_384;
  const wal = await Wal.create(walOptions(disk, { random, segmentSizeBytes }), metadata);
  for (let g = 0; g < 70; g++) {
    const list = Array.from({ length: 1 + random.below(4) }, (_, i) => entry(durable + 1 + i, random.below(700)));
    entries.push(...list);
    wal.append({ term: 1, vote: 1n, commit: durable }, list);
    durable = entries.length;
    await wal.sync();
    // Let background preallocation finish before the next group.
    for (let i = 0; i < 20; i++) await Promise.resolve();
  }
  if (isMarked) await wal.close();
  disk.kill();
  const files = memory.contents();
  const paths = [...files.keys()].filter((path) => path.endsWith('.wal')).sort();
  const named = new Map(paths.map((path) => [path, files.get(path)!]));
  return { files: named, paths, groups: groups.filter((group) => named.has(group.path)), entries };
}

/** Returns the expected outcome for a copy of the log with modified, resized or missing files. */
export function verdictOn(log: SampleLog, corrupted: Files): Verdict {
  const everything = log.entries.length;
  for (const path of log.paths) {
    const bytes = corrupted.get(path);
    if (bytes === undefined || bytes.length !== log.files.get(path)!.length) return 'rejected';
  }
  const newest = log.paths.at(-1)!;
  for (const path of log.paths) {
    if (path !== newest && !corrupted.get(path)!.equals(log.files.get(path)!)) return 'rejected';
  }
  return verdictOnNewest(log, newest, corrupted.get(newest)!) ?? everything;
}

/** Returns the expected outcome for the newest segment, or undefined if no entries are lost. */
function verdictOnNewest(log: SampleLog, path: string, bytes: Buffer): Verdict | undefined {
  const original = log.files.get(path)!;
  const groups = log.groups.filter((group) => group.path === path).sort((a, b) => a.start - b.start);
  const hit = groups.findIndex(({ start, end }) => !bytes.subarray(start, end).equals(original.subarray(start, end)));
  const at = hit < 0 ? groups.at(-1)!.end : firstCorruptRecord(original, bytes, groups[hit]!);
  if (hit === 0 || isMovedRecord(log, original, bytes, at)) return 'rejected';
  if (hit < 0) return undefined;
  // An intact header from a later group proves that this group's sync had returned.
  const isProven = groups.slice(hit + 1).some((later) =>
    recordsOf(original, later).some(({ start }) => {
      return bytes.subarray(start, start + 32).equals(original.subarray(start, start + 32));
    }),
  );
  return isProven ? 'rejected' : groups[hit - 1]!.entryCount;
}

/** Offsets of the records of a group: length at 0, header of 32 bytes, payload padded to 8. */
function recordsOf(bytes: Buffer, group: WrittenGroup): { readonly start: number; readonly end: number }[] {
  const records: { start: number; end: number }[] = [];
  for (let start = group.start === 0 ? segmentHeaderBytes : group.start; start < group.end; ) {
    const end = start + 32 + Math.ceil(bytes.readUInt32LE(start) / 8) * 8;
    records.push({ start, end });
    start = end;
  }
  return records;
}

function firstCorruptRecord(original: Buffer, bytes: Buffer, group: WrittenGroup): number {
  const corrupted = recordsOf(original, group).find(
    ({ start, end }) => !bytes.subarray(start, end).equals(original.subarray(start, end)),
  );
  return corrupted?.start ?? group.start;
}

/** Returns whether the bytes at `at` are the header of a different record from the same segment. */
function isMovedRecord(log: SampleLog, original: Buffer, bytes: Buffer, at: number): boolean {
  const header = bytes.subarray(at, at + 32);
  return log.groups.some(
    (group) =>
      log.files.get(group.path) === original &&
      recordsOf(original, group).some(
        ({ start }) => start !== at && original.subarray(start, start + 32).equals(header),
      ),
  );
}

/** A corrupted copy of a log and a description of the corruption. */
interface CorruptedLog {
  readonly what: string;
  readonly files: Files;
  /** Overrides the computed outcome when files are renamed, swapped or added. */
  readonly verdict?: Verdict;
}

type Corruptor = (log: SampleLog, random: Random) => CorruptedLog;

const sizes = [8, 512, 4096];

function pick<T>(list: readonly T[], random: Random): T {
  return list[random.below(list.length)]!;
}

/** A copy with one file replaced, or removed. */
function withFile(files: Files, path: string, bytes: Buffer | undefined): Map<string, Buffer> {
  const copy = new Map(files);
  if (bytes === undefined) copy.delete(path);
  else copy.set(path, bytes);
  return copy;
}

/** A copy with one file changed in place. */
function changed(log: SampleLog, path: string, change: (bytes: Buffer) => void): Files {
  const bytes = Buffer.from(log.files.get(path)!);
  change(bytes);
  return withFile(log.files, path, bytes);
}

/** Picks a random segment, favoring the newest, where outcomes vary most. */
function anyPath(log: SampleLog, random: Random): string {
  return random.below(2) === 0 ? log.paths.at(-1)! : pick(log.paths, random);
}

/** Picks a random offset in the used part of a file or slightly past it. */
function anyOffset(log: SampleLog, path: string, random: Random): number {
  const end = Math.max(...log.groups.filter((group) => group.path === path).map((group) => group.end));
  return random.below(Math.min(end + 600, log.files.get(path)!.length));
}

/** Kinds of corruption that a disk or an operator can cause. */
export const corruptors: Readonly<Record<string, Corruptor>> = {
  flippedBit: (log, random) => {
    const path = anyPath(log, random);
    const at = anyOffset(log, path, random);
    const bit = random.below(8);
    return { what: `bit ${bit} of ${at} in ${path}`, files: changed(log, path, (bytes) => (bytes[at]! ^= 1 << bit)) };
  },
  zeroedSector: (log, random) => {
    const path = anyPath(log, random);
    const size = pick(sizes, random);
    const at = Math.floor(anyOffset(log, path, random) / size) * size;
    return {
      what: `${size} zeros at ${at} in ${path}`,
      files: changed(log, path, (bytes) => bytes.fill(0, at, at + size)),
    };
  },
  garbage: (log, random) => {
    const path = anyPath(log, random);
    const at = anyOffset(log, path, random);
    const size = Math.min(1 + random.below(2000), log.files.get(path)!.length - at);
    const fill = (bytes: Buffer): void => {
      for (let i = at; i < at + size; i++) bytes[i] = random.below(256);
    };
    return { what: `${size} random bytes at ${at} in ${path}`, files: changed(log, path, fill) };
  },
  misdirectedSector: (log, random) => {
    const [from, to] = [anyPath(log, random), anyPath(log, random)];
    const [source, target] = [from, to].map((path) => Math.floor(anyOffset(log, path, random) / 512) * 512);
    const sector = log.files.get(from)!.subarray(source, source! + 512);
    const what = `sector ${source} of ${from} written to ${target} of ${to}`;
    return { what, files: changed(log, to, (bytes) => void sector.copy(bytes, target)) };
  },
  cutTail: (log, random) => {
    const path = anyPath(log, random);
    const size = random.below(log.files.get(path)!.length);
    return { what: `${path} cut to ${size}`, files: withFile(log.files, path, log.files.get(path)!.subarray(0, size)) };
  },
  grown: (log, random) => {
    const path = anyPath(log, random);
    const bytes = Buffer.concat([log.files.get(path)!, Buffer.alloc(1 + random.below(5000))]);
    return { what: `${path} grown to ${bytes.length}`, files: withFile(log.files, path, bytes) };
  },
  missing: (log, random) => {
    const path = anyPath(log, random);
    return { what: `${path} missing`, files: withFile(log.files, path, undefined) };
  },
  swapped: (log, random) => {
    const a = pick(log.paths, random);
    const b = pick(
      log.paths.filter((path) => path !== a),
      random,
    );
    const files = withFile(withFile(log.files, a, log.files.get(b)), b, log.files.get(a));
    return { what: `${a} and ${b} swapped`, files, verdict: 'rejected' };
  },
  duplicated: (log, random) => {
    const a = pick(log.paths, random);
    const b = pick(
      log.paths.filter((path) => path !== a),
      random,
    );
    return { what: `${b} overwritten by ${a}`, files: withFile(log.files, b, log.files.get(a)), verdict: 'rejected' };
  },
  renamed: (log, random) => {
    const path = pick(log.paths, random);
    const at = 4 + random.below(32);
    const digit = path[at] === '7' ? '8' : '7';
    const name = path[at] === '-' ? `${path}~.wal` : path.slice(0, at) + digit + path.slice(at + 1);
    const files = withFile(withFile(log.files, path, undefined), name, log.files.get(path));
    return { what: `${path} renamed to ${name}`, files, verdict: 'rejected' };
  },
  addedSegment: (log, random) => {
    const path = pick(log.paths, random);
    const name = path.replace(/-.*/, '-00000000000000ff.wal');
    return {
      what: `${path} copied to ${name}`,
      files: withFile(log.files, name, log.files.get(path)),
      verdict: 'rejected',
    };
  },
  unrelatedFiles: (log) => {
    const files = new Map(log.files);
    for (const name of ['lost+found', 'notes.txt', 'x.tmp', 'spare.tmp', `${log.paths[0]!.slice(4)}.torn`]) {
      files.set(`wal/${name}`, Buffer.from('not a segment'));
    }
    return { what: 'files that do not belong to the log', files };
  },
};

/** Returns an in-memory disk on which the given files are durable. */
export async function diskWith(files: Files): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  for (const [path, bytes] of files) {
    const file = await disk.create(path);
    if (bytes.length > 0) await file.writeAndSync(0, [bytes]);
  }
  await disk.syncDirectory('wal');
  return disk;
}
