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
import type { KeyVersion, RangeResult, ReadTxn } from '@quorate/mvcc';
import {
  type Compare,
  CompareCompareResult,
  CompareCompareTarget,
  emptyBytes,
  readKeyValueLease,
  readKeyValueValue,
} from '@quorate/proto';
import { keyOf, rangeEndOf } from './keys.ts';

/** The most operations or comparisons on single keys in one step, because each may copy a large value. */
export const keyOpsPerStep = 128;

/** The work of the current step, which the comparisons of a list share. */
interface StepSize {
  rowCount: number;
  valueCount: number;
}

/** Limits of one step, which also keep a comparison that fails early from reading a whole range. */
const indexChunk = { keysMax: 256, skipCount: true } as const;
const recordChunk = { ...indexChunk, sizeBytesMax: 256 * 1024 } as const;

/** The comparison targets that the index holds, by their field in both it and the comparison. */
const versionFields: Readonly<Partial<Record<number, keyof KeyVersion>>> = {
  [CompareCompareTarget.VERSION]: 'version',
  [CompareCompareTarget.CREATE]: 'createRevision',
  [CompareCompareTarget.MOD]: 'modRevision',
};

/**
 * Returns whether all comparisons hold, which is true for an empty list. Large ranges take several
 * steps, and so do many small ones or many values.
 */
export function* compareAll(view: ReadTxn, compares: readonly Compare[]): Steps<boolean> {
  const step: StepSize = { rowCount: 0, valueCount: 0 };
  for (const compare of compares) {
    if (readsValue(compare) && ++step.valueCount > keyOpsPerStep) {
      step.valueCount = 1;
      yield;
    }
    const isTrue = isOnRange(compare) ? yield* holdsForAll(view, compare, step) : holdsForKey(view, compare);
    if (!isTrue) return false;
  }
  return true;
}

/** Like {@link compareAll}, but without steps. Returns undefined if they may need several. */
export function compareKeys(view: ReadTxn, compares: readonly Compare[]): boolean | undefined {
  if (compares.some(isOnRange) || (compares.length > keyOpsPerStep && compares.some(readsValue))) return undefined;
  for (const compare of compares) if (!holdsForKey(view, compare)) return false;
  return true;
}

function isOnRange({ rangeEnd }: Compare): boolean {
  return rangeEnd.length > 0;
}

function readsValue({ target }: Compare): boolean {
  return versionFields[target] === undefined;
}

function holdsForKey(view: ReadTxn, compare: Compare): boolean {
  const field = versionFields[compare.target];
  if (field !== undefined) return holdsForVersion(view.versionOf(keyOf(compare.key)), field, compare);
  const record = view.range(keyOf(compare.key), undefined).rows[0];
  return record === undefined ? holdsForNone(compare) : holdsFor(record, compare);
}

function holdsForVersion(found: KeyVersion | undefined, field: keyof KeyVersion, compare: Compare): boolean {
  return holdsInOrder((found?.[field] ?? 0) - (compare[field] ?? 0), compare);
}

function holdsForNone(compare: Compare): boolean {
  const field = versionFields[compare.target];
  if (field !== undefined) return holdsForVersion(undefined, field, compare);
  return compare.target !== CompareCompareTarget.VALUE && holdsFor(emptyBytes, compare);
}

function* holdsForAll(view: ReadTxn, compare: Compare, step: StepSize): Steps<boolean> {
  const end = rangeEndOf(compare.rangeEnd);
  const field = versionFields[compare.target];
  let from: Key | undefined = keyOf(compare.key);
  let exists = false;
  while (from !== undefined) {
    const { rows, next }: RangeResult<Buffer | KeyVersion> =
      field === undefined ? view.range(from, end, recordChunk) : view.versions(from, end, indexChunk);
    const holds = (row: Buffer | KeyVersion): boolean =>
      Buffer.isBuffer(row) ? holdsFor(row, compare) : holdsForVersion(row, field!, compare);
    if (!rows.every(holds)) return false;
    exists ||= rows.length > 0;
    from = next;
    // An empty range costs a lookup too.
    step.rowCount += Math.max(rows.length, 1);
    if (from === undefined && step.rowCount <= indexChunk.keysMax) break;
    step.rowCount = 0;
    yield;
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
