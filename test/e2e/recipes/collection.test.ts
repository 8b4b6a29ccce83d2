/** Compares the queries of a collection with SQLite, and uses one on every kind of handle and on etcd. */
import { createRequire } from 'node:module';
import fc from 'fast-check';
import { atomically, open } from 'quorate';
import { Collection, DuplicateError, each, missing } from 'quorate/collection';
import { expect, onTestFinished, test } from 'vitest';
import { describeHandles } from '../../support/embedded/every-handle.ts';
import { freshSeed } from '../../support/fresh-seed.ts';

type Scalar = string | number | boolean | Date | null;
type Row = { a?: Scalar; b?: Scalar; n?: { u?: Scalar }; t?: Scalar[] };
type SqlValue = string | number | null;

interface Statement {
  run(...values: SqlValue[]): unknown;
  all(...values: SqlValue[]): { id: string; json: string }[];
}

const seed = freshSeed();
const [major, minor] = process.versions.node.split('.').map(Number);
const hasSqlite = major! > 22 || (major === 22 && minor! >= 13);

const characters = ['\0', ' ', '!', '"', '/', '2', '0', 'A', 'a', 'É', 'ß', '日', '\uffff', '😀'];
const text = fc.string({ unit: fc.constantFrom(...characters), maxLength: 3 });
const scalar: fc.Arbitrary<NonNullable<Scalar>> = fc.oneof(
  { arbitrary: fc.constantFrom(-2, -1, -0, 0, 2.5, 10, '', 'Ann', 'Ann Lee', 'Émile', true, false), weight: 4 },
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  text,
  fc.date({ min: new Date('0000-01-01Z'), max: new Date('9999-12-31Z'), noInvalidDate: true }),
);
const nullable = fc.option(scalar);
const row: fc.Arbitrary<Row> = fc.record(
  {
    a: fc.oneof(fc.constantFrom('Ann', -1), nullable),
    b: nullable,
    t: fc.array(fc.constantFrom('Ann', 'Ann Lee', '1', 1, 2.5, null), { maxLength: 4 }),
    n: fc.record({ u: nullable }, { requiredKeys: [] }),
  },
  { requiredKeys: [] },
);
const writes = fc.array(fc.tuple(text.filter(Boolean), fc.option(row, { nil: undefined })), {
  size: 'medium',
  maxLength: 60,
});
const columns = { a: 'a', b: 'b', 'n.u': 'u' } as const;
type Column = keyof typeof columns;
type Field = Column | 't';
/** The fields that a query selects, and those that then determine its order. */
const shapes: [where: Field[], order: Column[]][] = [
  [[], []],
  [[], ['a', 'b']],
  [[], ['n.u']],
  [['a'], ['b']],
  [['b', 'a'], []],
  [['n.u'], []],
  [['b'], ['n.u']],
  [['t'], ['a']],
  [['a', 't'], []],
];
const query = fc.record({
  shape: fc.constantFrom(...shapes),
  /** Selects the write from which the query takes its values. */
  like: fc.nat(),
  start: fc.option(scalar, { nil: undefined, freq: 2 }),
  end: fc.option(scalar, { nil: undefined, freq: 2 }),
  startsWith: fc.option(fc.oneof(fc.constantFrom('', 'Ann', 'Ann ', '1'), text), { nil: undefined, freq: 2 }),
  reverse: fc.boolean(),
  limit: fc.integer({ min: 1, max: 5 }),
  /** After the query, its matches are deleted, or get another value of `b`. */
  bulk: fc.oneof({ arbitrary: fc.constant(undefined), weight: 12 }, fc.constant('delete' as const), {
    arbitrary: fc.record({ b: nullable }),
    weight: 3,
  }),
});

