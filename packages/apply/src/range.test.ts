import { KvError, type RangeRequest, readKeyValueKey, readKeyValueValue } from '@quorate/proto';
import { beforeAll, describe, expect, test } from 'vitest';
import { RangeScan, rangeParts, type UnpackedRangeOp } from './range.ts';
import { del, get, put } from './testing/requests.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';

let machine: TestStateMachine;

/** Keys a to e. Revisions: a 2 and 7, b 3, c 4, d 5, e 6. Values sort in reverse key order. */
beforeAll(async () => {
  machine = await TestStateMachine.open();
  for (const [key, value] of ['a9', 'b8', 'c7', 'd6', 'e5', 'a1'].map((pair) => [...pair])) {
    machine.do({ put: put(key!, value!) });
  }
});

const range = (more: Partial<RangeRequest> = {}): UnpackedRangeOp =>
  rangeParts(machine.store.read(), get('a', 'z', more));
const keys = ({ kvs }: UnpackedRangeOp): string => kvs.map(readKeyValueKey).join('');

describe('limits', () => {
  test.each([
    [0, 'abcde', false],
    [-1, 'abcde', false],
    [4, 'abcd', true],
    [5, 'abcde', false],
    [6, 'abcde', false],
    [Number.MAX_SAFE_INTEGER, 'abcde', false],
  ])('a range with limit %d returns at most that many rows and the total count', (limit, found, more) => {
    const parts = range({ limit });
    expect(keys(parts)).toBe(found);
    expect(parts).toMatchObject({ more, count: 5 });
  });

  test('the count covers the whole range, also for a later page at an old revision', () => {
    const parts = rangeParts(machine.store.read(), get('b\0', 'z', { limit: 2, revision: 6 }));
    expect(keys(parts)).toBe('cd');
    expect(parts).toMatchObject({ more: true, count: 3, revision: 7 });
  });

  test('countOnly returns only the count, regardless of the limit', () => {
    expect(range({ countOnly: true, limit: 1 })).toMatchObject({ kvs: [], more: false, count: 5 });
  });
});

describe('order', () => {
  const [key, version, create, mod, value] = [0, 1, 2, 3, 4];
  const [none, ascend, descend] = [0, 1, 2];
  test.each([
    ['key ascending', { sortTarget: key, sortOrder: ascend }, 'abcde'],
    ['key descending', { sortTarget: key, sortOrder: descend }, 'edcba'],
    ['version, with ties in key order', { sortTarget: version, sortOrder: ascend }, 'bcdea'],
    ['version descending, with ties in key order', { sortTarget: version, sortOrder: descend }, 'abcde'],
    ['create revision descending', { sortTarget: create, sortOrder: descend }, 'edcba'],
    ['mod revision', { sortTarget: mod, sortOrder: ascend }, 'bcdea'],
    ['value', { sortTarget: value, sortOrder: ascend }, 'aedcb'],
    ['a sort target without an order sorts ascending', { sortTarget: value, sortOrder: none }, 'aedcb'],
    ['the last keys, limited', { sortTarget: key, sortOrder: descend, limit: 2 }, 'ed'],
    ['with a sort order, applies the limit after sorting', { sortTarget: mod, sortOrder: ascend, limit: 2 }, 'bc'],
    ['without a sort order, applies the limit before sorting', { sortTarget: value, sortOrder: none, limit: 2 }, 'ac'],
  ])('%s', (_name, options, found) => {
    const parts = range(options);
    expect(keys(parts)).toBe(found);
    expect(parts).toMatchObject({ more: 'limit' in options, count: 5 });
  });
});

describe('filters', () => {
  test.each([
    ['minimum mod revision', { minModRevision: 5 }, 'ade', false],
    ['maximum mod revision', { maxModRevision: 4 }, 'bc', false],
    ['by create revision', { minCreateRevision: 2, maxCreateRevision: 3 }, 'ab', false],
    ['a negative bound still filters', { maxModRevision: -1 }, '', false],
    ['the limit applies after filtering', { minModRevision: 5, limit: 2 }, 'ad', true],
    ['more is false when the matches equal the limit', { minModRevision: 5, limit: 3 }, 'ade', false],
    ['descending', { minModRevision: 5, limit: 2, sortOrder: 2 }, 'ed', true],
  ])('%s', (_name, options, found, more) => {
    const parts = range(options);
    expect(keys(parts)).toBe(found);
    expect(parts).toMatchObject({ more, count: 5 });
  });
});

test('keysOnly returns every field but the value', () => {
  const parts = range({ keysOnly: true, sortTarget: 4, sortOrder: 1, limit: 2 });
  expect(keys(parts)).toBe('ae');
  expect(parts.kvs.map((kv) => readKeyValueValue(kv).length)).toEqual([0, 0]);
});

test.each([
  ['a future revision', { revision: 8 }, 'futureRev'],
  ['a future revision with countOnly', { revision: 8, countOnly: true }, 'futureRev'],
  ['an unknown sort order', { sortOrder: 7 }, 'invalidSortOption'],
])('rejects %s', (_name, options, code) => {
  expect(() => range(options)).toThrow(new KvError(code as 'futureRev'));
});

