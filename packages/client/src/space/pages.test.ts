import { KvError, Status } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { RpcError } from '../common/errors.ts';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { warningsOf } from '../testing/warnings.ts';
import { boundedPageHeader } from '../transport/page-size.ts';

const etcdText = 'etcdserver: mvcc: required revision has been compacted';

function setUp(keys: readonly (string | Buffer)[], valueAt = (_i: number) => '1') {
  const cluster = new MiniCluster();
  cluster.apply(keys.map((key, i) => op.put(key, valueAt(i))));
  const compact = (): void => {
    cluster.put('other', '');
    cluster.compact();
  };
  return { cluster, client: cluster.client(), compact };
}

const numbered = (count: number): string[] => Array.from({ length: count }, (_, i) => `k/${10_000 + i}`);

test.for([
  [10, 1],
  [1_000, 1],
  [10_000, 10],
] as const)('a list of %i small keys has a request count of %i', async ([count, requests]) => {
  const { client } = setUp(numbered(count));
  const get = vi.spyOn(client.kv, 'get');
  expect([(await client.text.map('k/')).size, get.mock.calls.length]).toEqual([count, requests]);
});

test('only a scan without an explicit pageKeys accepts shorter pages', async () => {
  const { cluster, client } = setUp(numbered(2));
  await client.text.map('k/');
  await client.text.scan('k/', { timeoutMs: 1_000 }).next();
  await client.text.pages('k/', { limit: 5 }).next();
  await client.text.map('k/', { pageKeys: 5 });
  await client.kv.get('k/', { prefix: true, limit: 5 });
  const marked = cluster.network.seen.map(({ attempt }) => boundedPageHeader in attempt.metadata);
  expect(marked).toEqual([false, true, false, false, false]);
});

test.for([1_000, 0, Number.POSITIVE_INFINITY])('pages of %d keys shrink for large values', async (pageKeys) => {
  const { client } = setUp(numbered(3_000), (i) => (i < 20 ? 'x'.repeat(50_000) : '1'));
  const get = client.kv.get.bind(client.kv);
  const spy = vi.spyOn(client.kv, 'get').mockImplementation(async (...args) => {
    const page = await get(...args);
    if (page.kvs.reduce((sum, { value }) => sum + value.length, 0) <= 200_000) return page;
    throw new RpcError({ status: Status.RESOURCE_EXHAUSTED, details: 'too large', endpoint: 'a:1', sent: true });
  });
  expect([...(await client.text.map('k/', { pageKeys })).keys()]).toEqual(numbered(3_000));
  // Without growing again, pages of four keys would take 750 requests.
  expect(spy.mock.calls.length).toBeLessThan(30);
});

test.for([
  ['scan', false, "'k/2'"],
  ['scan', true, "'k/4'"],
  ['keys', false, "'k/2'"],
  ['keys', true, "'k/4'"],
] as const)('a compacted %s with reverse: %s continues after %s', async ([method, reverse, last]) => {
  const { client, compact } = setUp([1, 2, 3, 4, 5].map((n) => `app/k/${n}`));
  const listing = client.namespace('app/').text[method]('k/', { reverse, pageKeys: 2 });
  await listing.next();
  compact();
  await listing.next();
  const error = await listing.next().catch((reason: unknown) => reason);
  expect(error).toBeInstanceOf(KvError);
  expect(error).toMatchObject({
    code: 'compacted',
    message: `${etcdText} during the listing; to continue at the current revision, repeat the call with after: ${last}`,
  });
  await expect(client.kv.get('k', { revision: 1 })).rejects.toMatchObject({ message: etcdText });
});

test('pages continues after the last Map that it yielded, not after the last key that it read', async () => {
  const { client, cluster, compact } = setUp(numbered(6), (i) => (i === 0 ? '{' : '1'));
  const pages = client.json.pages('k/', { limit: 2, revision: cluster.revision, onInvalid() {} });
  expect([...(await pages.next()).value!.keys()]).toEqual(['k/10001', 'k/10002']);
  compact();
  await expect(pages.next()).rejects.toThrow(/without revision and with after: 'k\/10002'$/);
});

test('a compacted map names no key, because it has returned none', async () => {
  const { client, compact } = setUp(numbered(5), () => '{');
  const map = client.json.map('k/', { pageKeys: 1, onInvalid: compact });
  await expect(map).rejects.toThrow(/in parts with limit and after$/);
  await expect(client.json.map('k/', { revision: 1 })).rejects.toMatchObject({ message: etcdText });
});

test.for([
  [Buffer.from("k/'\n\x1b"), `"k/'\\n\\x1B"`],
  [Buffer.from([0x6b, 0x2f, 0x80]), "Buffer.from('6b2f80', 'hex')"],
] as const)('the key to continue after is a JavaScript expression: %#', async ([key, quoted]) => {
  const { client, compact } = setUp([key, 'k/é']);
  const scan = client.text.scan('k/', { pageKeys: 1 });
  await warningsOf(() => scan.next());
  compact();
  await expect(scan.next()).rejects.toThrow(`after: ${quoted}`);
});
