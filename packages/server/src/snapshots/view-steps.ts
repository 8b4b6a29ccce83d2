/**
 * Iterates over a store in steps that are short enough not to delay requests, for snapshots,
 * backups and hashes. Each step is limited in bytes and time, and the steps of all readers on a
 * member are interleaved.
 */
import type { BackendView, Bucket, Row, RowSize } from '@quorate/backend';
import type { Clock, Key } from '@quorate/base';

/** Byte limit per step. The row that reaches it is still included. */
export const stepBytesMax: number = 128 * 1024;
/** Time limit per step. Bytes alone underestimate the cost of small rows and uncached pages. */
const stepMsMax = 2;
/** Number of rows between clock reads. */
const rowsPerClockRead = 16;

/**
 * Calls `visit` for each row of `bucket` in key order, yielding after each step. A row's value is
 * valid only during the call.
 */
export function* viewSteps(
  view: BackendView,
  bucket: Bucket,
  clock: Pick<Clock, 'nowMs'>,
  visit: (row: Row) => void,
): Generator<void> {
  let from: Key = '';
  for (let isMore = true; isMore; ) {
    const endMs = clock.nowMs() + stepMsMax;
    let last: Key | undefined;
    let rows = 0;
    let bytes = 0;
    isMore = false;
    view.visit(bucket, { from }, (row) => {
      visit(row);
      last = row.key;
      rows++;
      bytes += row.key.length + row.value.length;
      isMore = bytes >= stepBytesMax || (rows % rowsPerClockRead === 0 && clock.nowMs() >= endMs);
      return !isMore;
    });
    if (last === undefined) return;
    from = `${last}\0`;
    yield;
  }
}

/** Like {@link viewSteps}, but visits row sizes instead of values. */
export function* sizeSteps(
  sizes: Iterator<RowSize, void>,
  clock: Pick<Clock, 'nowMs'>,
  visit: (row: RowSize) => void,
): Generator<void> {
  let endMs = clock.nowMs() + stepMsMax;
  for (let rows = 1; ; rows++) {
    const { done, value } = sizes.next();
    if (done === true) return;
    visit(value);
    if (rows % rowsPerClockRead !== 0 || clock.nowMs() < endMs) continue;
    yield;
    endMs = clock.nowMs() + stepMsMax;
  }
}
