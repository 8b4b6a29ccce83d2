/** Collections with large records, many builders, a full store and restricted users. */
import type { ValueSpace } from '@quorate/client';
import { open } from '@quorate/quorate';
import { Collection } from '@quorate/recipes/collection';
import { expect, onTestFinished, test, vi } from 'vitest';

const clean = { added: 0, removed: 0 };
const idOf = (i: number): string => String(i).padStart(4, '0');

async function setUp(recordCount: number, textOf = (_: number): string => '') {
  const db = await open({ inMemory: true });
  onTestFinished(() => db.close());
  const plain = new Collection(db, 'docs');
  await plain.putAll(Array.from({ length: recordCount }, (_, i) => [idOf(i), { owner: 'ada', n: i, text: textOf(i) }]));
  return { db, plain };
}

/** Returns a list that receives the size of the values in each response. */
function responseSizesOf({ kv }: ValueSpace): number[] {
  const sizes: number[] = [];
  const [get, txn] = [kv.get.bind(kv), kv.txn.bind(kv)];
  const add = (kvs: readonly { value: Buffer }[]) => sizes.push(kvs.reduce((sum, { value }) => sum + value.length, 0));
  vi.spyOn(kv, 'get').mockImplementation(async (...args) => {
    const response = await get(...args);
    add(response.kvs);
    return response;
  });
  vi.spyOn(kv, 'txn').mockImplementation(async (...args) => {
    const response = await txn(...args);
    add(response.responses.flatMap(({ responseRange }) => responseRange?.kvs ?? []));
    return response;
  });
  return sizes;
}

test('builds, scans and reindex read a few MiB at a time, also if large records follow small ones', async () => {
  const { db } = await setUp(250, (i) => (i < 205 ? '' : 'x'.repeat(1e6)));
  const docs = new Collection(db, 'docs', { indexes: ['owner'] });
  const sizes = responseSizesOf(db);
  await docs.ready();
  for (const where of [{}, { owner: 'ada' }]) {
    const numbers: number[] = [];
    for await (const [, { n }] of docs.scan(where)) numbers.push(n);
    expect(numbers).toEqual(Array.from({ length: 250 }, (_, i) => i));
  }
  expect(await docs.reindex()).toEqual(clean);
  // A member sends the last page of a range whole, if it has at most 32 MiB.
  expect(Math.max(...sizes)).toBeLessThanOrEqual(32 * 2 ** 20);
});
