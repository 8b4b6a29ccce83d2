import { expect, test } from 'vitest';
import { fromBase64, toBase64 } from '../text/bytes.ts';
import { childrenOf, firstChildrenOf, type RangeReader } from './children.ts';
import { contendedName, isElection, isProcessName } from './leases.ts';

/** Fakes the range requests of a member that stores these keys. */
function storeOf(keys: readonly string[]): { readRange: RangeReader; requests: () => number } {
  const sorted = keys.toSorted((a, b) => (a < b ? -1 : 1));
  let requests = 0;
  const readRange: RangeReader = async ({ key, range_end, limit }) => {
    requests++;
    const [from, to] = [fromBase64(String(key)), fromBase64(String(range_end))];
    const found = sorted.filter((one) => one >= from && (to === '\0' || one < to));
    const kvs = found.slice(0, Number(limit)).map((one) => ({ key: toBase64(one), mod_revision: '5', version: '3' }));
    return { header: {}, kvs, more: found.length > kvs.length, count: String(found.length) };
  };
  return { readRange, requests: () => requests };
}

const many = Array.from({ length: 5_000 }, (_, i) => `big/${i}`);

test('skips over large folders without reading their keys', async () => {
  const { readRange, requests } = storeOf(['a', ...many, 'big', 'c/x', 'c/y', 'z\xff']);
  const { list, next } = await childrenOf({ prefix: '', separator: '/' }, 100, readRange);
  expect(list.map(({ path, isFolder }) => [path, isFolder])).toEqual([
    ['a', false],
    ['big', false],
    ['big/', true],
    ['c/', true],
    ['z\xff', false],
  ]);
  expect(next).toBeUndefined();
  expect(requests()).toBe(2);
});

test('descends into the root folder when every key starts with the separator', async () => {
  const paths = async (...keys: string[]): Promise<string[]> =>
    (await firstChildrenOf({ prefix: '', separator: '/' }, 100, storeOf(keys).readRange)).list.map(({ path }) => path);
  expect(await paths('/a', '/b/1', '/b/2')).toEqual(['/a', '/b/']);
  expect(await paths('/a', 'b')).toEqual(['/', 'b']);
  expect(await paths('/')).toEqual(['/']);
});

test('pages through a long list without duplicates or gaps', async () => {
  const { readRange } = storeOf(many);
  const paths: string[] = [];
  let from: string | undefined;
  do {
    const part = await childrenOf({ prefix: 'big/', separator: '/', from }, 700, readRange);
    paths.push(...part.list.map(({ path }) => path));
    from = part.next;
  } while (from !== undefined);
  expect(paths).toEqual(many.toSorted());
});

test('ends the list at a folder at the end of the keyspace', async () => {
  const { readRange } = storeOf(Array.from({ length: 300 }, (_, i) => `\xff/${i}`));
  const { list, next } = await childrenOf({ prefix: '', separator: '\xff/' }, 100, readRange);
  expect([list.length, next]).toEqual([1, undefined]);
});

test('recognizes a contender key by its lease ID suffix, including negative IDs', () => {
  expect(contendedName('locks/job/1f', '31')).toBe('locks/job');
  expect(contendedName('locks/job/-1f', '-31')).toBe('locks/job');
  expect(contendedName('locks/job/12.1f', '31')).toBe('locks/job');
  expect(contendedName('locks/job/1e', '31')).toBeUndefined();
  expect(contendedName('/1f', '31')).toBeUndefined();
});

test('distinguishes elections from locks by their values', () => {
  const queue = (...values: string[]) => ({
    name: 'q',
    contenders: values.map((value) => ({
      version: { key: 'q/1f', value, revision: 1, created: 1, number: 1, lease: '31' },
      lease: undefined,
      others: [],
      sharesLease: false,
    })),
  });
  expect(isElection(queue('web-1, process 4711', ''))).toBe(false);
  expect(isElection(queue('scheduler on host-b'))).toBe(true);
  expect(['web-1, process 4711', 'scheduler on host-b'].map(isProcessName)).toEqual([true, false]);
});
