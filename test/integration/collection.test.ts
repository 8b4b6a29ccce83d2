/** Collections on an embedded store that has etcd's limit of 128 operations. */
import { type AtomicTransaction, atomically, type ValueSpace } from '@quorate/client';
import { warningsOf } from '@quorate/client/testing';
import { open } from '@quorate/quorate';
import { type BuildProgress, Collection, DuplicateError, each, missing } from '@quorate/recipes/collection';
import { Queue } from '@quorate/recipes/queue';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';

interface User {
  email?: string | null;
  team?: string;
  score?: number;
  address?: { city: string };
}

const declared = { unique: ['email'], indexes: [['team', 'score']] } as const;
const clean = { added: 0, removed: 0 };

async function setUp(recordCount = 0) {
  const db = await open({ inMemory: true, tuning: { maxTxnOps: 128 } });
  onTestFinished(() => db.close());
  /** An older process, which declares no index. */
  const plain = new Collection<User>(db, 'users');
  await plain.putAll(
    Array.from({ length: recordCount }, (_, i) => [idOf(i), { email: `${i}@x`, team: 'red', score: i }]),
  );
  const declare = () => new Collection<User>(db, 'users', declared);
  return { db, plain, declare, users: declare() };
}

const idOf = (i: number): string => String(i).padStart(4, '0');
const idsOf = async (found: Promise<Map<string, unknown>>): Promise<string[]> => [...(await found).keys()];
const indexKeyCount = (db: ValueSpace): Promise<number> => db.text.count('collection/users/index/');

/** Runs `interrupt` before the nth batch of a build is sent. */
function beforeBatch(db: ValueSpace, nth: number, interrupt: () => Promise<unknown>): void {
  const txn = db.kv.txn.bind(db.kv);
  let count = 0;
  vi.spyOn(db.kv, 'txn').mockImplementation(async (request, call) => {
    const { success = [] } = request;
    // A build first stores its checkpoint alone.
    const isBatch = success.length > 1 && String(success.at(-1)?.requestPut?.key).endsWith('/checkpoint');
    if (isBatch && success.length <= 128 && ++count === nth) await interrupt();
    return txn(request, call);
  });
}

