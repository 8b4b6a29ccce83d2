/** Bulk writes and live queries of collections, on an embedded store that has etcd's limit of 128 operations. */
import { setImmediate } from 'node:timers/promises';
import { KvError } from '@quorate/client';
import { collectGarbage } from '@quorate/client/testing';
import { open } from '@quorate/quorate';
import { type BulkProgress, Collection, DuplicateError, IndexUnavailableError } from '@quorate/recipes/collection';
import { describe, expect, onTestFinished, test, vi } from 'vitest';

interface User {
  email: string;
  team: string;
  score: number;
  bio?: string;
}

const idOf = (i: number): string => String(i).padStart(4, '0');
const userOf = (score: number, team = 'red'): User => ({ email: `${team}${score}@x`, team, score });
const raise = (user: User): User => ({ ...user, score: user.score + 1_000 });

async function setUp(recordCount: number, tuning = {}) {
  const db = await open({ inMemory: true, tuning: { maxTxnOps: 128, ...tuning } });
  onTestFinished(() => db.close());
  const users = new Collection<User>(db, 'users', { unique: ['email'], indexes: [['team', 'score'], 'score'] });
  await users.ready();
  await users.putAll(Array.from({ length: recordCount }, (_, i) => [idOf(i), userOf(i)]));
  const scores = async (): Promise<number[]> => [...(await users.map()).values()].map(({ score }) => score);
  return { db, users, scores };
}

