/** `putAll` batches its keys, with the results and errors of single puts. */
import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Client, type Tuning } from '../index.ts';
import { type Handle, type HandleKind, handleKinds, openHandle } from '../testing/handles.ts';

async function setUp(kind: HandleKind, tuning?: Tuning): Promise<Handle> {
  const { db, dispose } = await openHandle(kind, tuning);
  onTestFinished(dispose);
  return db;
}

function numbered(count: number, value = ''): [string, string][] {
  return Array.from({ length: count }, (_, i) => [`k/${1_000 + i}`, `${i}${value}`]);
}

/** Returns the first puts since the store was created, in their order. */
async function history(db: Handle, count: number): Promise<[string, string | undefined][]> {
  const changes: [string, string | undefined][] = [];
  for await (const { key, value } of db.text.watch('k/', { startRevision: 1 }))
    if (changes.push([key, value]) === count) break;
  return changes;
}

async function revisionCount(db: Handle): Promise<number> {
  return new Set((await db.kv.get('k/', { prefix: true })).kvs.map(({ modRevision }) => modRevision)).size;
}

test.for(handleKinds)('%s: 100 keys share a log entry, in their order', async (kind) => {
  const db = await setUp(kind);
  const entries = numbered(1_000).reverse();
  await db.text.putAll(entries);
  expect(await revisionCount(db)).toBe(10);
  expect(await history(db, entries.length)).toEqual(entries);
});

test('a generator may reuse its buffers', async () => {
  const db = await setUp('plain');
  const entries = numbered(500, '...').map(([key, value]) => [key, value.slice(0, 4)] as [string, string]);
  async function* reusing(): AsyncGenerator<[Buffer, Buffer]> {
    const [key, value] = [Buffer.alloc(6), Buffer.alloc(4)];
    for (const entry of entries) yield [key.fill(entry[0]), value.fill(entry[1])];
  }
  await db.bytes.putAll(reusing());
  expect(await history(db, entries.length)).toEqual(entries);
});

test.for(handleKinds)("%s: a generator's checkpoint follows the entries that it has yielded", async (kind) => {
  const db = await setUp(kind);
  const entries = numbered(500);
  async function* importing(): AsyncGenerator<[string, string]> {
    yield* entries;
    await db.text.put('k/checkpoint', '');
  }
  await db.text.putAll(importing());
  expect(await history(db, entries.length + 1)).toEqual([...entries, ['k/checkpoint', '']]);
});

test.for(handleKinds)('%s: a write of the next turn follows the first 1,000 entries', async (kind) => {
  const db = await setUp(kind);
  const writing = db.text.putAll(numbered(1_000));
  await setImmediate();
  await Promise.all([db.text.deletePrefix('k/'), writing]);
  expect(await db.text.count('k/')).toBe(0);
});

test('batches keys with a TTL in a namespace', async () => {
  const db = await setUp('plain');
  await db.namespace('k/').text.putAll(numbered(500), { ttl: 3_600 });
  const { kvs } = await db.kv.get('k/k/', { prefix: true });
  expect(kvs.filter(({ lease }) => lease !== 0n)).toHaveLength(500);
  expect(await revisionCount(db)).toBeLessThan(30);
});

test.for<Tuning>([{}, { maxTxnOps: 1 }, { maxTxnOps: 30 }, { maxRequestBytes: 4_096 }])(
  'writes each value of a key once and in order, with %j',
  async (tuning) => {
    const db = await setUp('Client', tuning);
    const first = numbered(130, 'x'.repeat(100));
    const entries = [...first, ...numbered(2, 'again'), ...numbered(1, 'last'), ...first.slice(60)];
    await db.text.putAll(entries);
    await db.text.put('k/end', '');
    const byKey = ([a]: [string, unknown], [b]: [string, unknown]): number => a.localeCompare(b);
    const changes = await history(db, entries.length + 1);
    expect(changes.toSorted(byKey)).toEqual([...entries.toSorted(byKey), ['k/end', '']]);
  },
);

test('accepts the largest value that a put accepts, and isolates a larger one', async () => {
  const db = await setUp('plain', { maxRequestBytes: 4_096 });
  const fits = (size: number): Promise<boolean> =>
    db.text.put('k/b', 'x'.repeat(size)).then(
      () => true,
      () => false,
    );
  let size = 4_096;
  while (!(await fits(size))) size--;
  const around = (value: string): [string, string][] => [
    ['k/a', value[0]!],
    ['k/b', value],
    ['k/c', value[0]!],
  ];
  await db.text.putAll(around('y'.repeat(size)));
  await expect(db.text.putAll(around('z'.repeat(size + 1)))).rejects.toMatchObject({ code: 'requestTooLarge' });
  expect([...(await db.text.map('k/')).values()]).toEqual(['z', 'y'.repeat(size), 'z']);
});

test('rejects with the error of a forbidden key, writes the others, and splits no batch for a wrong password', async () => {
  const root = (await setUp('Client')) as Client;
  for (const name of ['root', 'ada']) {
    await root.auth.userAdd(name, 'password');
    await root.auth.roleAdd(name);
    await root.auth.userGrantRole(name, name);
  }
  await root.auth.roleGrantPermission('ada', 'READWRITE', 'k/', { prefix: true });
  await root.auth.enable();
  const connect = (password: string): Client => {
    const client = new Client({ endpoints: root.endpoints, username: 'ada', password });
    onTestFinished(() => client.close());
    return client;
  };
  const db = connect('password');
  const { code, message } = await db.text.put('secret', '').catch((error) => error);
  expect(code).toBe('permissionDenied');
  const entries = numbered(150).toSpliced(70, 0, ['secret', '']);
  await expect(db.text.putAll(entries)).rejects.toMatchObject({ code, message });
  expect([...(await db.text.map('k/'))]).toEqual(numbered(150));

  const stranger = connect('wrong');
  const txn = vi.spyOn(stranger.kv, 'txn');
  await expect(stranger.text.putAll(entries)).rejects.toMatchObject({ code: 'authFailed' });
  // Neither of the two batches is split.
  expect(txn).toHaveBeenCalledTimes(2);
});

test('rejects with noSpace once the quota is used up', async () => {
  const db = await setUp('plain', { quotaBackendBytes: 1_200_000 });
  await expect(db.text.putAll(numbered(2_000, 'x'.repeat(2_000)))).rejects.toMatchObject({ code: 'noSpace' });
  expect(await db.text.count('k/')).toBeGreaterThan(200);
});

test('sends no further batch after an abort', async () => {
  const db = await setUp('plain');
  const stop = new AbortController();
  const txn = db.kv.txn.bind(db.kv);
  vi.spyOn(db.kv, 'txn').mockImplementation((request, call) => txn(request, call).finally(() => stop.abort('stopped')));
  await expect(db.text.putAll(numbered(3_000), { signal: stop.signal })).rejects.toBe('stopped');
  await db.text.put('last', '');
  expect(await db.text.count('k/')).toBe(1_000);
});
