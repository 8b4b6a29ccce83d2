import { expect, test } from 'vitest';
import { createData, shuffled } from './operations.ts';

test('loads every key once, in the same order for each store, and apart from its neighbor', () => {
  const { keys } = createData(1_000, 256);
  const order = shuffled(keys);
  expect([...order].sort()).toEqual(keys);
  expect(shuffled(keys)).toEqual(order);
  expect(order.filter((key, i) => Number(key) + 1 === Number(order[i + 1])).length).toBeLessThan(10);
});
