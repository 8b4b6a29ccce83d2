import { expect, test, vi } from 'vitest';
import { MiniCluster } from '../testing/mini-cluster.ts';

function setUp() {
  const cluster = new MiniCluster();
  const client = cluster.client();
  for (const n of ['1', '2', '3']) cluster.put(`k/${n}`, n);
  return { cluster, client, json: client.json };
}

test.for<[string, object, string]>([
  ['', {}, 'prefix must not be empty'],
  ['', { start: 'k/1', end: 'k/2' }, 'prefix must not be empty'],
  ['k/', { end: undefined }, 'end must be a key or omitted'],
  ['k/', { start: null }, 'start must be a key or omitted'],
  ['k/', Object.create({ end: undefined }), 'end must be a key or omitted'],
  ['k/', { start: '2' }, "start must be a full key that starts with 'k/'"],
  ['k/', { end: 'two' }, "end must be a full key that starts with 'k/'"],
  ['k/', { limit: 1 }, 'deletePrefix has no option "limit"'],
  ['k/', { ifRevision: 1 }, 'deletePrefix has no option "ifRevision"'],
])('deletePrefix rejects %j with %o', async ([prefix, options, message]) => {
  const { json } = setUp();
  await expect(json.deletePrefix(prefix, options)).rejects.toThrow(message);
  expect(await json.count('k/')).toBe(3);
});

test.for(['', '\0'])('an end of %j selects nothing, unlike in the etcd API', async (end) => {
  const { json } = setUp();
  expect([await json.count('', { end }), await json.deletePrefix('k/1', { end })]).toEqual([0, 0]);
});

test('a descending map reads all pages at one revision, and skips invalid values on request', async () => {
  const { cluster, json } = setUp();
  cluster.put('k/4', '{');
  const onInvalid = vi.fn(() => cluster.put('k/1', '100'));
  expect([...(await json.map('k/', { reverse: true, pageKeys: 1, onInvalid })).values()]).toEqual([3, 2, 1]);
  expect(onInvalid).toHaveBeenCalledOnce();
  await expect(json.map('k/', { reverse: true, pageKeys: 1 })).rejects.toMatchObject({ key: 'k/4' });
});

test('map requests one page ahead, and ignores its failure after an invalid value', async () => {
  const { cluster, client, json } = setUp();
  cluster.put('k/1', '{');
  const first = await client.kv.get('k/', { prefix: true, limit: 1 });
  const get = vi.spyOn(client.kv, 'get').mockResolvedValueOnce(first).mockRejectedValue(new Error('unavailable'));
  await expect(json.map('k/', { pageKeys: 1 })).rejects.toMatchObject({ key: 'k/1' });
  expect(get).toHaveBeenCalledTimes(2);
});

test('keys and count request no values', async () => {
  const { client, json } = setUp();
  const get = vi.spyOn(client.kv, 'get');
  expect([(await json.keys('k/').next()).value, await json.count('k/')]).toEqual(['k/1', 3]);
  expect(get.mock.calls.map(([, options]) => options)).toMatchObject([{ keysOnly: true }, { countOnly: true }]);
});

test('map returns the entries of a replaced scan', async () => {
  const { json } = setUp();
  vi.spyOn(json, 'scan').mockImplementation(async function* () {
    yield ['mocked', 1];
  });
  expect(await json.map('k/')).toEqual(new Map([['mocked', 1]]));
});
