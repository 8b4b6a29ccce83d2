/** Writes the keys of collections with kvctl, on kvd and etcd, and checks their indexes at every revision. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from 'quorate';
import { Client } from 'quorate/client';
import { Collection, each } from 'quorate/collection';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runKvctl, runKvctlHere } from '../../support/cli/kvctl.ts';
import { EtcdProcess, newestEtcds } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

type User = { email: string; tags?: string[] };

const definition = { unique: ['email'], indexes: [each('tags')] } as const;
const json = (email: string, ...tags: string[]): string => JSON.stringify({ email, tags });
const line = (key: string, value: string, more = {}): string => `${JSON.stringify({ key, value, ...more })}\n`;

async function startKvd() {
  const cluster = await KvdCluster.start(1);
  return { endpoint: cluster.endpoints[0]!, close: (): unknown => cluster.close() };
}

const servers = [
  { name: 'kvd', start: startKvd },
  ...newestEtcds().map((installation) => ({
    name: 'etcd',
    start: async () => {
      const etcd = await EtcdProcess.start({ installation });
      return { endpoint: etcd.endpoint, close: (): unknown => etcd.stop() };
    },
  })),
];

function tempDirectory(): string {
  const path = mkdtempSync(join(tmpdir(), 'kvctl-collections-'));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  return path;
}

describe.each(servers)('on $name', ({ start }) => {
  let server: Awaited<ReturnType<typeof start>>;
  let client: Client;
  let namespaceCount = 0;
  beforeAll(async () => {
    server = await start();
    client = new Client({ endpoints: [server.endpoint], timeoutMs: 20_000 });
  });
  afterAll(async () => {
    client?.close();
    await server?.close();
  });

  const piped = (stdin: string, ...args: string[]) =>
    runKvctlHere({ args: ['--command-timeout', '20s', ...args], stdin }, server.endpoint);
  const kvctl = (...args: string[]) => piped('', ...args);
  const revision = async () => (await client.kv.get('x')).header.revision;

  /** Returns a collection with two users, in a new namespace. */
  async function arrange() {
    const namespace = `tenant${namespaceCount++}:`;
    const root = `${namespace}collection/users/`;
    const users = new Collection<User>(client.namespace(namespace), 'users', definition);
    await users.put('ada', { email: 'a', tags: ['red', 'blue'] });
    await users.put('bob', { email: 'b', tags: ['red'] });
    const first = await revision();
    const expectRight = async (): Promise<void> => {
      for (let at = first, last = await revision(); at <= last; at++) await expectRightAt(root, at);
    };
    return { root, users, first, expectRight, key: (id: string) => `${root}records/${id}` };
  }

  async function expectRightAt(root: string, at: number): Promise<void> {
    const { kvs } = await client.kv.get(root, { prefix: true, revision: at });
    const under = (prefix: string) =>
      kvs
        .filter(({ key }) => `${key}`.startsWith(root + prefix))
        .map(({ key, value, lease }) => ({ name: `${key}`.slice((root + prefix).length), value: `${value}`, lease }));
    for (const { id, isUnique, state } of JSON.parse(under('schema')[0]?.value ?? '{}').indexes ?? []) {
      if (state !== 'ready') continue;
      const expected = under('records/').flatMap(({ name, value, lease }) => {
        const { email, tags = [] } = JSON.parse(value) as User;
        const entries = isUnique
          ? [`s${email} `]
          : tags.length > 0
            ? tags.map((tag) => `s${tag} ${name}`)
            : [`- ${name}`];
        return entries.map((entry) => `${entry}=${name} ${lease}`);
      });
      const stored = under(`index/${id}/entries/`).map(({ name, value, lease }) => `${name}=${value} ${lease}`);
      expect(stored.sort(), `revision ${at}`).toEqual(expected.sort());
    }
  }

  test('put and del change a record with its entries and their lease', async () => {
    const { users, key, expectRight } = await arrange();
    const lease = (await client.lease.grant(600)).id;
    const outputs = [
      await kvctl('put', key('ada'), json('new', 'blue', 'green'), '--lease', lease.toString(16)),
      await kvctl('put', key('ada'), json('newer', 'green'), '--ignore-lease'),
      await kvctl('put', key('bob'), '--ignore-value', '--lease', lease.toString(16)),
      await kvctl('put', Buffer.from(key('zoë')).toString('latin1'), json('a')),
      await kvctl('del', key('bob')),
      await kvctl('del', key('bob')),
    ];
    expect(outputs.map(({ stdout, stderr }) => stdout + stderr).join('')).toBe('OK\nOK\nOK\nOK\n1\n0\n');
    expect((await client.kv.get(key('ada'))).kvs[0]!.lease).toBe(lease);
    expect(await users.find({ email: 'a' })).toEqual(['zoë', { email: 'a', tags: [] }]);
    await expectRight();
  });

  test.each(['simple', 'json', 'fields'])('prints a record like any other key with -w %s', async (format) => {
    const { root } = await arrange();
    const outputsOf = async (key: string): Promise<string> => {
      const first = await revision();
      const flags = ['-w', format];
      const outputs = [
        await kvctl('put', key, json('c'), ...flags),
        await kvctl('put', key, json('d'), '--prev-kv', ...flags),
        await piped(`ver("${key}") = "2"\n\nput ${key} '${json('e')}'\nget ${key}\n\n\n`, 'txn', ...flags),
        await kvctl('del', key, '--prev-kv', ...flags),
      ];
      expect(outputs.map(({ code }) => code)).toEqual([0, 0, 0, 0]);
      return outputs
        .map(({ stdout }) => stdout.replaceAll(key, 'KEY').replaceAll(btoa(key), 'KEY'))
        .join('')
        .replace(/(revision" ?: ?)([1-9]\d*)/gi, (_, name, number) => `${name}+${number - first}`);
    };
    expect(await outputsOf(`${root}records/cy`)).toBe(await outputsOf(`plain/${format}`));
  });

  test('rejects a write that would corrupt an index, and writes nothing', async () => {
    const { root, key, first } = await arrange();
    const schema = `${(await client.kv.get(`${root}schema`)).kvs[0]!.value}`;
    const cases: [string[], string][] = [
      [['put', key('cy'), json('a')], 'records "ada" and "cy" of collection "users" cannot have the same email'],
      [['put', key('cy'), 'text'], 'it is not a JSON object'],
      [['put', key(''), json('c')], 'an empty or binary id'],
      [['put', key('\xff'), json('c')], 'an empty or binary id'],
      [['put', `${root}schema`, 'text'], 'cannot write the schema'],
      [['put', `other/${root}schema`, schema], 'cannot write the schema'],
      [['put', `${root}index/x`, 'ada'], 'cannot change the index keys'],
      [['del', '--prefix', `${root}index/`], `or delete all of ${root}`],
      [['del', '--prefix', key('a')], `delete them one by one, or all of ${root}records/`],
      [['del', '--range', 'a', key('b')], 'cannot change the index keys'],
    ];
    for (const [args, message] of cases)
      expect(await kvctl(...args)).toEqual({ code: 1, stdout: '', stderr: expect.stringContaining(message) });
    expect(await revision()).toBe(first);
  });

  test.each([
    ['all records', (root: string) => ['--prefix', `${root}records/`], []],
    ['the collection', (root: string) => ['--prefix', root], []],
    ['the schema', (root: string) => [`${root}schema`], ['ada', 'bob']],
    ['all keys from a record', (root: string) => ['--from-key', `${root}records/b`], ['ada']],
  ])('deletes %s', async (_, argsOf, left) => {
    const { root, users, expectRight } = await arrange();
    expect(await kvctl('del', ...argsOf(root))).toMatchObject({ code: 0, stderr: '' });
    expect([...(await users.map({ tags: 'red' })).keys()]).toEqual(left);
    await expectRight();
  });

  test('txn exchanges unique values, and rejects only the branch that runs', async () => {
    const { users, key, expectRight } = await arrange();
    const put = (id: string, email: string) => `put ${key(id)} '${json(email)}'\n`;
    const input = `ver("${key('ada')}") = "1"\n\n${put('ada', 'b')}${put('bob', 'a')}\n${put('cy', 'c')}${put('di', 'c')}\n`;
    expect(await piped(input, 'txn')).toEqual({ code: 0, stdout: 'SUCCESS\n\nOK\n\nOK\n', stderr: '' });
    expect(await piped(input, 'txn')).toMatchObject({ code: 1, stderr: expect.stringContaining('"cy" and "di"') });
    expect([...(await users.map({})).values()].map(({ email }) => email)).toEqual(['b', 'a']);
    await expectRight();
  });

  test('keys that only look like a collection stay plain', async () => {
    const keys = ['index/a', 'records/a', 'schema'].map((name) => `collection/plain/${name}`);
    for (const key of keys.toReversed()) expect((await kvctl('put', key, 'text')).stdout).toBe('OK\n');
    const { stdout } = await kvctl('dump', 'collection/plain/');
    expect((await kvctl('del', '--prefix', 'collection/plain/index')).stdout).toBe('1\n');
    expect(await piped(stdout, 'load', '--overwrite')).toEqual({ code: 0, stdout: 'Keys written: 3\n', stderr: '' });
    expect([...(await client.text.map('collection/plain/')).keys()]).toEqual(keys);
  });

  test('load copies a whole collection, whose indexes are ready without a build', async () => {
    const { root, users, expectRight } = await arrange();
    await users.put('cy', { email: 'c' }, { ttl: 600 });
    const { stdout } = await kvctl('dump', root);
    await kvctl('del', '--prefix', root);
    expect(await piped(stdout.replace('"email":"b"', '"email":"edited"'), 'load')).toEqual({
      code: 0,
      stdout: 'Keys written: 3\n',
      stderr: 'Schema and index keys of collections, derived instead of copied: 8\n',
    });
    expect(await client.json.get(`${root}schema`)).toMatchObject({ indexes: [{ state: 'ready' }, { state: 'ready' }] });
    expect((await users.find({ email: 'edited' }))?.[0]).toBe('bob');
    await expectRight();
  });

  test('load adds records to a collection in use, and stops at a duplicate', async () => {
    const { users, key, expectRight } = await arrange();
    const lines = Array.from({ length: 150 }, (_, i) => line(key(`u${i}`), json(`e${i}`, 'new'), { ttl: 600 }));
    expect(await piped(lines.join(''), 'load')).toEqual({ code: 0, stdout: 'Keys written: 150\n', stderr: '' });
    const twins = await piped(line(key('cy'), json('c')) + line(key('di'), json('c')), 'load');
    expect(twins).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/line \d: records "(cy" and "di|di" and "cy)"/),
    });
    expect([await users.count({ tags: 'new' }), await users.count()]).toEqual([150, 153]);
    await expectRight();
  });

  test('"Undo a mistake" restores a collection under writers', async () => {
    const { root, users, expectRight } = await arrange();
    const directory = tempDirectory();
    await users.putAll(Array.from({ length: 120 }, (_, i) => [`u${i}`, { email: `e${i}`, tags: ['old'] }] as const));
    await kvctl('backup', 'run', '--once', directory);
    await kvctl('del', '--prefix', root);
    await users.put('cy', { email: 'a' });
    await kvctl('backup', 'run', '--once', directory);

    const changes = (await kvctl('backup', 'changes', directory, '--prefix', root)).stdout.split('\n');
    const mistake = Number.parseInt(changes.find((change) => /\bdelete\b/i.test(change))!, 10);
    const restore = ['backup', 'restore-keys', directory, '--prefix', root, '--rev', `${mistake - 1}`];
    const before = await revision();
    expect((await kvctl(...restore)).stdout).toContain('deleted since, would be restored: 122 ');
    expect(await revision()).toBe(before);
    let isRestoring = true;
    const writers = [0, 1].map(async (writer) => {
      for (let i = 0; isRestoring && i < 40; i++) await users.put(`w${writer}`, { email: `w${writer}x${i}` });
    });
    const restored = await kvctl(...restore, '--yes');
    isRestoring = false;
    await Promise.all(writers);
    expect(restored).toMatchObject({
      code: 1,
      stdout: expect.stringContaining(`rejected by an index, left alone: 1 ("${root}records/ada")`),
      stderr: expect.stringContaining('records "cy" and "ada"'),
    });
    expect(await users.count({ tags: 'old' })).toBe(120);

    expect((await kvctl(...restore, '--yes', '--overwrite')).code).toBe(0);
    expect([(await users.find({ email: 'a' }))?.[0], await users.count()]).toEqual(['ada', 122]);
    expect(await users.reindex()).toEqual({ added: 0, removed: 0 });
    await expectRight();
  });
});

test('maintains the indexes through --data-dir', async () => {
  const dataDir = join(tempDirectory(), 'data');
  await using db = await open({ dataDir, shared: true });
  const users = new Collection<User>(db, 'users', definition);
  await users.put('ada', { email: 'a' });
  expect((await runKvctl(['put', '--data-dir', dataDir, 'collection/users/records/ada', json('b')])).stdout).toBe(
    'OK\n',
  );
  expect((await users.find({ email: 'b' }))?.[0]).toBe('ada');
  expect(await users.reindex()).toEqual({ added: 0, removed: 0 });
});
