import { expect, test } from 'vitest';
import { Data } from './data.ts';

const data = new Data({ keyCount: 1_050, valueBytes: 256 });

async function loadOrder(): Promise<string[]> {
  const order: string[] = [];
  await data.load((entries) => order.push(...entries.map(([key]) => key)));
  return order;
}

test('loads every key once, in the same order for each store, and apart from its neighbor', async () => {
  const order = await loadOrder();
  expect([...order].sort()).toEqual(data.keys);
  expect(await loadOrder()).toEqual(order);
  expect(order.filter((key, i) => Number(key) + 1 === Number(order[i + 1])).length).toBeLessThan(10);
});

test.each([10, 100, 1_000])('chooses only prefixes of exactly %i keys', (size) => {
  const prefixes = Array.from({ length: 100 }, () => data.prefix(size));
  const sizes = prefixes.map((prefix) => data.keys.filter((key) => key.startsWith(prefix)).length);
  expect(new Set(sizes)).toEqual(new Set([size]));
});
