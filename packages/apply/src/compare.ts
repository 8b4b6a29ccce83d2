/**
 * Evaluates transaction comparisons as etcd does (server/etcdserver/txn). A missing key compares as
 * an all-zero record, except that every value comparison fails, even NOT_EQUAL. A comparison on a
 * range must hold for every key in it, and an empty range counts as one missing key.
 *
 * These etcd 3.5.30 quirks are kept because clients may rely on them: an unknown operator always
 * holds, an unknown target compares 0 with 0, and an operand that does not match the target counts
 * as zero or empty.
 */
import type { Key, Steps } from '@quorate/base';
import type { KeyVersion, ReadTxn } from '@quorate/mvcc';
import {
  type Compare,
  CompareCompareResult,
  CompareCompareTarget,
  emptyBytes,
  readKeyValueCreateRevision,
  readKeyValueLease,
  readKeyValueModRevision,
  readKeyValueValue,
  readKeyValueVersion,
} from '@quorate/proto';
import { keyOf, rangeEndOf } from './keys.ts';

/**
 * Number of records read per chunk, so that a comparison that fails early does not read a whole
 * large range.
 */
const chunkRowsMax = 256;

/**
 * A numeric comparison target. `name` is its field in both the index and the comparison, and `read`
 * extracts it from an encoded record.
 */
interface VersionField {
  readonly name: keyof KeyVersion;
  readonly read: (record: Buffer) => number;
}

const versionFields: Readonly<Partial<Record<number, VersionField>>> = {
  [CompareCompareTarget.VERSION]: { name: 'version', read: readKeyValueVersion },
  [CompareCompareTarget.CREATE]: { name: 'createRevision', read: readKeyValueCreateRevision },
  [CompareCompareTarget.MOD]: { name: 'modRevision', read: readKeyValueModRevision },
};

/**
 * Returns whether all comparisons hold, which is true for an empty list. Large ranges take several
 * steps.
 */
export function* compareAll(view: ReadTxn, compares: readonly Compare[]): Steps<boolean> {
  for (const compare of compares) {
    const isTrue = compare.rangeEnd.length === 0 ? holdsForKey(view, compare) : yield* holdsForAll(view, compare);
    if (!isTrue) return false;
  }
  return true;
}

function holdsForKey(view: ReadTxn, compare: Compare): boolean {
  const field = versionFields[compare.target];
  if (field !== undefined) {
    // Use the index, which avoids reading a possibly large value.
    const found = view.versionOf(keyOf(compare.key))?.[field.name] ?? 0;
    return holdsInOrder(found - (compare[field.name] ?? 0), compare);
  }
  const record = view.range(keyOf(compare.key), undefined).rows[0];
  return record === undefined ? holdsForNone(compare) : holdsFor(record, compare);
}

function holdsForNone(compare: Compare): boolean {
  return compare.target !== CompareCompareTarget.VALUE && holdsFor(emptyBytes, compare);
}

function* holdsForAll(view: ReadTxn, compare: Compare): Steps<boolean> {
  const end = rangeEndOf(compare.rangeEnd);
  let from: Key | undefined = keyOf(compare.key);
  let exists = false;
  while (from !== undefined) {
    const { rows, next } = view.range(from, end, { limit: chunkRowsMax, skipCount: true });
    for (const row of rows) if (!holdsFor(row, compare)) return false;
    exists ||= rows.length > 0;
    from = next;
    if (from !== undefined) yield;
  }
  return exists || holdsForNone(compare);
}

/** Evaluates a comparison on an encoded KeyValue. An empty buffer is an all-zero record. */
function holdsFor(record: Buffer, compare: Compare): boolean {
  return holdsInOrder(orderOf(record, compare), compare);
}

function holdsInOrder(order: number, compare: Compare): boolean {
  switch (compare.result) {
    case CompareCompareResult.EQUAL:
      return order === 0;
    case CompareCompareResult.NOT_EQUAL:
      return order !== 0;
    case CompareCompareResult.GREATER:
      return order > 0;
    case CompareCompareResult.LESS:
      return order < 0;
    default:
      return true;
  }
}

/**
 * Compares the record's field with the operand and returns a negative number, 0 or a positive
 * number.
 */
function orderOf(record: Buffer, compare: Compare): number {
  const field = versionFields[compare.target];
  if (field !== undefined) return field.read(record) - (compare[field.name] ?? 0);
  switch (compare.target) {
    case CompareCompareTarget.VALUE:
      return readKeyValueValue(record).compare(compare.value ?? emptyBytes);
    case CompareCompareTarget.LEASE:
      return leaseOrder(readKeyValueLease(record), compare.lease ?? 0n);
    default:
      return 0;
  }
}

/** Compares lease ids as signed int64, as etcd does. They are unsigned internally. */
function leaseOrder(a: bigint, b: bigint): number {
  const left = BigInt.asIntN(64, a);
  const right = BigInt.asIntN(64, b);
  if (left === right) return 0;
  return left < right ? -1 : 1;
}