describe('bulk writes', () => {
  test('visit a record once although it moves ahead in the index, across compactions', async () => {
    const { db, users, scores } = await setUp(150);
    const progress: BulkProgress[] = [];
    const change = async (user: User): Promise<User> => {
      if (user.score % 50 === 49) await db.kv.compact((await db.kv.put('other', '')).header.revision);
      return raise(user);
    };
    expect(await users.updateAll({ team: 'red' }, change, { onProgress: (one) => progress.push(one) })).toBe(150);
    expect(await scores()).toEqual(Array.from({ length: 150 }, (_, i) => 1_000 + i));
    expect([progress[0], progress.at(-1)]).toEqual([
      { visited: 16, written: 16, total: 150 },
      { visited: 150, written: 150, total: 150 },
    ]);
    expect(await users.reindex()).toEqual({ added: 0, removed: 0 });
  });

  test.each([{}, { team: 'red' }])('list the ids of %o in several windows', async (where) => {
    const { db, users } = await setUp(0);
    // The index has the opposite order of the ids, of which 40 fill a window.
    const ids = Array.from({ length: 100 }, (_, i) => idOf(i).padEnd(100_000, 'x'));
    for (const [i, id] of ids.entries()) await users.put(id, userOf(-i));
    const visited: string[] = [];
    const totals = new Set<number>();
    let hasCompacted = false;
    const change = async (_: User, id: string): Promise<undefined> => {
      visited.push(id.slice(0, 4));
      if (hasCompacted) return;
      hasCompacted = true;
      await users.put(ids[99]!, userOf(500));
      await db.kv.compact((await db.kv.put('other', '')).header.revision);
    };
    expect(await users.updateAll(where, change, { onProgress: ({ total }) => totals.add(total) })).toBe(0);
    expect([...new Set(visited)]).toEqual(ids.map((id) => id.slice(0, 4)));
    expect([...totals]).toEqual([100]);
  });

  test('recheck each record as they write it', async () => {
    const { users, scores } = await setUp(20);
    const interfere = vi.fn().mockImplementationOnce(async () => {
      await users.put(idOf(1), userOf(1, 'blue'));
      await users.put(idOf(2), userOf(-2));
      await users.put(idOf(18), userOf(18, 'blue'));
      await users.delete(idOf(19));
    });
    const written = await users.updateAll({ team: 'red' }, async (user) => {
      await interfere();
      return raise(user);
    });
    const all = await scores();
    expect([written, all.slice(0, 4), all.slice(17)]).toEqual([17, [1_000, 1, 998, 1_003], [1_017, 18]]);
  });

  test('keep TTLs, skip for undefined, and take a range', async () => {
    const { db, users, scores } = await setUp(5);
    await users.put(idOf(1), userOf(1), { ttl: 600 });
    const range = { by: 'score', start: 1, end: 4 } as const;
    expect(await users.updateAll({}, (user) => (user.score === 2 ? undefined : raise(user)), range)).toBe(2);
    expect(await scores()).toEqual([0, 1_001, 2, 1_003, 4]);
    await db.lease.revoke((await db.kv.get('collection/users/records/0001')).kvs[0]!.lease);
    expect(await users.deleteAll({ team: 'red' }, range)).toBe(1);
    expect(await users.deleteAll({}, { start: idOf(4) })).toBe(1);
    expect(await scores()).toEqual([0, 1_003]);
    expect(await users.deleteAll({}, { all: true })).toBe(2);
    expect(await db.text.count('collection/users/')).toBe(1);
  });

  test('split a batch that outgrows a request', async () => {
    const { users } = await setUp(6);
    const bio = 'x'.repeat(900_000);
    expect(await users.updateAll({}, (user) => ({ ...user, bio }))).toBe(6);
    expect(await users.deleteAll({ team: 'red' })).toBe(6);
  });

  test('hold few large records at a time, also after small ones', async () => {
    const { users } = await setUp(20);
    for (const i of [17, 18, 19]) await users.put(idOf(i), { ...userOf(i), bio: 'x'.repeat(400_000) });
    const visited: number[] = [];
    await users.updateAll({}, () => undefined, { onProgress: (progress) => visited.push(progress.visited) });
    expect(visited).toEqual([16, 18, 19, 20]);
  });

  test('stop at a signal or an error, and finish when they are repeated', async () => {
    const { users } = await setUp(30);
    const abort = new AbortController();
    const once = (user: User): User | undefined => (user.score < 1_000 ? raise(user) : undefined);
    const options = { signal: abort.signal, onProgress: () => abort.abort(new Error('stop')) };
    await expect(users.updateAll({}, once, options)).rejects.toThrow('stop');
    await expect(users.updateAll({}, (user) => ({ ...user, email: 'same' }))).rejects.toThrow(DuplicateError);
    await expect(users.updateAll({}, () => null as never)).rejects.toThrow('must be an object');
    expect(await users.updateAll({}, once)).toBe(14);
  });

  test('delete from a full store, although another declared index is missing', async () => {
    const { db } = await setUp(30, { quotaBackendBytes: 1_000_000 });
    await expect(async () => {
      for (let i = 0; i < 100; i++) await db.kv.put(`filler/${i}`, Buffer.alloc(100_000));
    }).rejects.toMatchObject({ code: 'noSpace' });
    const users = new Collection<User>(db, 'users', { indexes: ['score', 'bio'] });
    expect(await users.deleteAll({}, { by: 'score', end: 20 })).toBe(20);
    expect(await users.deleteAll({}, { all: true })).toBe(10);
  });

  test.each<[unknown, object?]>([
    [undefined],
    [null],
    ['red'],
    [[]],
    [new Map([['team', 'red']])],
    [{ team: undefined }],
    [{ team: null }],
    [{ team: 'red' }, { by: 'score', end: undefined }],
    [{ team: 'red' }, { by: 'score', start: null }],
    [{ team: 'red' }, { limit: 1 }],
    [{}, { by: undefined, end: 'z' }],
    [{}, { start: '' }],
    [{}, { by: 'email', startsWith: '' }],
    [{}, { by: 'email', startsWith: undefined }],
    [{}, { end: new Date() }],
  ])('reject the selection %o, %o', async (where, options) => {
    const { users } = await setUp(2);
    await expect(users.updateAll(where as never, raise, options)).rejects.toThrow(TypeError);
    await expect(users.deleteAll(where as never, { ...options, all: true })).rejects.toThrow(TypeError);
  });

  test.each([undefined, { by: 'score' }, { all: false }, { all: 'false' }])(
    'keep all records with %o',
    async (options) => {
      const { users } = await setUp(2);
      await expect(users.deleteAll({}, options as never)).rejects.toThrow(/all\b/);
      expect(await users.count()).toBe(2);
    },
  );
});

