/** Collections with large records, many builders, a full store and restricted users. */
import { atomically, Client, KvError, type ValueSpace } from '@quorate/client';
import { open } from '@quorate/quorate';
import { Collection } from '@quorate/recipes/collection';
import { describe, expect, onTestFinished, test, vi } from 'vitest';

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

/** Calls `intercept` with the keys that each transaction puts, before it is sent. */
function beforePuts({ kv }: ValueSpace, intercept: (keys: string[]) => unknown): void {
  const txn = kv.txn.bind(kv);
  vi.spyOn(kv, 'txn').mockImplementation(async (request, call) => {
    const keys = (request.success ?? []).flatMap(({ requestPut }) => requestPut?.key.toString() ?? []);
    if (keys.length > 0) await intercept(keys);
    return txn(request, call);
  });
}

const checkpointIn = (keys: readonly string[]): string | undefined => keys.find((key) => key.endsWith('/checkpoint'));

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

describe('builds', () => {
  test('are shared by the objects of a handle, and run one at a time', async () => {
    const { db } = await setUp(0);
    const records = Array.from({ length: 600 }, (_, n) => [idOf(n), { owner: 'ada', n }] as const);
    await new Collection(db.namespace('tenant/'), 'docs').putAll(records);
    const checkpoints: string[] = [];
    const indexed: number[] = [];
    const requests = Array.from({ length: 5 }, async (_, i) => {
      const tenant = db.namespace('tenant/');
      beforePuts(tenant, (keys) => checkpointIn(keys) && checkpoints.push(checkpointIn(keys)!));
      const docs = new Collection(tenant, 'docs', { indexes: ['owner', 'n'] });
      await docs.ready({ onProgress: (progress) => (indexed[i] = progress.indexed) });
      return docs.count({ owner: 'ada' });
    });
    expect([await Promise.all(requests), indexed]).toEqual([Array(5).fill(600), Array(5).fill(600)]);
    const [first, second] = new Set(checkpoints);
    expect(checkpoints).toEqual([first, first, first, second, second, second]);
  });

  test('send no batch while another process advances the checkpoint', async () => {
    const { db } = await setUp(1);
    const schema = { version: 1, indexes: [{ fields: ['n'], isUnique: false, id: 'a', state: 'building' }] };
    await db.json.put('collection/docs/schema', schema);
    const advance = (indexed: number) => db.json.put('collection/docs/index/a/checkpoint', { indexed, total: 9 });
    await advance(1);
    const events: unknown[] = [];
    beforePuts(db, (keys) => keys.length === 1 && keys[0]!.endsWith('/schema') && events.push('end'));
    const get = db.kv.get.bind(db.kv);
    vi.spyOn(db.kv, 'get').mockImplementation(async (...args) => {
      if (String(args[0]).includes('/records/') && events.at(-1) !== 'records') events.push('records');
      const response = await get(...args);
      if (String(args[0]).endsWith('/checkpoint') && events.push('checkpoint') === 1) await advance(2);
      return response;
    });
    await new Collection(db, 'docs', { indexes: ['n'] }).ready();
    expect(events).toEqual(['checkpoint', 'checkpoint', 'checkpoint', 'records', 'end']);
  });
});

