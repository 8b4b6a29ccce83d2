/** On every kind of handle, a member ends the page of a scan early if its values are large. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { handleKinds, openHandle } from '../testing/handles.ts';

const valueBytes = 1_000_000;
const keys = Array.from({ length: 60 }, (_, i) => `k/${100 + i}`);

// The owner of a shared directory reads like a plain handle.
const kinds = handleKinds.filter((kind) => kind !== 'shared owner');

test.each(kinds)('%s: a page is bounded in bytes, even after small values', async (kind) => {
  const { db, dispose } = await openHandle(kind);
  onTestFinished(dispose);
  await db.bytes.putAll(keys.map((key, i) => [key, Buffer.alloc(i < 10 ? 1 : valueBytes)]));
  const get = vi.spyOn(db.kv, 'get');

  const scanned: string[] = [];
  for await (const [key] of db.bytes.scan('k/', { reverse: true, requireLeader: true })) scanned.push(key);
  expect(scanned).toEqual(keys.toReversed());
  const scan = db.bytes.scan('k/');
  expect((await scan.next()).value?.[0]).toBe(keys[0]);
  await scan.return();

  const pageSizes = get.mock.settledResults.map(({ value }) => value?.kvs?.length ?? 0);
  expect(get.mock.settledResults.filter(({ type }) => type === 'rejected')).toEqual([]);
  expect(Math.max(...pageSizes)).toBeLessThanOrEqual(10 + (40 * 2 ** 20) / valueBytes + 1);
  get.mockClear();
  await db.bytes.map('k/', { limit: 55 });
  expect(get).toHaveBeenCalledOnce();

  const short = db.bytes.scan('k/', { limit: 40 });
  await short.next();
  await db.kv.compact((await db.text.save('other', ''))!);
  let entries = 1;
  for await (const _ of short) entries++;
  expect(entries, 'a scan of 30 MB survives a compaction').toBe(40);
});