test.skipIf(!hasSqlite)('every write and query has the result that it has in SQLite', async () => {
  const { DatabaseSync } = createRequire(import.meta.url)('node:sqlite');
  const sqlite: { exec(sql: string): void; prepare(sql: string): Statement } = new DatabaseSync(':memory:');
  // SQLite has no booleans, so it gets the two numbers below all others. Ids are in hex, because of their NULs.
  sqlite.exec('CREATE TABLE t (id TEXT PRIMARY KEY, a, b, u UNIQUE, json)');
  const toSql = (value: Scalar | undefined): SqlValue => {
    if (typeof value === 'boolean') return value ? -Number.MAX_VALUE : Number.NEGATIVE_INFINITY;
    return value instanceof Date ? value.toISOString() : (value ?? null);
  };
  const typeOf = (value: Scalar): string => (value instanceof Date ? 'string' : typeof value);
  const sqlTypeOf = (column: string): string =>
    `CASE WHEN typeof(${column}) = 'text' THEN 'string' WHEN ${column} <= ${-Number.MAX_VALUE} THEN 'boolean' WHEN ${column} NOT NULL THEN 'number' END`;
  const elements = "SELECT value FROM json_each(t.json, '$.t') WHERE value NOT NULL";
  const hex = (id: string): string => Buffer.from(id).toString('hex');
  const upsert = sqlite.prepare(
    'INSERT INTO t VALUES (?, ?, ?, ?, ?) ON CONFLICT (id) DO UPDATE SET a = excluded.a, b = excluded.b, u = excluded.u, json = excluded.json',
  );
  const db = await open({ inMemory: true });
  onTestFinished(() => db.close());
  let runCount = 0;

  const check = async (
    changes: [string, Row | undefined][],
    queries: (typeof query extends fc.Arbitrary<infer Q> ? Q : never)[],
  ) => {
    fc.pre(!JSON.stringify([changes, queries]).includes(String(-Number.MAX_VALUE)));
    sqlite.exec('DELETE FROM t');
    const name = `run${runCount++}`;
    const early = new Collection<Row>(db, name, { unique: ['n.u'] });
    // The other indexes are built halfway, and then maintained by a writer that does not declare them.
    const rows = new Collection<Row>(db, name, {
      unique: ['n.u', ['b', 'n.u']],
      indexes: [
        ['a', 'b'],
        [each('t'), 'a'],
      ],
    });
    for (const [i, [id, record]] of changes.entries()) {
      if (i === changes.length >> 1) await rows.ready();
      if (record === undefined) {
        sqlite.prepare('DELETE FROM t WHERE id = ?').run(hex(id));
        await early.delete(id);
        continue;
      }
      const [expected, actual] = await Promise.allSettled([
        (async () =>
          upsert.run(hex(id), toSql(record.a), toSql(record.b), toSql(record.n?.u), JSON.stringify(record)))(),
        early.put(id, record),
      ]);
      const duplicate = { status: 'rejected', reason: expect.any(DuplicateError) };
      expect(actual).toEqual(expected.status === 'rejected' ? duplicate : { status: 'fulfilled' });
    }
    for (const { shape, like, reverse, limit, bulk, ...bounds } of queries) {
      const [fields, order] = shape;
      const model = changes[like % changes.length]?.[1];
      const modelValue = (field: Field): Scalar =>
        (field === 'n.u' ? model?.n?.u : field === 't' ? model?.t?.at(-1) : model?.[field]) ?? null;
      const where = Object.fromEntries(fields.map((field) => [field, modelValue(field)]));
      const [by] = order;
      const { start, end, startsWith } = by === undefined ? ({} as Partial<typeof bounds>) : bounds;
      const range = { by, start, end, startsWith };
      const types = new Set([start, end, startsWith].flatMap((bound) => (bound === undefined ? [] : typeOf(bound))));
      if (types.size > 1) {
        await expect(rows.map(where, range)).rejects.toThrow('values of one type');
        continue;
      }
      const conditions = fields.map((field): [string, Scalar] => [
        field === 't'
          ? `coalesce(? IN (${elements}), FALSE) ${modelValue(field) === null ? `OR NOT EXISTS (${elements})` : ''}`
          : `${columns[field]} IS ?`,
        modelValue(field),
      ]);
      for (const type of types) conditions.push([`${sqlTypeOf(columns[by!])} = ?`, type]);
      if (startsWith !== undefined) conditions.push([`hex(${columns[by!]}) LIKE ?`, `${hex(startsWith)}%`]);
      if (start !== undefined) conditions.push([`${columns[by!]} >= ?`, start]);
      if (end !== undefined) conditions.push([`${columns[by!]} < ?`, end]);
      const filter = ['TRUE', ...conditions.map(([condition]) => `(${condition})`)].join(' AND ');
      const sorting = [...order.map((field) => columns[field]), 'id'].join(', ');
      const ascending = sqlite
        .prepare(`SELECT id, json FROM t WHERE ${filter} ORDER BY ${sorting}`)
        .all(...conditions.map(([, value]) => toSql(value)))
        .map(({ id, json }) => [Buffer.from(id, 'hex').toString(), JSON.parse(json)]);
      expect([...(await rows.map(where, range))]).toEqual(ascending);
      expect(await rows.count(where, range)).toBe(ascending.length);
      const strict = Object.fromEntries(fields.map((field) => [field, modelValue(field) ?? missing]));
      if (fields.length > 0 && types.size === 0) expect(await rows.find(strict)).toEqual(ascending[0]);
      // Swapped bounds are an error in reverse.
      const paging = { ...range, limit, reverse: reverse && ascending.length > 0 };
      const expected = paging.reverse ? ascending.toReversed() : ascending;
      let after: [string, Row] | undefined;
      for (let at = 0; at <= expected.length; at += limit) {
        const options = { ...paging, after };
        const scanned = [];
        for await (const entry of rows.scan(where, options)) scanned.push(entry);
        const maps = [await rows.map(where, options), await atomically(db, (tx) => rows.in(tx).map(where, options))];
        for (const page of [scanned, ...maps]) expect([...page]).toEqual(expected.slice(at, at + limit));
        after = scanned.at(-1);
      }
      if (bulk === undefined) continue;
      // A bulk write rejects an unset or empty bound.
      const given = Object.fromEntries(Object.entries(range).filter(([, value]) => value !== undefined));
      const written =
        bulk === 'delete'
          ? rows.deleteAll(strict, { ...given, all: true })
          : rows.updateAll(strict, (record) => ({ ...record, ...bulk }), given);
      if (Object.values(given).includes('')) await expect(written).rejects.toThrow('must be a value');
      else {
        expect(await written).toBe(ascending.length);
        const values = conditions.map(([, value]) => toSql(value));
        if (bulk === 'delete') sqlite.prepare(`DELETE FROM t WHERE ${filter}`).run(...values);
        else
          sqlite
            .prepare(`UPDATE t SET b = ?, json = json_set(json, '$.b', json(?)) WHERE ${filter}`)
            .run(toSql(bulk.b), JSON.stringify(bulk.b), ...values);
      }
      const stored = sqlite.prepare('SELECT id, json FROM t ORDER BY id').all();
      expect(Array.from(await rows.map(), ([id, record]) => [hex(id), record])).toEqual(
        stored.map(({ id, json }) => [id, JSON.parse(json)]),
      );
    }
    expect(await rows.reindex()).toEqual({ added: 0, removed: 0 });
  };
  await fc.assert(fc.asyncProperty(writes, fc.array(query, { minLength: 20 }), check), { seed, numRuns: 40 });
});