describe('a full store', () => {
  const declared = { unique: ['n'], indexes: ['text'] };

  test('accepts writes again once an index is dropped', async () => {
    const db = await open({ inMemory: true, tuning: { quotaBackendBytes: 4 * 2 ** 20 } });
    onTestFinished(() => db.close());
    const docs = new Collection(db, 'docs', { indexes: ['n', 'text'] });
    const records = Array.from({ length: 400 }, (_, n) => [idOf(n), { n, text: 'x'.repeat(8_000) }] as const);
    const fill = async () => {
      for (let at = 0; at < records.length; at += 4) await docs.putAll(records.slice(at, at + 4));
    };
    await expect(fill()).rejects.toMatchObject({ code: 'noSpace' });
    expect(await docs.dropIndex('text')).toBe(true);
    await docs.putAll(records.slice(-4));
    expect(await db.text.count('collection/docs/index/')).toBe(await docs.count());
  });

  /** Returns a collection with indexes on `n` and `text`, in a store that is full until the latter has no keys. */
  async function setUpFull(options: { unique?: string[]; indexes: string[] }, state: string) {
    const { db, plain } = await setUp(3);
    await new Collection(db, 'docs', options).ready();
    const indexesOf = async () =>
      (await db.json.get<{ indexes: { id: string; fields: string[] }[] }>('collection/docs/schema'))!.indexes;
    const indexes = (await indexesOf()).map((one) => (one.fields[0] === 'text' ? { ...one, state } : one));
    await db.json.put('collection/docs/schema', { version: 1, indexes });
    let isFull = true;
    beforePuts(db, async () => {
      isFull &&= (await db.text.count('collection/docs/index/')) > 3;
      if (isFull) throw new KvError('noSpace');
    });
    return { db, plain, indexesOf, other: indexes.find(({ fields }) => fields[0] === 'n')! };
  }

  test('drops a building index, and leaves the others alone', async () => {
    const { db, plain, indexesOf, other } = await setUpFull(declared, 'building');
    expect(await plain.dropIndex('text')).toBe(true);
    expect(await indexesOf()).toMatchObject([other, { fields: ['text'], state: 'dropped' }]);
    expect(await db.text.count('collection/docs/index/')).toBe(3);
    await expect(plain.put('twin', { n: 0 })).rejects.toMatchObject({ code: 'duplicate' });
  });

  test('drops a ready index, and builds the others again', async () => {
    const { db, plain, indexesOf } = await setUpFull({ indexes: ['n', 'text'] }, 'ready');
    expect(await plain.dropIndex('text')).toBe(true);
    expect(await indexesOf()).toMatchObject([
      { fields: ['text'], state: 'dropped' },
      { fields: ['n'], state: 'ready' },
    ]);
    expect(await db.text.count('collection/docs/index/')).toBe(3);
  });

  test('rejects the drop of a ready index that would suspend a unique one', async () => {
    const { db, plain } = await setUpFull(declared, 'ready');
    const before = await db.text.map('collection/');
    const cause = { message: expect.stringContaining('has another unique index') };
    await expect(plain.dropIndex('text')).rejects.toMatchObject({ code: 'noSpace', cause });
    expect(await db.text.map('collection/')).toEqual(before);
  });

  test('serves the deletes and queries of a process that declares a new index', async () => {
    const { db } = await setUp(3);
    await new Collection(db, 'docs', { unique: ['n'] }).ready();
    beforePuts(db, () => Promise.reject(new KvError('noSpace')));
    const docs = new Collection(db, 'docs', declared);
    expect((await docs.find({ n: 1 }))?.[0]).toBe('0001');
    expect([await docs.delete('0001'), await atomically(db, (tx) => docs.in(tx).delete('0002'))]).toEqual([true, true]);
    expect(await db.text.count('collection/docs/index/')).toBe(1);
  });

  test('lets no frozen builder complete an index whose drop was interrupted', async () => {
    const { db, plain } = await setUp(3);
    let [isFull, schemaPutCount] = [false, 0];
    beforePuts(db, async (keys) => {
      if (isFull) throw new KvError('noSpace');
      if (!keys[0]!.endsWith('/schema') || ++schemaPutCount !== 2) return;
      // The builder is about to mark its index as ready.
      isFull = true;
      const abort = new AbortController();
      const dropping = plain.dropIndex('owner', { signal: abort.signal });
      await vi.waitFor(async () => expect(await db.text.count('collection/docs/index/')).toBe(0), 10_000);
      abort.abort(new Error('killed'));
      await expect(dropping).rejects.toThrow('killed');
      isFull = false;
    });
    expect(await new Collection(db, 'docs', { indexes: ['owner'] }).count({ owner: 'ada' })).toBe(3);
    expect(schemaPutCount).toBe(3);
  });

  test('lets no builder skip a record whose entry an interrupted drop has deleted', async () => {
    const { db, plain } = await setUp(3);
    let [isFull, hasDropped] = [false, false];
    beforePuts(db, async (keys) => {
      if (isFull) throw new KvError('noSpace');
      if (hasDropped || checkpointIn(keys) === undefined || !isBatch()) return;
      // The builder has read the records of its first batch, and leaves a changed one to its writer.
      hasDropped = true;
      await plain.put('0001', { owner: 'ada' });
      isFull = true;
      const abort = new AbortController();
      const dropping = plain.dropIndex('owner', { signal: abort.signal });
      await vi.waitFor(async () => expect(await db.text.count('collection/docs/index/')).toBe(0), 10_000);
      abort.abort(new Error('killed'));
      await expect(dropping).rejects.toThrow('killed');
      isFull = false;
    });
    const isBatch = () => vi.mocked(db.kv.txn).mock.lastCall![0].success!.length > 1;
    expect(await new Collection(db, 'docs', { indexes: ['owner'] }).count({ owner: 'ada' })).toBe(3);
    expect(hasDropped).toBe(true);
  });
});

