import { KvError, Status } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { RpcError } from '../common/errors.ts';
import { spanOf } from '../kv/key-span.ts';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { boundedPageHeader } from '../transport/page-size.ts';
import { atomically } from '../values/atomically.ts';
import { Mirror } from './mirror.ts';
import { pagesOf } from './pages.ts';

const etcdText = 'etcdserver: mvcc: required revision has been compacted';

function setUp(keys: readonly (string | Buffer)[], valueAt = (_i: number) => '1') {
  const cluster = new MiniCluster();
  cluster.apply(keys.map((key, i) => op.put(key, valueAt(i))));
  const compact = (): void => {
    cluster.put('other', '');
    cluster.compact();
  };
  const rewriteAndCompact = (): void => {
    cluster.apply(keys.map((key) => op.put(key, '2')));
    compact();
  };
  return { cluster, client: cluster.client(), compact, rewriteAndCompact };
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

test.for([0, -1])('a scan with the revision %i reads all pages at the revision of its first', async (revision) => {
  const { cluster, client } = setUp(numbered(2));
  const values: string[] = [];
  for await (const [, value] of client.text.scan('k/', { revision, pageKeys: 1 })) {
    values.push(value);
    cluster.put('k/10001', '2');
  }
  expect(values).toEqual(['1', '1']);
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
  const { client, rewriteAndCompact } = setUp([1, 2, 3, 4, 5].map((n) => `app/k/${n}`));
  const listing = client.namespace('app/').text[method]('k/', { reverse, pageKeys: 2 });
  await listing.next();
  rewriteAndCompact();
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
  const { client, cluster, rewriteAndCompact } = setUp(numbered(6), (i) => (i === 0 ? '{' : '1'));
  const pages = client.json.pages('k/', { limit: 2, revision: cluster.revision, onInvalid() {} });
  expect([...(await pages.next()).value!.keys()]).toEqual(['k/10001', 'k/10002']);
  rewriteAndCompact();
  await expect(pages.next()).rejects.toThrow(/without revision and with after: 'k\/10002'$/);
});

test('a compacted map names no key, because it has returned none', async () => {
  const { client, rewriteAndCompact } = setUp(numbered(5), () => '{');
  const map = client.json.map('k/', { pageKeys: 1, onInvalid: rewriteAndCompact });
  await expect(map).rejects.toThrow(/in parts with limit and after$/);
  await expect(client.json.map('k/', { revision: 1 })).rejects.toMatchObject({ message: etcdText });
});

test('the key to continue after is a JavaScript expression', async () => {
  const { client, rewriteAndCompact } = setUp(["k/'\n\x1b", 'k/é']);
  const scan = client.text.scan('k/', { pageKeys: 1 });
  await scan.next();
  rewriteAndCompact();
  await expect(scan.next()).rejects.toThrow(`after: "k/'\\n\\x1B"`);
});

test('the key to continue after can be a binary one that was skipped', async () => {
  const { client, rewriteAndCompact } = setUp([Buffer.from([0x6b, 0x2f, 0x80]), 'k/é']);
  const scan = client.text.scan('k/', { pageKeys: 1, onInvalid: rewriteAndCompact });
  await expect(scan.next()).rejects.toThrow("after: Buffer.from('6b2f80', 'hex')");
});

test('a compacted scan continues exactly if its unread range is unchanged, and yields only its first revision', async () => {
  const index = fc.nat(11);
  const writes = fc.array(fc.record({ index, deletes: fc.boolean() }), { maxLength: 2 });
  const scenario = fc.record({
    stored: fc.uniqueArray(index, { minLength: 4 }),
    writesByPage: fc.array(writes, { minLength: 12, maxLength: 12 }),
    options: fc.record({ pageKeys: fc.integer({ min: 1, max: 3 }), limit: fc.nat(8), reverse: fc.boolean() }),
    namesRevision: fc.boolean(),
  });
  const names = numbered(12);
  const property = fc.asyncProperty(scenario, async ({ stored, writesByPage, options, namesRevision }) => {
    const keys = names.filter((_, i) => stored.includes(i));
    const { cluster, client, compact } = setUp(keys.map((key) => `app/${key}`));
    const { revision } = cluster;
    const expected = (options.reverse ? keys.toReversed() : keys).slice(0, options.limit || undefined);
    const unreadAt = (at: number, last: string): string =>
      cluster
        .stateAt(at)
        .filter(({ key }) => String(key).startsWith('app/'))
        .filter(({ key }) => (options.reverse ? String(key) < `app/${last}` : String(key) > `app/${last}`))
        .map(({ key, modRevision }) => `${key}@${modRevision}`)
        .join();
    const scan = client.namespace('app/').text.scan('k/', { ...options, revision: namesRevision ? revision : 0 });
    for (const [i, key] of expected.entries()) {
      if (i > 0 && i % options.pageKeys === 0) {
        for (const { index, deletes } of writesByPage[i]!)
          cluster.apply([deletes ? op.delete(`app/${names[index]}`) : op.put(`app/${names[index]}`, '2')]);
        compact();
        if (unreadAt(revision, expected[i - 1]!) !== unreadAt(cluster.revision, expected[i - 1]!))
          return void (await expect(scan.next()).rejects.toMatchObject({ code: 'compacted' }));
      }
      expect((await scan.next()).value).toEqual([key, '1']);
    }
    expect((await scan.next()).done).toBe(true);
  });
  await fc.assert(property);
});

test('a key that is created beyond the limit does not hide a deleted one', async () => {
  const { cluster, client, compact } = setUp(numbered(5));
  const scan = client.text.scan('k/', { pageKeys: 1, limit: 2 });
  await scan.next();
  cluster.apply([op.delete('k/10001'), op.put('k/2', '1')]);
  compact();
  await expect(scan.next()).rejects.toMatchObject({ code: 'compacted' });
});

test('keys, pages and map also continue after a compaction', async () => {
  const { client, compact } = setUp(numbered(4), (i) => (i === 0 ? '{' : '1'));
  const keys = client.json.keys('k/', { pageKeys: 1 });
  const pages = client.text.pages('k/', { limit: 2 });
  await Promise.all([keys.next(), pages.next()]);
  const map = await client.json.map('k/', { pageKeys: 1, onInvalid: compact });
  expect([...map.keys()]).toEqual(numbered(4).slice(1));
  expect((await keys.next()).value).toBe('k/10001');
  expect([...(await pages.next()).value!.keys()]).toEqual(['k/10002', 'k/10003']);
});

test('a mirror and a read-only transaction do not continue, because they need their revision', async () => {
  const { cluster, client, compact } = setUp(numbered(1_001));
  const base = new Mirror(client, { prefix: 'k/' }).base();
  await base.next();
  compact();
  await expect(base.next()).rejects.toMatchObject({ code: 'compacted' });
  let calls = 0;
  cluster.beforeCall = () => void (++calls === 2 && compact());
  const listed = atomically(client, (atomic) => atomic.text.map('k/'), { readOnly: true });
  await expect(listed).rejects.toMatchObject({ code: 'compacted' });
});

test.for([
  ['another cluster ID', { clusterId: 99n }],
  ['another term', { raftTerm: 1 }],
  ['a bumped revision', { revision: 1_000_000_000 }],
  ['a replaced store', {}],
] as const)('a scan does not continue on a restored cluster with %s', async ([name, changes]) => {
  const { cluster, client, compact } = setUp(numbered(2));
  cluster.term = 2;
  const scan = client.text.scan('k/', { pageKeys: 1 });
  await scan.next();
  compact();
  if (name === 'a replaced store') vi.spyOn(client.kv.storeReplacement!, 'atMs', 'get').mockReturnValue(5);
  const get = client.kv.get.bind(client.kv);
  vi.spyOn(client.kv, 'get').mockImplementation(async (...args) => {
    const page = await get(...args);
    return { ...page, header: { ...page.header, ...changes } };
  });
  await expect(scan.next()).rejects.toThrow(/after: 'k\/10000'$/);
});

test('a scan does not continue over a new connection, which may lead to a restored cluster', async () => {
  const { cluster, compact } = setUp(numbered(2));
  const { clock, network } = cluster;
  const scan = cluster
    .client({ endpoints: ['a:1'] })
    .namespace('k/')
    .text.scan('', { pageKeys: 1 });
  await scan.next();
  network.behavior.set('a:1', 'refused');
  compact();
  const next = scan.next();
  await clock.run(100);
  network.behavior.set('a:1', 'serves');
  expect(await clock.outcome(next)).toMatchObject({ reason: { code: 'compacted' } });
});

test.for([
  [2, { value: ['k/10001', '1'] }],
  [3, { code: 'compacted' }],
] as const)('a page gets three checks, of which %i are compacted in turn', async ([count, outcome]) => {
  const { client, compact } = setUp(numbered(3));
  const scan = client.text.scan('k/', { pageKeys: 1 });
  await scan.next();
  compact();
  let checks = 0;
  const get = client.kv.get.bind(client.kv);
  vi.spyOn(client.kv, 'get').mockImplementation(async (key, options, call) => {
    const page = await get(key, options, call);
    if (options?.revision === 0 && ++checks <= count) compact();
    return page;
  });
  expect(await scan.next().catch((error: unknown) => error)).toMatchObject(outcome);
  expect(checks).toBe(3);
});

test.for([
  [204, { value: 'k/10002' }, 101],
  [205, { code: 'compacted' }, 0],
] as const)('a limited listing of %i keys checks at most 100 further pages', async ([count, outcome, requests]) => {
  const { client, compact } = setUp(numbered(count));
  const keys = client.text.keys('k/', { pageKeys: 2, limit: 4 });
  await keys.next();
  await keys.next();
  compact();
  const get = vi.spyOn(client.kv, 'get');
  expect(await keys.next().catch((error: unknown) => error)).toMatchObject(outcome);
  const checks = get.mock.calls.filter(([, options]) => options?.order === 'NONE' && options.revision !== 2);
  // The last of these is the page itself, if the listing continues.
  expect(checks.slice(0, -1).map(([, options]) => [options!.limit, options!.keysOnly])).toEqual(
    Array.from({ length: requests }, () => [2, true]),
  );
});

test('with readsLatest, each page has the current keys, whatever was compacted', async () => {
  const { client, rewriteAndCompact } = setUp(['k/1', 'k/2']);
  const values: string[] = [];
  for await (const { kvs } of pagesOf(
    client,
    { span: spanOf('k/'), revision: 0, readsLatest: true, pageKeys: 1 },
    {},
  )) {
    values.push(`${kvs[0]!.value}`);
    rewriteAndCompact();
  }
  expect(values).toEqual(['1', '2']);
});
