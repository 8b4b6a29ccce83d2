/** Compares two states key by key, including revisions, versions and leases. */
import type { Key } from '@quorate/base';
import { hashOf, KeyTable } from '../key-table.ts';
import type { Version } from './version.ts';

/** Every key of a state exactly once, in batches. */
export type KeyRecords = AsyncIterable<readonly Pick<Version, 'key' | 'record'>[]>;

export interface StateDiff {
  /** Number of keys that differ. A lower bound if both states have keys that the other lacks. */
  readonly count: number;
  /** A few keys of `actual` that differ or that `expected` lacks. */
  readonly examples: readonly Key[];
}

const examplesMax = 5;

/** Holds a hash for each key of `expected` in memory, and streams `actual`. */
export async function diffStates(expected: KeyRecords, actual: KeyRecords): Promise<StateDiff> {
  const hashes = new KeyTable();
  let expectedCount = 0;
  for await (const batch of expected) {
    for (const { key, record } of batch) hashes.set(key, hashOf(record));
    expectedCount += batch.length;
  }
  const examples: Key[] = [];
  let actualCount = 0;
  let equalCount = 0;
  for await (const batch of actual) {
    for (const { key, record } of batch) {
      if (hashes.get(key) === hashOf(record)) equalCount++;
      else if (examples.length < examplesMax) examples.push(key);
    }
    actualCount += batch.length;
  }
  return { count: Math.max(expectedCount, actualCount) - equalCount, examples };
}