describe('a user with a permission for one collection', () => {
  async function setUpUser() {
    const db = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
    onTestFinished(() => db.close());
    for (const name of ['root', 'worker']) {
      await db.auth.userAdd(name, 'secret');
      await db.auth.roleAdd(name);
      await db.auth.userGrantRole(name, name);
    }
    await db.auth.roleGrantPermission('worker', 'READWRITE', 'collection/docs/', { prefix: true });
    await db.auth.enable();
    const endpoints = [`http://127.0.0.1:${db.clientPorts[0]}`];
    const worker = new Client({ endpoints, username: 'worker', password: 'secret' });
    onTestFinished(() => worker.close());
    const leasesOf = async (prefix: string) => (await db.kv.get(prefix, { prefix: true })).kvs.map((kv) => kv.lease);
    return { db, worker, leasesOf };
  }

  test('keeps the leases of records, which are shared only within the collection', async () => {
    const { db, worker, leasesOf } = await setUpUser();
    const [docs, others] = [new Collection(db, 'docs', { unique: ['n'] }), new Collection(db, 'others')];
    for (let n = 0; n < 15; n++) {
      await atomically(db, async (tx) => {
        for (const one of [docs, others]) await one.in(tx).put(idOf(n), { n }, { ttl: 3_600 });
        tx.put(`plain/${n}`, '', { ttl: 3_600 });
      });
    }
    const leases = await leasesOf('collection/docs/records/');
    const own = new Collection(worker, 'docs', { indexes: ['uses'] });
    await own.ready();
    for (let n = 0; n < 15; n++) await own.update(idOf(n), () => ({ n, uses: 1 }));
    expect(await leasesOf('collection/docs/records/')).toEqual(leases);
    expect(new Set(leases).size).toBeLessThan(15);
  });

  test.each([
    ['update', (docs: Collection) => docs.update('1', () => ({ n: 2 }))],
    ['a build', (docs: Collection) => docs.ready()],
    ['reindex', (docs: Collection) => docs.reindex()],
  ])('moves a record off a lease that has other keys in %s', async (name, change) => {
    const { db, worker, leasesOf } = await setUpUser();
    const { id: lease } = await db.lease.grant(3_600);
    await db.kv.put('other', '', { lease });
    await db.kv.put('collection/docs/records/1', '{"n":1}', { lease });
    await new Collection(db, 'docs', { unique: ['n'] }).ready();
    if (name === 'reindex') await db.json.deletePrefix('collection/docs/index/');
    await change(new Collection(worker, 'docs', name === 'a build' ? { indexes: ['owner'] } : {}));
    const [moved] = await leasesOf('collection/docs/records/');
    expect(moved).not.toBe(lease);
    expect(await leasesOf('collection/docs/index/')).toEqual(Array(name === 'a build' ? 2 : 1).fill(moved));
    expect(Number((await db.lease.timeToLive(moved!)).ttl)).toBeCloseTo(3_600, -2);
    expect(await new Collection(db, 'docs').reindex()).toEqual(clean);
  });
});
