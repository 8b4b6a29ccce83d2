/**
 * WAL test fixtures: options for an in-memory disk, distinguishable entries and fast comparisons.
 */
import { noCrashPoints, SeededRandom, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import type { Entry } from '@quorate/proto';
import { crc } from '../crc.ts';
import type { WalOptions } from '../options.ts';

const directory = 'wal';
export const metadata = { memberId: 0x1234_5678_9abc_def0n, clusterId: 0xffff_ffff_ffff_ffffn, incarnation: 1n };

/** Returns options with a manual clock and small segments. */
export function walOptions(disk: WalOptions['disk'], changes: Partial<WalOptions> = {}): WalOptions {
  return {
    disk,
    directory,
    clock: new ManualClock(),
    random: new SeededRandom(1),
    logger: silentLogger,
    meter: silentMeter,
    crash: noCrashPoints,
    segmentSizeBytes: 8192,
    ...changes,
  };
}

/** Builds an entry whose data is filled with a byte derived from its index and term. */
export function entry(index: number, sizeBytes = 20, term = 1): Entry {
  return { term, index, type: 0, data: Buffer.alloc(sizeBytes, 1 + ((index * 7 + term) % 255)) };
}

/** Entries [first, first + count). */
export function entries(first: number, count: number, sizeBytes = 20, term = 1): Entry[] {
  return Array.from({ length: count }, (_, i) => entry(first + i, sizeBytes, term));
}

/** A summary of a log, short enough to compare and to print. */
export function outline(list: readonly Entry[]): string[] {
  return list.map(({ term, index, type, data }) => `${index}@${term}/${type}:${data.length}#${crc(data, 0)}`);
}

/** Returns the names of the files that differ between two disk snapshots. */
export function changedFiles(before: ReadonlyMap<string, Buffer>, after: ReadonlyMap<string, Buffer>): string[] {
  const paths = new Set([...before.keys(), ...after.keys()]);
  return [...paths].filter((path) => {
    const [a, b] = [before.get(path), after.get(path)];
    return a === undefined || b === undefined || !a.equals(b);
  });
}