test('an end at or below the key is an empty range, but the revision is still validated', () => {
  const view = machine.store.read();
  expect(rangeParts(view, get('c', 'a'))).toMatchObject({ kvs: [], count: 0, more: false });
  expect(() => rangeParts(view, get('c', 'a', { revision: 99 }))).toThrow(new KvError('futureRev'));
});

test('rejects revisions below the compact revision, but not that revision or negative ones', async () => {
  const compacted = await TestStateMachine.open();
  for (const value of ['1', '2', '3']) compacted.do({ put: put('a', value) });
  compacted.do({ compaction: { revision: 3, physical: false } });
  const view = compacted.store.read();
  const valueAt = (revision: number): string =>
    readKeyValueValue(rangeParts(view, get('a', '', { revision })).kvs[0]!).toString();
  expect(valueAt(3)).toBe('2');
  expect(valueAt(-5)).toBe('3');
  expect(() => valueAt(2)).toThrow(new KvError('compacted'));
});

describe('scanning one row per step gives the same response for any order and limit', () => {
  const options = [{}, { minModRevision: 4 }, { keysOnly: true }, { countOnly: true }, { revision: 4 }];
  const orders = [0, 1, 2].flatMap((sortOrder) => [0, 4].map((sortTarget) => ({ sortOrder, sortTarget })));
  test.each(orders.flatMap((order) => options.map((option) => ({ ...order, ...option }))))('%o', (option) => {
    for (const limit of [0, 1, 2, 3, 5, 6]) {
      const request = get('a', 'z', { ...option, limit });
      const scan = new RangeScan(machine.store.read(), request);
      let steps = 1;
      while (!scan.step({ sizeBytesMax: 1 })) steps++;
      expect(scan.step()).toBe(true);
      expect(scan.parts()).toEqual(rangeParts(machine.store.read(), request));
      // Sorting by value reads each row once to sort it, and once to return it.
      expect(steps).toBeLessThanOrEqual(option.sortTarget === 0 ? 6 : 9);
      const taken = new RangeScan(machine.store.read(), request);
      const kvs: Buffer[] = [];
      for (let done = false; !done || taken.readyCount > 0; kvs.push(...taken.take(1))) {
        done = taken.step({ sizeBytesMax: 1, keysMax: 1 });
      }
      const { revision } = taken;
      expect({ op: 'range', revision, kvs, ...taken.summary }).toEqual(rangeParts(machine.store.read(), request));
    }
  });
});

test('a scan overtaken by a compaction fails with compacted', async () => {
  const other = await TestStateMachine.open();
  for (const key of ['a', 'b', 'c']) other.do({ put: put(key) });
  const scan = new RangeScan(other.store.read(), get('a', 'z'));
  expect(scan.step({ sizeBytesMax: 1 })).toBe(false);
  other.do({ deleteRange: del('a') });
  other.do({ compaction: { revision: 5, physical: false } });
  expect(() => scan.step({ sizeBytesMax: 1 })).toThrow(new KvError('compacted'));
});

test('each step visits a bounded number of live or deleted keys, and the steps add up to the full response', async () => {
  const other = await TestStateMachine.open();
  for (const key of ['a', 'm', 'z']) other.do({ put: put(key) });
  const revision = other.store.currentRevision;
  for (let i = 0; i < 300; i++) other.do({ put: put(`n${i}`) });
  for (const sortOrder of [0, 2]) {
    const request = get('a', '\0', { revision, sortOrder });
    const scan = new RangeScan(other.store.read(), request);
    let steps = 1;
    while (!scan.step({ keysMax: 20 })) steps++;
    expect(steps).toBeGreaterThanOrEqual(Math.ceil(303 / 20));
    expect(scan.parts()).toEqual(rangeParts(other.store.read(), request));
  }
});

describe('paginated reads', () => {
  const pageKeys = 50;
  const name = (i: number): string => `k${String(i).padStart(6, '0')}`;

  /**
   * Returns the total number of steps for all pages, with concurrent writes across the key space.
   */
  async function stepsFor(keyCount: number, more: Partial<RangeRequest>): Promise<number> {
    const { store } = await TestStateMachine.open();
    const write = (keys: readonly number[]): void => {
      const txn = store.write();
      for (const i of keys) txn.put(name(i), Buffer.from('value'), 0n);
      txn.end();
    };
    write(Array.from({ length: keyCount }, (_, i) => i));
    const revision = store.currentRevision;
    let steps = 0;
    let left = keyCount;
    for (let from = 'k'; left > 0; ) {
      write(Array.from({ length: 10 }, (_, i) => (left * 7_919 + i * 104_729) % keyCount));
      const scan = new RangeScan(store.read(), get(from, 'l', { revision, limit: pageKeys, ...more }));
      do steps++;
      while (!scan.step({ keysMax: pageKeys }));
      const { kvs, count } = scan.parts();
      expect([kvs.length, count]).toEqual([pageKeys, left]);
      left -= pageKeys;
      from = `${readKeyValueKey(kvs.at(-1)!)}\0`;
    }
    return steps;
  }

  test.each([
    ['at one revision', {}],
    ['at one revision with a filter', { minCreateRevision: 1 }],
  ])('%s has a constant cost per key under concurrent writes', async (_name, more) => {
    const few = (await stepsFor(1_000, more)) / 1_000;
    const many = (await stepsFor(20_000, more)) / 20_000;
    expect(many).toBeLessThan(1.2 * few);
  });
});
