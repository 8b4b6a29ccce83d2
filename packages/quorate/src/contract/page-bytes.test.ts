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
  const descendingKeys = get.mock.settledResults[0]!.value.kvs.length;
  expect(get.mock.settledResults.filter(({ type }) => type === 'rejected')).toEqual([]);
  get.mockClear();
  expect(scanned).toEqual(keys.toReversed());
  const scan = db.bytes.scan('k/');
  expect((await scan.next()).value?.[0]).toBe(keys[0]);
  await scan.return();

  expect(get.mock.settledResults.filter(({ type }) => type === 'rejected')).toEqual([]);
  // The slice that reaches 4 MiB has up to 8 MiB if a worker reads it.
  const largeKeysMax = Math.ceil((12 * 2 ** 20) / valueBytes) + 1;
  expect(descendingKeys).toBeLessThanOrEqual(largeKeysMax);
  expect(get.mock.settledResults[0]!.value.kvs.length).toBeLessThanOrEqual(10 + largeKeysMax);
  get.mockClear();
  await db.bytes.map('k/', { limit: 55 });
  expect(get).toHaveBeenCalledOnce();

  for (const reverse of [false, true]) {
    get.mockClear();
    const short = db.bytes.scan('k/', { end: keys[40]!, reverse });
    await short.next();
    await short.return();
    expect(get.mock.settledResults[0]!.value.kvs.length, 'a page of 30 MB stays whole').toBe(40);
  }

  const long = db.bytes.scan('k/');
  await long.next();
  await db.kv.compact((await db.text.save(keys[0]!, ''))!);
  let entries = 1;
  for await (const _ of long) entries++;
  expect(entries, 'a scan survives a compaction').toBe(keys.length);
});

test.each(kinds)('%s: keys lists from the index, and a raw range of keys keeps its leases', async (kind) => {
  const { db, dispose } = await openHandle(kind);
  onTestFinished(dispose);
  await db.text.putAll(
    keys.slice(0, 3).map((key) => [key, 'value']),
    { ttl: 3_600 },
  );
  const get = vi.spyOn(db.kv, 'get');
  // Only the rows have the leases.
  const leases = (): bigint[] =>
    get.mock.settledResults.flatMap(({ value }) => value.kvs).map(({ lease = 0n }) => lease);
  for (const options of [{}, { pageKeys: 1 }, { pageKeys: 0, requireLeader: true }]) {
    const listed: string[] = [];
    for await (const key of db.text.keys('k/', options)) listed.push(key);
    expect([listed, leases()]).toEqual([keys.slice(0, 3), [0n, 0n, 0n]]);
    get.mockClear();
  }
  await db.kv.get('k/', { prefix: true, keysOnly: true });
  expect(leases().map((lease) => lease !== 0n)).toEqual([true, true, true]);
});