describeHandles((handle) => {
  test('updates, deletes and follows more matches than fit a transaction', async () => {
    type Task = { code: number; rank: number };
    const tasks = new Collection<Task>(handle().namespace('bulk/'), 'tasks', { unique: ['code'], indexes: ['rank'] });
    await tasks.putAll(Array.from({ length: 200 }, (_, i) => [`t${i}`, { code: i, rank: i }]));
    const results = tasks.follow({}, { by: 'rank', limit: 1 });
    const untilFirstIs = async (rank: number | undefined): Promise<void> => {
      while ([...(await results.next()).value!.values()][0]?.rank !== rank);
    };
    await untilFirstIs(0);
    const move = ({ code, rank }: Task): Task => ({ code: code + 1_000, rank: rank + 1_000 });
    expect(await tasks.updateAll({}, move, { by: 'rank', start: 0 })).toBe(200);
    await untilFirstIs(1_000);
    expect(await tasks.deleteAll({}, { by: 'rank', end: 1_150 })).toBe(150);
    await untilFirstIs(1_150);
    expect(await tasks.deleteAll({}, { all: true })).toBe(50);
    await untilFirstIs(undefined);
    await results.return();
    expect(await handle().text.count('bulk/')).toBe(1);
  });

  test('builds, queries, expires and drops indexes in a namespace', async () => {
    type User = { email: string; team: string; score: number };
    const db = handle().namespace('tenant/');
    const userOf = (i: number, team = 'red'): User => ({ email: `${i}@example.com`, team, score: i - 150 });
    const old = new Collection<User>(db, 'users');
    await old.putAll(Array.from({ length: 300 }, (_, i) => [`u${i}`, userOf(i)]));
    await old.put('brief', userOf(1_000), { ttl: 600 });

    const users = new Collection<User>(db, 'users', { unique: ['email'], indexes: [['team', 'score']] });
    const moves = Array.from({ length: 20 }, (_, i) => old.put(`u${i * 15}`, userOf(i * 15, 'blue')));
    await Promise.all([users.ready(), ...moves]);
    expect([(await users.map({ team: 'red' })).size, await users.count({ team: 'blue' })]).toEqual([281, 20]);
    const page = await users.map({ team: 'red' }, { by: 'score', end: 1, reverse: true, limit: 2 });
    expect([...page.keys()]).toEqual(['u149', 'u148']);
    await expect(old.create('twin', userOf(7))).rejects.toMatchObject({ code: 'duplicate', ids: ['u7', 'twin'] });

    await atomically(db, (tx) => users.in(tx).update('brief', () => userOf(2_000)));
    expect(await users.find({ email: '2000@example.com' })).toEqual(['brief', userOf(2_000)]);
    await db.lease.revoke((await db.kv.get('collection/users/records/brief')).kvs[0]!.lease);
    expect(await users.find({ email: '2000@example.com' })).toBeUndefined();
    expect(await users.reindex()).toEqual({ added: 0, removed: 0 });

    await users.dropIndex('email');
    expect(await handle().text.count('tenant/collection/users/index/')).toBe(300);
  });

  test('builds and maintains a unique index on the largest arrays', async () => {
    const tagsOf = (prefix: string) => ({ tags: Array.from({ length: 50 }, (_, i) => `${prefix}-${i}`) });
    await new Collection(handle(), 'posts').putAll(['a', 'b', 'c'].map((id) => [id, tagsOf(id)]));
    const posts = new Collection<{ tags: string[] }>(handle(), 'posts', { unique: [each('tags')] });
    await posts.put('b', tagsOf('new'));
    await expect(posts.put('d', { tags: ['b-0', 'c-49'] })).rejects.toMatchObject({ ids: ['c', 'd'] });
    expect([(await posts.find({ tags: 'new-7' }))?.[0], await posts.count({ tags: 'b-7' })]).toEqual(['b', 0]);
    expect(await posts.reindex()).toEqual({ added: 0, removed: 0 });
  });
});
