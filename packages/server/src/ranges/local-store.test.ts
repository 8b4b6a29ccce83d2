/** The fallbacks that a real member cannot produce on demand. The contract is tested in the package `quorate`. */
import { silentMeter } from '@quorate/base';
import { encodeKeyValue } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { MemberStore, type MemberStoreOptions } from './local-store.ts';

const fields = { key: 'k', createRevision: 1, modRevision: 1, version: 1, value: Buffer.from('v'), lease: 0n };
const bytes = encodeKeyValue(fields);
const read = { kind: 'keys', form: 'text', keys: Array<string>(100).fill('k'), revision: 0 } as const;

/** Reads 100 rows, each of which takes 1 ms. */
function readFrom({ isCold = false, isConfirmed = true, isLearner = false, onRow = (): void => {} }) {
  const counted: unknown[] = [];
  let rowCount = 0;
  const store = {
    currentRevision: 1,
    diskReads: 0,
    find: () => 1,
    rowBytesOf: () => bytes.length,
    modRevisionOf: () => 1,
    countCached: () => {},
    borrowRecordsOf: () => ({
      next: () => {
        onRow();
        rowCount++;
        store.diskReads += Number(isCold);
        return { bytes, at: 0, end: bytes.length };
      },
    }),
  };
  const counter = ({ labels }: { labels: { result: string } }) => ({ add: () => counted.push(labels.result) });
  const page = new MemberStore({
    runtime: { clock: { nowMs: () => rowCount }, meter: { ...silentMeter, counter }, onFatal: vi.fn() },
    localReads: { isConfirmed: () => isConfirmed, bursts: { admit: () => true } },
    live: { current: { store } },
    headers: { header: () => ({}) },
    maxTxnOps: 128,
    isLearner: () => isLearner,
    onRead: () => {},
  } as unknown as MemberStoreOptions).read(read, '', true);
  return { isServed: page !== undefined, counted, rowCount };
}

test.each([
  ['serves a slow read that does not wait for the disk', {}, 'served', 100],
  ['gives up a read that keeps waiting for the disk', { isCold: true }, 'disk', 8],
  ['declines a read that is not confirmed', { isConfirmed: false }, 'unconfirmed', 0],
  ['declines a read on a learner', { isLearner: true }, 'unconfirmed', 0],
])('%s', (_, state, result, rowCount) => {
  expect(readFrom(state)).toEqual({ isServed: result === 'served', counted: [result], rowCount });
});

test('does not turn a bug into a request', () => {
  const onRow = (): never => {
    throw new TypeError('a bug');
  };
  expect(() => readFrom({ onRow })).toThrow('a bug');
});