describe('live queries', () => {
  type Results = AsyncGenerator<Map<string, User>, void>;
  const next = async (results: Results): Promise<number[]> =>
    Array.from((await results.next()).value!.values(), ({ score }) => score);
  const converge = async (results: Results, expected: number[]): Promise<void> => {
    while (String(await next(results)) !== String(expected));
  };

  /** Returns a function that counts the watches that have not been aborted. */
  function watchesOf(db: Awaited<ReturnType<typeof open>>): () => number {
    const watch = vi.spyOn(db, 'watch');
    return () => watch.mock.calls.filter(([, options]) => !options!.signal!.aborted).length;
  }

  test('wake only for a write within their page', async () => {
    const { users } = await setUp(4);
    const results = users.follow({ team: 'red' }, { by: 'score', reverse: true, limit: 2 });
    expect(await next(results)).toEqual([3, 2]);
    const pending = next(results);
    await users.put('blue', userOf(9, 'blue'));
    await users.put('low', userOf(-1));
    await users.delete(idOf(0));
    await users.dropIndex('score');
    await users.update(idOf(2), (user) => raise(user!));
    expect(await pending).toEqual([1_002, 3]);
    await users.delete(idOf(3));
    await converge(results, [1_002, 1]);
  });

  test('yield a change of a field that is not indexed, and skip to the latest result', async () => {
    const { users } = await setUp(1);
    for (const results of [users.follow({ email: 'red0@x' }), users.follow()]) {
      await results.next();
      for (const bio of ['a', 'b', 'c']) await users.put(idOf(0), { ...userOf(0), bio });
      expect((await results.next()).value).toEqual(new Map([[idOf(0), { ...userOf(0), bio: 'c' }]]));
    }
  });

  test('continue after a rebuild of their index and a wipe, and reject after a drop', async () => {
    const { db, users } = await setUp(1);
    const results = users.follow({ team: 'red' });
    expect(await next(results)).toEqual([0]);
    await users.dropIndex(['team', 'score']);
    await users.ready();
    await converge(results, [0]);
    await users.put('a', userOf(1));
    await converge(results, [0, 1]);
    await db.text.deletePrefix('collection/');
    await converge(results, []);
    await users.put('b', userOf(2));
    await converge(results, [2]);
    await users.dropIndex(['team', 'score']);
    await expect(converge(results, [-1])).rejects.toThrow(IndexUnavailableError);
  });

  test('report an outage and its end', async () => {
    const { db, users } = await setUp(1);
    const onProblem = vi.fn();
    const outage = new KvError('noLeader');
    vi.spyOn(db.kv, 'get').mockRejectedValueOnce(outage);
    expect(await next(users.follow({ team: 'red' }, { onProblem }))).toEqual([0]);
    expect(onProblem.mock.calls).toEqual([[outage], [undefined]]);
  });

  test('yield an empty range, and end when the handle is closed', async () => {
    const { db, users } = await setUp(1);
    const all = [
      users.follow({}, { by: 'score', start: 5, end: 5 }),
      users.follow({}, { start: 'b', end: 'a' }),
      users.follow({ team: 'blue' }),
    ];
    expect(await Promise.all(all.map(next))).toEqual([[], [], []]);
    const pending = all.map((results) => results.next());
    await db.close();
    expect(await Promise.all(pending)).toEqual(all.map(() => ({ done: true, value: undefined })));
  });

  test('leave no watch after a return, an abort or a garbage collection', async () => {
    const { db, users } = await setUp(1);
    const watchCount = watchesOf(db);
    const abort = new AbortController();
    const [returned, aborted] = [
      users.follow({ team: 'red' }),
      users.follow({ team: 'red' }, { signal: abort.signal }),
    ];
    await Promise.all([next(returned), next(aborted), next(users.follow({ team: 'red' }))]);
    await vi.waitFor(() => expect(watchCount()).toBe(6));
    const pending = returned.next();
    await returned.return();
    expect((await pending).done).toBe(true);
    abort.abort(new Error('stop'));
    while (watchCount() > 0) await Promise.all([collectGarbage(), setImmediate()]);
    await expect(aborted.next()).rejects.toThrow('stop');
  });
});