describe('writes', () => {
  test('follow the conventions of json', async () => {
    const { users } = await setUp();
    expect([await users.create('1', { score: 1 }), await users.create('1', { score: 2 })]).toEqual([true, false]);
    const { revision } = await users.entry('1');
    expect(await users.put('1', { score: 3 }, { ifRevision: revision })).toBe(true);
    expect(await users.put('1', { score: 4 }, { ifRevision: revision })).toBe(false);
    expect(await users.delete('1', { ifRevision: revision })).toBe(false);
    await Promise.all([1, 2, 3].map(() => users.update('1', (user) => ({ score: user!.score! + 1 }))));
    expect(await users.getMany(['1', '2'])).toEqual([{ score: 6 }, undefined]);
    expect([await users.delete('1'), await users.delete('1'), await users.get('1')]).toEqual([true, false, undefined]);
  });

  test('apply in call order, with the value that the record had at the call', async () => {
    const { users } = await setUp();
    const user = { score: 1 };
    const writes = [users.put('1', { score: 0 }, { ttl: 60 }), users.delete('1'), users.put('1', user)];
    user.score = 2;
    await Promise.all(writes);
    expect(await users.get('1')).toEqual({ score: 1 });
  });

  test('give a unique value to one of many claimants, and free it when it changes', async () => {
    const { users, declare } = await setUp();
    const claims = await Promise.allSettled(
      Array.from({ length: 20 }, (_, i) => declare().put(idOf(i), { email: 'a' })),
    );
    expect(claims.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    const [owner] = (await users.find({ email: 'a' }))!;
    const error = await users.put('x', { email: 'a' }).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(DuplicateError);
    expect(error).toMatchObject({ code: 'duplicate', fields: ['email'], ids: [owner, 'x'] });
    await users.put(owner, { email: 'b' });
    expect(await users.find({ email: 'a' })).toBeUndefined();
    await users.putAll([
      ['x', { email: 'a' }],
      ['y', { email: null }],
      ['z', {}],
    ]);
    expect(await idsOf(users.map({ email: null }))).toEqual(['y', 'z']);
  });

  test('batch concurrent inserts, of which only the duplicates fail', async () => {
    const { users } = await setUp();
    await users.ready();
    const inserts = Array.from({ length: 300 }, (_, i) => users.put(idOf(i), { email: String(i >> 1) }));
    const rejected = (await Promise.allSettled(inserts)).filter(({ status }) => status === 'rejected');
    expect(rejected).toEqual(Array(150).fill({ status: 'rejected', reason: expect.any(DuplicateError) }));
    expect([await users.count(), await users.reindex()]).toEqual([150, clean]);
  });

  test('store the documented format', async () => {
    const { db, users } = await setUp();
    await users.putAll([
      ['1', { email: 'É !', team: 'red', score: -2 }],
      ['2', { score: 2.5 }],
    ]);
    const { indexes } = (await db.json.get<{ indexes: { id: string }[] }>('collection/users/schema'))!;
    const entries = indexes
      .map(({ id }) => `collection/users/index/${id}/entries/`)
      .map(async (prefix) => Array.from(await db.text.map(prefix), ([key, id]) => [key.slice(prefix.length), id]));
    expect(await Promise.all(entries)).toEqual([
      [
        ['- 2', '2'],
        ['sÉ!20!21 ', '1'],
      ],
      [
        ['- nc004000000000000 2', '2'],
        ['sred n3fffffffffffffff 1', '1'],
      ],
    ]);
  });

  test('expire a record with its entries, also after an update and a build', async () => {
    const { db, plain, users } = await setUp();
    await plain.put('1', { email: 'a', team: 'red' }, { ttl: 600 });
    await plain.put('2', { email: 'b', team: 'red' }, { ttl: 600 });
    await users.ready();
    await plain.update('2', () => ({ email: 'c', team: 'blue' }));
    await atomically(db, async (tx) => {
      await users.in(tx).put('3', { email: 'd' }, { ttl: 600 });
      await users.in(tx).update('3', () => ({ email: 'e' }));
    });
    await users.put('4', { email: 'f' }, { ttl: 600 });
    await users.put('4', { email: 'f' });
    const { kvs } = await db.kv.get('collection/users/records/', { prefix: true });
    for (const lease of new Set(kvs.map((kv) => kv.lease))) if (lease !== 0n) await db.lease.revoke(lease);
    expect([await idsOf(users.map()), await indexKeyCount(db)]).toEqual([['4'], 2]);
  });

  test.each([
    [{ team: ['a'] }, /field team is an array/],
    [{ team: {} }, /field team is of type object/],
    [{ team: 'é'.repeat(4_097) }, /longer than 8192 bytes/],
    [{ team: '\ud83d' }, /unpaired surrogate/],
    [{ team: new Date(8e15) }, /years 0 to 9999/],
    [{ team: Number.NaN }, /record.team as JSON/],
    [{ address: [{ city: 'a' }] }, /address.city is inside an array/],
    [{ 'address.city': 'a' }, /dot in its name/],
    [[], /must be an object, not an array/],
    [undefined, /must be an object, not undefined/],
  ])('reject a record that cannot be indexed: %#', async (record, message) => {
    const { db, plain } = await setUp();
    await new Collection<User>(db, 'users', { indexes: ['team', 'address.city'] }).ready();
    await expect(plain.put('1', record as User)).rejects.toThrow(message);
    expect(await db.text.count('collection/')).toBe(1);
  });

  test('take records near the request limit, and the longest indexed values', async () => {
    const { plain, users } = await setUp();
    const large = { email: 'a', team: 'red', filler: 'x'.repeat(1_500_000) };
    await plain.put('large', large);
    await plain.putAll(Array.from({ length: 130 }, (_, i) => [idOf(i), { email: idOf(i).padEnd(8_192) }]));
    await users.ready();
    await users.update('large', (user) => ({ ...user, email: 'b' }));
    expect(await users.find({ email: 'b' })).toEqual(['large', { ...large, email: 'b' }]);
    expect((await users.find({ email: idOf(7).padEnd(8_192) }))?.[0]).toBe(idOf(7));
    expect(await users.reindex()).toEqual(clean);
  });

  test('store the result of parse, and page by the stored values', async () => {
    const { db, plain } = await setUp();
    const parse = z.object({ email: z.string().toLowerCase(), score: z.number().default(5) });
    const users = new Collection(db, 'users', { parse, unique: ['email'], indexes: ['score'] });
    await users.put('1', { email: 'A', score: 1 });
    await expect(users.put('2', { email: 'a', score: 1 })).rejects.toThrow(DuplicateError);
    await expect(users.put('2', { email: 2 } as never)).rejects.toThrow(/email: /);
    await plain.putAll([
      ['old', { email: 'b' }],
      ['bad', { score: 9 }],
    ]);
    const [after] = await users.map({}, { by: 'score', limit: 1 });
    expect(after).toEqual(['old', { email: 'b', score: 5 }]);
    await expect(users.map({}, { by: 'score', after })).rejects.toMatchObject({ name: 'InvalidValueError' });
    const onInvalid = vi.fn();
    expect(await idsOf(users.map({}, { by: 'score', after, onInvalid }))).toEqual(['1']);
    expect(onInvalid).toHaveBeenCalledOnce();
  });
});

describe('update', () => {
  test('writes nothing if it gets and returns undefined', async () => {
    const { db, users } = await setUp(1);
    const change = (user: User | undefined) => user && { ...user, score: 5 };
    const results = [await users.update('x', change), await atomically(db, (tx) => users.in(tx).update('x', change))];
    expect([results, await users.count()]).toEqual([[undefined, undefined], 1]);
    await expect(users.update('0000', () => undefined)).rejects.toThrow('must be an object');
    const created: User = await users.update('x', () => ({ score: 1 }));
    expect(created).toEqual({ score: 1 });
  });

  test('keeps the fields that parse hides, but not those that it renames or that the function deletes', async () => {
    const { db } = await setUp();
    const fields = { name: z.string().optional(), nick: z.string().optional(), age: z.number().optional() };
    const parse = z
      .object({ ...fields, address: z.object({ city: z.string() }) })
      .transform(({ nick, name = nick, ...rest }) => ({ ...rest, ...(name && { name }) }));
    const [older, newer] = [new Collection(db, 'c', { parse }), new Collection(db, 'c', { unique: ['handle'] })];
    await newer.put('1', { nick: 'A', age: 3, handle: 'h', address: { city: 'Oslo', zip: 1 } });
    expect(await older.update('1', () => ({ address: { city: 'Rome' } }))).toEqual({ address: { city: 'Rome' } });
    expect(await newer.find({ handle: 'h' })).toEqual(['1', { handle: 'h', address: { city: 'Rome', zip: 1 } }]);
  });

  test('removes a stored field that parse returns as a BigInt', async () => {
    const { db } = await setUp();
    await new Collection(db, 'c').put('1', { name: 'a', debt: '12', hidden: true });
    const parse = z.object({ name: z.string(), debt: z.coerce.bigint().optional() });
    await new Collection(db, 'c', { parse }).update('1', (record) => ({ name: `${record!.name} ${record!.debt}` }));
    expect(await new Collection(db, 'c').get('1')).toEqual({ name: 'a 12', hidden: true });
  });

  test.each([
    ['unchanged', [{ n: 1 }, { n: 2 }], [{ n: 1 }, { n: 2 }], [0, 1]],
    ['moved', [{ n: 1 }, { n: 2 }], [{ n: 3 }, { n: 2 }, { n: 1 }], [undefined, 1, 0]],
    ['changed in place', [{ n: 1 }, { n: 2 }], [{ n: 1 }, { n: 5 }], [0, 1]],
    ['shifted', [{ n: 1 }, { n: 2 }], [{ n: 2 }, { n: 3 }], [1, undefined]],
    ['equal', [{ n: 1 }, { n: 1 }], [{ n: 1 }, { n: 1 }, { n: 1 }], [0, 1, undefined]],
    ['the first of two equal ones changed', [{ n: 1 }, { n: 1 }], [{ n: 2 }, { n: 1 }], [0, 1]],
    ['equal and shifted', [{ n: 0 }, { n: 1 }, { n: 1 }], [{ n: 1 }, { n: 1 }, { n: 2 }], [1, 2, undefined]],
    ['moved and changed', [{ id: 'a' }, { id: 'b' }], [{ id: 'b', n: 1 }], [1]],
    ['replaced', [{ id: 'a' }], [{ id: 'b' }], [undefined]],
  ])('keeps hidden fields with their elements of an array: %s', async (_, before, after, origins) => {
    const { db } = await setUp();
    const parse = z.object({ items: z.array(z.object({ id: z.string().optional(), n: z.number().optional() })) });
    const newer = new Collection(db, 'c');
    await newer.put('1', { items: before.map((item, hidden) => ({ ...item, hidden })) });
    await new Collection(db, 'c', { parse }).update('1', () => ({ items: after }));
    expect(await newer.get('1')).toEqual({ items: after.map((item, i) => ({ ...item, hidden: origins[i] })) });
  });

  type Item = { id?: number | string; n: number };
  const sorted = (items: Item[]): Item[] => items.sort((a, b) => a.n - b.n);
  test.each<[string, (items: Item[]) => Item[], number[]]>([
    ['sorts them', sorted, [1, 2, 0]],
    ['sorts them and hides their ids', (items) => sorted(items).map(({ n }) => ({ n })), [1, 2, 0]],
    ['filters them', (items) => items.filter(({ n }) => n !== 1), [0, 2]],
    ['converts their ids', (items) => items.map(({ id, n }) => ({ id: String(id), n })), [0, 1, 2]],
  ])('keeps hidden fields with their elements if parse %s', async (_, transform, origins) => {
    const { db } = await setUp();
    const parse = ({ items }: { items: Item[] }) => ({ items: transform(items.map(({ id, n }) => ({ id: id!, n }))) });
    const newer = new Collection(db, 'c');
    const items = [3, 1, 2].map((n, at) => ({ id: at, n, hidden: at }));
    await newer.put('1', { items });
    await new Collection(db, 'c', { parse }).update('1', (record) => record!);
    expect(await newer.get('1')).toMatchObject({ items: origins.map((at) => ({ n: items[at]!.n, hidden: at })) });
  });

  test('names dropIndex if an index that the writer does not declare rejects it', async () => {
    const { db, users } = await setUp(2);
    await users.ready();
    const change = () => ({ email: '0@x', team: 'blue' });
    await expect(users.update('0001', change)).rejects.toThrow(/delete one of them$/);
    const perTeam = new Collection<User>(db, 'users', { unique: [['team', 'email']] });
    await expect(perTeam.update('0001', change)).rejects.toThrow("call dropIndex('email', { unique: true })");
  });
});

describe('queries', () => {
  test.each([
    [{ score: 1 }, {}, "add 'score' to the indexes"],
    [{ team: 'a' }, { by: 'email' }, "add [ 'team', 'email' ] to the indexes"],
    [{ team: undefined }, {}, 'team is undefined'],
    [{ team: { $ne: 1 } }, {}, 'team is of type object'],
    [{ address: { city: 'Oslo' } }, {}, 'a nested field is named by its path'],
    [{ team: 'a' }, { start: 1 }, 'start and end need by'],
    [{ team: 'a' }, { by: 'score', start: 2, end: 1, reverse: true }, 'swap them'],
    [{ team: 'a' }, { by: 'score', start: 1, end: '2' }, 'values of one type'],
    [{ team: 'a' }, { by: 'score', start: missing }, 'values of one type'],
    [{ team: 'a' }, { by: 'score', startsWith: null }, 'startsWith must be a string'],
    [{ team: 'a' }, { startsWith: 'a' }, 'so does startsWith'],
    [{ team: 'a' }, { by: 1 }, 'by must be the name of a field'],
    [{ team: 'a' }, { after: '1' }, 'after must be the last [id, record]'],
    [new Map([['team', 'a']]), {}, 'takes an object of fields'],
  ])('reject %o with %o', async (where, options, message) => {
    const { users } = await setUp();
    const error = await users.map(where as never, options as never).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(TypeError);
    expect((error as Error).message).toContain(message);
  });

  test('take null for a missing argument in find, and select records without a value with missing', async () => {
    const { db, users } = await setUp();
    await users.putAll(
      Object.entries({ admin: {}, bob: { email: null, team: 'red' }, cy: { email: 'c', team: 'red' } }),
    );
    const rejected = [
      // @ts-expect-error
      () => users.find({ email: null }),
      // @ts-expect-error
      () => users.find({ team: 'red', score: null }),
      // @ts-expect-error
      () => atomically(db, (tx) => users.in(tx).find({ team: null })),
    ];
    for (const find of rejected) await expect(find()).rejects.toThrow(/is null in a query.*pass missing/);
    expect(await users.find({ email: missing })).toEqual(['admin', {}]);
    expect((await atomically(db, (tx) => users.in(tx).find({ team: 'red', score: missing })))?.[0]).toBe('bob');
    for (const email of [null, missing] as const) {
      const scanned = [];
      for await (const [id] of users.scan({ email })) scanned.push(id);
      expect([scanned, await idsOf(users.map({ email }))]).toEqual(Array(2).fill(['admin', 'bob']));
      expect(await users.count({ email })).toBe(2);
    }
    expect(missing).toBe(Symbol.for('quorate.collection.missing'));
  });

  test('select only the type of their bounds, and text by its prefix', async () => {
    const { db } = await setUp();
    const rows = new Collection(db, 'rows', { indexes: ['v'] });
    const values = [null, true, 1, 7, 'a', 'a b', 'a\ud7ff', 'a\ue000', 'a😀', 'a\u{10ffff}!', 'b'];
    await rows.putAll(values.map((v, i) => [idOf(i), { v }]));
    const select = async (range: object) => Array.from(await rows.map({}, { by: 'v', ...range }), ([, { v }]) => v);
    expect(await select({ start: 5 })).toEqual([7]);
    expect(await select({ end: 5 })).toEqual([1]);
    expect(await select({ start: false })).toEqual([true]);
    expect(await select({ end: new Date() })).toEqual([]);
    expect(await select({ startsWith: '' })).toEqual(values.slice(4));
    expect(await select({ startsWith: 'a' })).toEqual(values.slice(4, -1));
    for (const startsWith of ['a ', 'a\ud7ff', 'a\u{10ffff}']) expect(await select({ startsWith })).toHaveLength(1);
    expect(await select({ startsWith: 'a', start: 'a ', end: 'a!' })).toEqual(['a b']);
    expect(await select({ startsWith: 'a', start: 'c', reverse: true })).toEqual([]);
    expect(await idsOf(rows.map({}, { startsWith: '001' }))).toEqual(['0010']);
  });

  test('keep their order or are rejected when another index is declared', async () => {
    const { db, plain } = await setUp();
    const team = 'red';
    await plain.putAll(
      Object.entries({
        a: { team, score: 2, email: 'y' },
        b: { team, score: 1, email: 'z' },
        c: { team, score: 1, email: 'x' },
      }),
    );
    const indexes = ['team', ['team', 'score'], ['team', 'score', 'email'], ['team', 'email']] as const;
    for (const other of indexes.filter((one) => one !== indexes[1])) {
      const two = new Collection<User>(db, 'users', { indexes: [indexes[1], other] });
      for (const query of [() => two.map({ team }), () => two.find({ team })])
        await expect(query()).rejects.toThrow(/different orders; pass .*by: \["score"\]/);
      expect(await two.count({ team })).toBe(3);
    }
    const all = new Collection<User>(db, 'users', { indexes: [...indexes, ['email', 'score']], unique: ['email'] });
    await expect(all.map({ team }, { by: 'score' })).rejects.toThrow('different orders');
    expect(await idsOf(all.map({ team }, { by: [] }))).toEqual(['a', 'b', 'c']);
    expect(await idsOf(all.map({ team }, { by: ['score'], end: 3 }))).toEqual(['b', 'c', 'a']);
    expect(await idsOf(all.map({ team }, { by: ['score', 'email'] }))).toEqual(['c', 'b', 'a']);
    expect(await idsOf(all.map({ team }, { by: 'email' }))).toEqual(['c', 'a', 'b']);
    expect((await all.find({ email: 'z' }))?.[0]).toBe('b');
    await expect(all.find({ email: missing })).rejects.toThrow('different orders');
    await expect(all.find({ email: null as never })).rejects.toThrow('email is null in a query');
  });

  test('reject a hand-built after that has lost a field or a type', async () => {
    const { db } = await setUp();
    const rows = new Collection(db, 'rows', { indexes: [['n', 'm']] });
    await rows.putAll(Object.entries({ a: { n: 1 }, b: { n: 1, m: 2 }, c: { n: 2 }, d: { n: '1' }, e: { n: '2' } }));
    const cursor = (id: string, row: object) => ({ by: 'n', after: [id, row] }) as const;
    await expect(rows.map({}, cursor('b', { n: 1 }))).rejects.toThrow('after lacks m');
    await expect(atomically(db, (tx) => rows.in(tx).map({}, cursor('c', { n: '2' })))).rejects.toThrow('is text');
    expect(await idsOf(rows.map({}, cursor('a', { n: 1 })))).toEqual(['b', 'c', 'd', 'e']);
    expect(await idsOf(rows.map({}, cursor('d', { n: '1' })))).toEqual(['e']);
    expect(await idsOf(rows.map({}, cursor('deleted', { n: 2 })))).toEqual(['d', 'e']);
  });

  test('continue after a record that the caller has modified', async () => {
    const { users } = await setUp(4);
    const [, after] = await users.map({ team: 'red' }, { limit: 2 });
    after![1].score! += 100;
    expect(await idsOf(users.map({ team: 'red' }, { after }))).toEqual(['0002', '0003']);
  });

  test.each<[string, (users: Collection<User>) => Promise<unknown>]>([
    ['changed', (users) => users.put('0001', { team: 'red', score: 1, email: 'new' })],
    ['deleted', (users) => users.delete('0001')],
    ['no longer indexed', (users) => users.dropIndex(['team', 'score'])],
  ])('return a page as of its entries if a record is %s before it is read', async (_, write) => {
    const { db, users, plain } = await setUp(3);
    const page = () => users.map({ team: 'red' }, { limit: 2 });
    const before = await page();
    const txn = vi.spyOn(db.kv, 'txn');
    expect([await page(), txn.mock.calls.length]).toEqual([before, 0]);
    const get = db.kv.get.bind(db.kv);
    vi.spyOn(db.kv, 'get').mockImplementationOnce(async (...args) => {
      const entries = await get(...args);
      await write(plain);
      return entries;
    });
    expect(await page()).toEqual(before);
  });

  test('scan at one revision', async () => {
    const { users } = await setUp(300);
    const scores: unknown[] = [];
    for await (const [, { score }] of users.scan({ team: 'red' })) {
      if (scores.push(score) === 1) await users.put(idOf(299), { team: 'red', score: -1 });
    }
    expect(scores).toEqual(Array.from({ length: 300 }, (_, i) => i));
  });

  test('never return a record that a bypassing write has changed, and reindex repairs the indexes', async () => {
    const { db, users } = await setUp(4);
    await users.ready();
    await db.json.put('collection/users/records/0000', { email: 'new', team: 'blue' });
    await db.json.delete('collection/users/records/0001');
    expect([await users.find({ email: '0@x' }), await users.find({ email: '1@x' })]).toEqual([undefined, undefined]);
    expect(await idsOf(users.map({ team: 'red' }, { limit: 1 }))).toEqual(['0002']);
    expect(await atomically(db, (tx) => idsOf(users.in(tx).map({ team: 'red' }, { limit: 1 })))).toEqual(['0002']);
    await users.put('heir', { email: '1@x' });
    expect(await users.reindex()).toEqual({ added: 2, removed: 3 });
    expect([(await users.find({ email: 'new' }))?.[0], await users.count({ team: 'red' })]).toEqual(['0000', 2]);
    await db.json.put('collection/users/records/twin', { email: 'new', team: 'green' });
    await expect(users.reindex()).rejects.toMatchObject({ ids: ['0000', 'twin'] });
    await users.delete('twin');
    await db.text.put('collection/users/records/0002', '{');
    await expect(users.reindex()).rejects.toThrow(/"0002".*not a JSON object/);
    await users.put('0002', {});
    expect([await users.reindex(), (await users.find({ email: 'new' }))?.[0]]).toEqual([clean, '0000']);
  });

  test('reindex repairs the other indexes if a build fails', async () => {
    const { db, users } = await setUp(1);
    await new Collection<User>(db, 'users', { indexes: declared.indexes }).ready();
    await db.json.put('collection/users/records/twin', { email: '0@x', team: 'red' });
    await expect(users.reindex()).rejects.toThrow(DuplicateError);
    expect(await idsOf(users.map({ team: 'red' }))).toEqual(['twin', '0000']);
  });
});

describe('an index on the elements of an array', () => {
  type Post = { tags?: (string | null)[] | null; at?: number; meta?: { links: number[] }; items?: { sku: string }[] };
  const tagsOf = (prefix: string, length: number): string[] => Array.from({ length }, (_, i) => prefix + i);

  test('has one entry for each different element, which every writer maintains', async () => {
    const { db } = await setUp();
    const plain = new Collection<Post>(db, 'users');
    await plain.putAll(Object.entries({ a: { tags: ['x', 'y', 'x', null], at: 2 }, b: { tags: [] }, c: {} }));
    const posts = new Collection<Post>(db, 'users', { indexes: [[each('tags'), 'at']] });
    await posts.ready();
    await plain.put('d', { tags: ['y', 'x'], at: 1 });
    expect([await idsOf(posts.map({ tags: 'x' })), await indexKeyCount(db)]).toEqual([['d', 'a'], 6]);
    await plain.put('a', { tags: ['y', 'z'], at: 2 });
    await plain.delete('d');
    const found = await Promise.all(['x', 'y', 'z', null].map((tags) => idsOf(posts.map({ tags }))));
    expect([found, await indexKeyCount(db)]).toEqual([[[], ['a'], ['a'], ['b', 'c']], 4]);
    await db.json.put('collection/users/records/a', { tags: ['y', 'new'], at: 2 });
    expect([await posts.find({ tags: 'z' }), await posts.reindex()]).toEqual([undefined, { added: 1, removed: 1 }]);
    expect(await idsOf(posts.map({ tags: 'new' }))).toEqual(['a']);
  });

  test('gives each element of a unique index one owner, also in its build', async () => {
    const { db } = await setUp();
    const plain = new Collection<Post>(db, 'users');
    const others = tagsOf('m', 130).map((id): [string, Post] => [id, { tags: [id] }]);
    await plain.putAll([['a', { tags: ['x', 'y', 'y'] }], ...others, ['z', { tags: ['z', 'y'] }]]);
    const posts = new Collection<Post>(db, 'users', { unique: [each('tags')] });
    await expect(posts.ready()).rejects.toMatchObject({ ids: ['a', 'z'], fields: [each('tags')] });
    await plain.put('z', { tags: [] });
    await posts.ready();
    await expect(posts.put('b', { tags: ['w', 'y'] })).rejects.toThrow('cannot have the same tags;');
    await posts.put('a', { tags: ['x'] });
    await posts.putAll(Object.entries({ b: { tags: ['w', 'y'] }, c: { tags: [] } }));
    expect([(await posts.find({ tags: 'y' }))?.[0], await posts.reindex()]).toEqual(['b', clean]);
  });

  test('names a dropped index by the path of its array', async () => {
    const { db } = await setUp();
    const posts = new Collection<Post>(db, 'users', { indexes: [[each('tags'), 'at']] });
    await posts.ready();
    await posts.dropIndex([each('tags'), 'at']);
    await expect(posts.count({ tags: 'a' })).rejects.toThrow('the index on tags, at of collection "users" was dropped');
  });

  test.each(['unique', 'indexes'])('builds and replaces the largest arrays in 128 operations: %s', async (kind) => {
    const { db } = await setUp();
    const records = tagsOf('r', 70).map((id): [string, Post] => [id, { tags: tagsOf(`${id}-`, id > 'r7' ? 50 : 1) }]);
    await new Collection<Post>(db, 'users').putAll(records);
    const posts = new Collection<Post>(db, 'users', { [kind]: [each('tags')] });
    await posts.ready();
    await posts.put('r9', { tags: [...tagsOf('new', 50), 'new0'] });
    expect([await posts.count({ tags: 'new49' }), await posts.count({ tags: 'r9-0' })]).toEqual([1, 0]);
    expect(await posts.reindex()).toEqual(clean);
  });

  test.each([
    [{ meta: { links: 1 } }, 'meta.links is not an array'],
    [{ meta: { links: [[1]] } }, 'has an element that is an array'],
    [{ meta: { links: [{}] } }, 'has an element that is of type object'],
    [{ meta: ['a'] }, 'is inside an array'],
    [{ meta: { links: tagsOf('', 51) } }, 'more than 50 different elements'],
  ])('rejects a record that it cannot hold: %#', async (record, message) => {
    const { db } = await setUp();
    const posts = new Collection<Post>(db, 'users', { indexes: [each('meta.links')] });
    await expect(posts.put('1', record as Post)).rejects.toThrow(message);
  });

  test('rejects what would return a record twice, and checks its types', async () => {
    const { db } = await setUp();
    const posts = new Collection<Post>(db, 'users', { indexes: [['at', each('tags')]] });
    await expect(posts.count({ at: 1 })).rejects.toThrow("add 'at' to the indexes");
    await expect(posts.count({ tags: 'a' })).rejects.toThrow("add each('tags') to the indexes");
    // @ts-expect-error
    await expect(posts.map({ at: 1 }, { by: 'tags' })).rejects.toThrow('cannot sort by the array tags');
    // @ts-expect-error
    await expect(posts.map({ at: 1, tags: ['a'] })).rejects.toThrow('tags is an array');
    expect(() => new Collection<Post>(db, 'a', { indexes: [[each('tags'), each('meta.links')]] })).toThrow('only one');
    // @ts-expect-error
    new Collection<Post>(db, 'a', { indexes: [each('at')] });
    // @ts-expect-error
    new Collection<Post>(db, 'a', { indexes: [each('items')] });
    // @ts-expect-error
    new Collection<Post>(db, 'a', { indexes: ['tags'] });
    await new Collection(db, 'untyped', { indexes: [each('a.b')] }).map({ 'a.b': 1 });
  });

  test('raises the version of the schema only while it is live', async () => {
    const { db } = await setUp();
    const version = async () => (await db.json.get<{ version: number }>('collection/users/schema'))!.version;
    await new Collection(db, 'users', { indexes: ['tags[]', 'each(tags)'] }).ready();
    expect(await version()).toBe(1);
    const posts = new Collection<Post>(db, 'users', { indexes: [each('tags')] });
    await posts.ready();
    expect([await posts.dropIndex('tags'), await version()]).toEqual([false, 2]);
    expect([await posts.dropIndex(each('tags')), await version()]).toEqual([true, 1]);
  });
});

describe('transactions', () => {
  test('commit records with jobs in a namespace, and see their own writes', async () => {
    const { db } = await setUp();
    const tenant = db.namespace('tenant/');
    const [users, mails] = [new Collection<User>(tenant, 'users', declared), new Queue(tenant, 'mails')];
    const found = await atomically(db.namespace('tenant/'), async (tx) => {
      await tx.get('fixes the revision before the index exists');
      await users.in(tx).put('1', { email: 'a' });
      tx.include(mails.prepare({ id: '1' }));
      return users.in(tx).find({ email: 'a' });
    });
    expect(found).toEqual(['1', { email: 'a' }]);
    expect([await mails.counts(), await db.text.count('collection/')]).toMatchObject([{ ready: 1 }, 0]);
  });

  test('check concurrent writes against each other, and keep nothing of a rejected one', async () => {
    const { db, users, plain } = await setUp();
    await users.ready();
    const outcomes = await atomically(db, (tx) =>
      Promise.allSettled([
        users.in(tx).put('1', { email: 'a' }),
        plain.in(tx).put('2', { email: 'a' }),
        ...[1, 2].map(() => users.in(tx).update('3', (user) => ({ score: (user?.score ?? 0) + 1 }))),
      ]),
    );
    expect(outcomes.filter(({ status }) => status === 'rejected')).toHaveLength(1);
    expect([await users.count(), await users.get('3'), await users.reindex()]).toEqual([2, { score: 2 }, clean]);
  });

  test('commit nothing if a write is not awaited', async () => {
    const { db, users } = await setUp();
    let write: Promise<void> | undefined;
    const committing = atomically(db, (tx) => {
      write = users.in(tx).put('1', { email: 'a' });
      tx.json.put('mail', '1');
    });
    await expect(committing).rejects.toThrow('await each call');
    await write;
    expect([await users.get('1'), await db.json.get('mail')]).toEqual([undefined, undefined]);
  });

  test('run again if an index is added before they commit', async () => {
    const { db, users, plain } = await setUp(1);
    await atomically(db, async (tx) => {
      await plain.in(tx).put('late', { email: 'a' });
      await users.ready();
    });
    expect(await users.find({ email: 'a' })).toEqual(['late', { email: 'a' }]);
  });

  test('reject a transaction that cannot keep the indexes right', async () => {
    const { db, users } = await setUp(1);
    const use = (tx: AtomicTransaction) => users.in(tx).find({ email: '0@x' });
    await expect(atomically(db.namespace('other/'), use)).rejects.toThrow(/another handle or namespace/);
    await expect(atomically(db, use, { isolation: 'readCommitted' })).rejects.toThrow(/readCommitted/);
    expect(() => users.in(db as never)).toThrow(/callback of atomically/);
    await expect(atomically(db, use, { readOnly: true, prefetch: ['a'] })).rejects.toThrow(/await ready/);
    expect((await atomically(db, use, { readOnly: true }))?.[0]).toBe('0000');
  });
});

describe('builds', () => {
  test('let writers continue, hide the partial index, and report their progress', async () => {
    const { db, plain } = await setUp(400);
    const users = new Collection<User>(db, 'users', { indexes: ['team'] });
    let counting: Promise<number> | undefined;
    beforeBatch(db, 2, async () => {
      counting = users.count({ team: 'red' });
      await users.put(idOf(130), { team: 'blue' });
      await Promise.all([
        plain.delete(idOf(131)),
        plain.put(idOf(0), { team: 'blue' }),
        plain.put('new', { team: 'red' }),
      ]);
    });
    const progress: BuildProgress[] = [];
    await users.ready({ onProgress: (one) => progress.push(one) });
    expect([await counting, await users.reindex()]).toEqual([398, clean]);
    expect([...new Set(progress.map(({ indexed }) => indexed))]).toEqual([0, 125, 250, 375, 400]);
    expect(progress.at(-1)).toEqual({ fields: ['team'], indexed: 400, total: 400 });
  });

  test('resume at the checkpoint', async () => {
    const { db } = await setUp(400);
    const declare = () => new Collection<User>(db, 'users', { unique: ['email'] });
    beforeBatch(db, 4, () => Promise.reject(new Error('crash')));
    await expect(declare().ready()).rejects.toThrow('crash');
    const indexed: number[] = [];
    await declare().ready({ onProgress: (progress) => indexed.push(progress.indexed) });
    expect([indexed[0], await declare().reindex(), await indexKeyCount(db)]).toEqual([250, clean, 400]);
  });

  test.each([1, 299])('fail with the ids of a duplicate at record %i, and succeed once it is fixed', async (i) => {
    const { db, plain, users } = await setUp(300);
    await plain.put(idOf(i), { email: '0@x' });
    const duplicate = { name: 'DuplicateError', ids: ['0000', idOf(i)] };
    await expect(users.ready()).rejects.toMatchObject(duplicate);
    await expect(users.find({ email: '0@x' })).rejects.toMatchObject(duplicate);
    const unavailable = {
      code: 'indexUnavailable',
      message: expect.stringContaining('call ready()'),
      cause: duplicate,
    };
    await expect(users.put('new', { email: '2@x' })).rejects.toMatchObject(unavailable);
    await expect(users.update('0003', () => ({ email: '2@x' }))).rejects.toMatchObject(unavailable);
    await users.put('0003', { email: '3@x', score: 7 });
    await plain.put(idOf(i), { email: 'fixed' });
    await users.ready();
    expect([await users.reindex(), await indexKeyCount(db)]).toEqual([clean, 600]);
  });

  test('of a unique index delay only the writes of new values, and then check them', async () => {
    const { db } = await setUp(300);
    const users = new Collection<User>(db, 'users', { unique: ['email'] });
    let claims: Promise<unknown> | undefined;
    beforeBatch(db, 1, async () => {
      claims = Promise.allSettled([
        users.put('twin', { email: '299@x' }),
        users.update('0001', () => ({ email: '298@x' })),
        atomically(db, (tx) => users.in(tx).create('other twin', { email: '297@x' })),
        users.put('new', { email: 'free' }),
      ]);
      await users.update('0002', (user) => ({ ...user, score: -1 }));
      await users.put('anonymous', { email: null });
      await users.delete('0003');
    });
    await users.ready();
    expect(await claims).toMatchObject([
      { reason: { code: 'duplicate', ids: ['0299', 'twin'] } },
      { reason: { code: 'duplicate', ids: ['0298', '0001'] } },
      { reason: { code: 'duplicate', ids: ['0297', 'other twin'] } },
      { status: 'fulfilled' },
    ]);
    expect([await users.count(), await users.reindex()]).toEqual([301, clean]);
  });

  test('reject a new duplicate, but not a write of an old one', async () => {
    const { db, plain } = await setUp(300);
    await plain.put(idOf(200), { email: '0@x' });
    beforeBatch(db, 2, async () => {
      await expect(plain.put('new', { email: '1@x' })).rejects.toThrow(DuplicateError);
      await plain.put(idOf(200), { email: '0@x', score: 7 });
    });
    const users = new Collection<User>(db, 'users', { unique: ['email'] });
    await expect(users.ready()).rejects.toMatchObject({ ids: ['0000', '0200'] });
    expect([await plain.get('0200'), await indexKeyCount(db)]).toEqual([{ email: '0@x', score: 7 }, 0]);
  });

  test('let a transaction that began before a failed index was built again use it', async () => {
    const { db, plain, declare } = await setUp(2);
    await plain.put('twin', { email: '0@x' });
    await expect(declare().ready()).rejects.toThrow(DuplicateError);
    await plain.delete('twin');
    const restarted = declare();
    await atomically(db, async (tx) => {
      await tx.get('other');
      await restarted.in(tx).put('new', { email: 'free' });
    });
    expect(await restarted.find({ email: 'free' })).toEqual(['new', { email: 'free' }]);
  });

  test('leave no key if the index is dropped during the build', async () => {
    const { db, plain } = await setUp(300);
    beforeBatch(db, 2, () => plain.dropIndex('team'));
    const users = new Collection<User>(db, 'users', { indexes: ['team'] });
    await expect(users.ready()).rejects.toMatchObject({ code: 'indexUnavailable' });
    expect(await indexKeyCount(db)).toBe(0);
  });

  test('end quietly when the store is closed', async () => {
    const { db } = await setUp(300);
    beforeBatch(db, 2, () => db.close());
    const users = new Collection<User>(db, 'users', { indexes: ['team'] });
    const query = () => expect(users.count({ team: 'red' })).rejects.toMatchObject({ name: 'ClosedError' });
    expect(await warningsOf(query)).toEqual([]);
  });
});

describe('a process that declares an index', () => {
  test('does not undo its drop, and uses it again once another process adds it', async () => {
    const { db, plain, users, declare } = await setUp(3);
    await users.ready();
    const drops = [['team', 'score'], 'email', 'email'];
    const dropped = [];
    for (const fields of drops) dropped.push(await plain.dropIndex(fields));
    expect(dropped).toEqual([true, true, false]);
    for (const query of [
      () => users.find({ email: '0@x' }),
      () => users.map({ team: 'red' }),
      () => users.count({ team: 'red' }),
      () => users.put('twin', { email: '1@x' }),
    ])
      await expect(query()).rejects.toThrow(/was dropped/);
    await users.put('0000', { email: '0@x' });
    await plain.put('0000', { email: 'new' });
    expect(await indexKeyCount(db)).toBe(0);
    await declare().ready();
    expect([(await users.find({ email: 'new' }))?.[0], await users.count({ team: 'red' })]).toEqual(['0000', 2]);
  });

  test('adds it again after all keys were deleted', async () => {
    const { db, users } = await setUp();
    await users.put('1', { email: 'a' });
    await db.json.deletePrefix('collection/');
    await users.put('2', { email: 'a' });
    await expect(users.put('3', { email: 'a' })).rejects.toThrow(DuplicateError);
  });
});

test('a misspelled field, or a value of the wrong type, does not compile', async () => {
  const { db, users } = await setUp();
  const rejected = [
    // @ts-expect-error
    () => users.find({ emial: 'a' }),
    // @ts-expect-error
    () => users.map({ team: 'red' }, { by: 'scroe' }),
    // @ts-expect-error
    () => users.count({ 'address.ctiy': 'a' }),
  ];
  for (const query of rejected) await expect(query()).rejects.toThrow(/no index serves/);
  // @ts-expect-error
  new Collection<User>(db, 'a', { unique: ['emial'] });
  // @ts-expect-error
  new Collection<User>(db, 'a', { indexes: [['team', 'scroe']] });
  // @ts-expect-error: an object cannot be indexed.
  new Collection<User>(db, 'a', { indexes: ['address'] });
  // @ts-expect-error
  await users.map({ team: 1 });
  // @ts-expect-error
  await users.count({ team: 'red' }, { by: 'score', start: 'a' });
  await new Collection(db, 'untyped', { indexes: [['a', 'b.c']] }).map({ a: 1 }, { by: 'b.c', start: new Date() });
});
