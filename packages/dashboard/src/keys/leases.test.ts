import { expect, test } from 'vitest';
import { fromBase64, toBase64 } from '../text/bytes.ts';
import { findLeaseId, queuesMax, waitQueuesOf } from './leases.ts';

function queuesOf(keysByLease: Record<string, string[]>) {
  const leases = Object.entries(keysByLease).map(([id, keys]) => ({ id, keys, left: 10, granted: 10 }));
  return waitQueuesOf(leases, async ({ key: start }) => {
    const prefix = fromBase64(String(start));
    const kvs = leases.flatMap(({ id, keys }) =>
      keys.filter((key) => key.startsWith(prefix)).map((key) => ({ key: toBase64(key), lease: id })),
    );
    return { header: {}, kvs };
  });
}

test('marks the contenders whose lease has other locks', async () => {
  const queues = await queuesOf({ 1: ['a/1', 'b/1'], 2: ['c/2', 'services/web'], 3: ['d/3', 'd/1.3'] });
  const shared = queues.map(({ name, contenders }) => [name, ...contenders.map(({ sharesLease }) => sharesLease)]);
  expect(shared).toEqual([
    ['a', true],
    ['b', true],
    ['c', false],
    ['d', true, true],
  ]);
});

test('puts the key of a nested lock ahead of one with the same revision', async () => {
  const [outer] = await queuesOf({ 1: ['order/1'], 2: ['order/7/2'] });
  expect(outer!.contenders.map(({ version, isForeign }) => [version.key, isForeign])).toEqual([
    ['order/7/2', true],
    ['order/1', false],
  ]);
  expect(outer!.waiterCount).toBe(1);
});

test('finds a lease by its hex ID, and otherwise by its decimal ID', () => {
  const find = (text: string): string | undefined => findLeaseId(['10', '16', '255'], text);
  expect(['ff', ' 0x00FF ', '10', '255', 'fe', 'text'].map(find)).toEqual([
    '255',
    '255',
    '16',
    '255',
    undefined,
    undefined,
  ]);
});

test('reads a limited number of locks, however many share a lease', async () => {
  const keys = Array.from({ length: queuesMax + 1 }, (_, i) => `lock-${i}/1`);
  expect(await queuesOf({ 1: keys })).toHaveLength(queuesMax);
});
