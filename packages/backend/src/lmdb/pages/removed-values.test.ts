import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CorruptionError } from '@quorate/base';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Backend } from '../../backend.ts';
import { buckets } from '../../buckets.ts';
import { quietFactory } from '../../testing/quiet-factory.ts';
import { headerBytes } from './page.ts';

const pageSize = 4_096;
const count = 3_000;
const valueBytes = 6_000;
const keyOf = (i: number): string => `row${String(i).padStart(6, '0')}`;
/** One third of the rows are small. */
const valueAt = (i: number): Buffer => Buffer.alloc(i % 3 === 0 ? 100 : valueBytes, keyOf(i));

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-removed-'));
  const store = await openStore();
  for (let i = 0; i < count; i++) store.put(buckets.key, keyOf(i), valueAt(i));
  await store.close();
});
afterEach(() => rm(directory, { recursive: true }));

/** Opens the store with a new factory, as a restarted process would. */
function openStore(): Promise<Backend> {
  return quietFactory(directory).open('db');
}

/** Corrupts one byte in the overflow header of row `i`, by default in its page count. */
async function corruptValue(i: number, offset = 20): Promise<void> {
  const file = await open(join(directory, 'db'), 'r+');
  const { buffer: bytes } = await file.read(Buffer.alloc((await file.stat()).size), 0, undefined, 0);
  const start = valueAt(i).subarray(0, 200);
  let at = bytes.indexOf(start);
  while (at % pageSize !== headerBytes) at = bytes.indexOf(start, at + 1);
  const head = at - headerBytes;
  expect(bytes.readUInt32LE(head + 20)).toBe(2);
  await file.write(Buffer.of(9), 0, 1, head + offset);
  await file.close();
}

test('removes small and large rows that existed at startup', async () => {
  const store = await openStore();
  for (let i = 0; i < count; i++) if (i % 7 !== 0) store.remove(buckets.key, keyOf(i));
  store.remove(buckets.key, 'row000000.5');
  await store.commit().durable;
  const left = store.range(buckets.key, { from: '' });
  expect(left.map(({ key }) => key)).toEqual(Array.from({ length: Math.ceil(count / 7) }, (_, i) => keyOf(7 * i)));
  expect(left.every(({ value }, i) => value.equals(valueAt(7 * i)))).toBe(true);
  await store.close();
});

test('detects corrupt overflow pages when their row is removed, and changes nothing', async () => {
  await corruptValue(1_000);
  const store = await openStore();
  store.remove(buckets.key, keyOf(999));
  await store.commit().durable;
  store.remove(buckets.key, keyOf(1_000));
  store.put(buckets.key, 'later', Buffer.from('1'));
  await expect(store.commit().durable).rejects.toThrow(CorruptionError);
  await store.close().catch(() => {});
  const again = await openStore();
  expect(again.get(buckets.key, 'later')).toBeUndefined();
  expect(again.get(buckets.key, keyOf(1_001))).toEqual(valueAt(1_001));
  await again.close();
});

test('detects corruption in the high bits of the page number of a removed value', async () => {
  await corruptValue(1_000, 6);
  const store = await openStore();
  store.remove(buckets.key, keyOf(1_000));
  await expect(store.commit().durable).rejects.toThrow('the overflow page of a large value is corrupt');
  await store.close().catch(() => {});
});

test('detects corrupt overflow pages of a value written after startup', async () => {
  const store = await openStore();
  store.put(buckets.key, keyOf(count + 1), valueAt(count + 1));
  await store.commit().durable;
  await corruptValue(count + 1);
  store.remove(buckets.key, keyOf(count + 1));
  await expect(store.commit().durable).rejects.toThrow('the overflow page of a large value is corrupt');
  await store.close().catch(() => {});
});

test('startup reads only the large values from wantedFrom on', async () => {
  await corruptValue(1_000);
  await (await quietFactory(directory).open('db', { wantedFrom: keyOf(1_001) })).close();
  await expect(quietFactory(directory).open('db', { wantedFrom: keyOf(1_000) })).rejects.toThrow(
    'the overflow page count of a large value does not match its key',
  );
});
