/** Runs `kvctl dump` and `kvctl load` against kvd, etcd and a shared data directory. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { open } from 'quorate';
import { Client, op, withLock } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runKvctl, runKvctlHere } from '../../support/cli/kvctl.ts';
import { root } from '../../support/root.ts';
import { EtcdProcess, newestEtcds } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

interface Server {
  readonly endpoint: string;
  close(): unknown;
}

async function startKvd(): Promise<Server> {
  const cluster = await KvdCluster.start(1);
  return { endpoint: cluster.endpoints[0]!, close: () => cluster.close() };
}

const servers = [
  { name: 'kvd', start: startKvd },
  ...newestEtcds().map((installation) => ({
    name: 'etcd',
    start: async (): Promise<Server> => {
      const etcd = await EtcdProcess.start({ installation });
      return { endpoint: etcd.endpoint, close: () => etcd.stop() };
    },
  })),
];

describe.each(servers)('on $name', ({ start }) => {
  let server: Server;
  let client: Client;
  beforeAll(async () => {
    server = await start();
    client = new Client({ endpoints: [server.endpoint], timeoutMs: 20_000 });
  });
  afterAll(async () => {
    client?.close();
    await server?.close();
  });

  const dump = (prefix: string) => runKvctlHere({ args: ['dump', prefix] }, server.endpoint);
  const load = (stdin: string, ...flags: string[]) =>
    runKvctlHere({ args: ['load', ...flags], stdin }, server.endpoint);
  const read = async (prefix: string) => (await client.kv.get(prefix, { prefix: true })).kvs;
  const remove = (prefix: string) => client.kv.delete(prefix, { prefix: true });

  /** Returns the keys and values, each with the position of the first key that has the same lease. */
  async function contentOf(prefix: string): Promise<unknown[]> {
    const kvs = await read(prefix);
    return kvs.map(({ key, value, lease }) => [
      key.toString('hex'),
      value.toString('base64'),
      lease === 0n ? 'permanent' : kvs.findIndex((other) => other.lease === lease),
    ]);
  }

  async function expectRoundTrip(prefix: string): Promise<void> {
    const before = await contentOf(prefix);
    const { stdout } = await dump(prefix);
    await remove(prefix);
    expect(await load(stdout)).toEqual({ code: 0, stdout: `Keys written: ${before.length}\n`, stderr: '' });
    expect(await contentOf(prefix)).toEqual(before);
  }

  test('a dump and a load reproduce the bytes, and which keys share a lease', async () => {
    const leases = [0n, (await client.lease.grant(600)).id, (await client.lease.grant(600)).id];
    const bytes = fc.oneof(fc.uint8Array(), fc.string({ unit: 'binary' }), fc.json()).map((one) => Buffer.from(one));
    const entry = fc.tuple(bytes, bytes, fc.constantFrom(...leases));
    await fc.assert(
      fc.asyncProperty(fc.uniqueArray(entry, { selector: ([key]) => key.toString('hex') }), async (entries) => {
        await remove('p/');
        const puts = entries.map(([key, value, lease]) =>
          op.put(Buffer.concat([Buffer.from('p/'), key]), value, { lease }),
        );
        await client.kv.txn({ success: puts });
        await expectRoundTrip('p/');
      }),
      { numRuns: 15 },
    );
  });

  test('stays within the limits on operations and request size', async () => {
    await client.bytes.putAll(Array.from({ length: 1_100 }, (_, i) => [`many/${i}`, Buffer.of(i)] as const));
    for (const key of ['many/a', 'many/b']) await client.kv.put(key, Buffer.alloc(1_500_000, 0x1b));
    await expectRoundTrip('many/');
  });

  test.each([0, 600])('loads the largest value that a put stores, with a TTL of %d', async (ttl) => {
    const lease = ttl === 0 ? 0n : (await client.lease.grant(ttl, { id: 2n ** 62n })).id;
    let [fits, tooLarge] = [1_572_864 - 128, 1_572_864];
    while (tooLarge - fits > 1) {
      const size = (fits + tooLarge) >> 1;
      await client.kv.put('max/a', Buffer.alloc(size, 'v'), { lease }).then(
        () => (fits = size),
        () => (tooLarge = size),
      );
    }
    const { stdout } = await dump('max/');
    expect(await load(stdout.replace('vv', 'vvv'), '--overwrite')).toMatchObject({ code: 3 });
    expect(await load(stdout, '--overwrite')).toMatchObject({ code: 0 });
    expect(await read('max/')).toMatchObject([{ lease, value: { length: fits } }]);
    await remove('max/');
    // A plain put could replace a key that another client has just created.
    expect(await load(stdout)).toMatchObject({ code: 3, stderr: expect.stringContaining('is new; add --overwrite') });
    expect(await read('max/')).toEqual([]);
    expect(await load(stdout, '--overwrite')).toMatchObject({ code: 0 });
    expect(await read('max/')).toMatchObject([{ value: { length: fits } }]);
  });

  test('rejects a value near the request limit before the first write, or else loads it', async () => {
    const key = `near/${'k'.repeat(200)}`;
    let [fits, tooLarge] = [1_572_864 - 512, 1_572_864 - 384];
    while (tooLarge - fits > 1) {
      const size = (fits + tooLarge) >> 1;
      // The first line is the larger put, but the smaller transaction, which has the key twice.
      const lines = [
        { key: 'near/a', value: 'v'.repeat(size + 300) },
        { key, value: 'v'.repeat(size) },
      ];
      const { code } = await load(lines.map((line) => JSON.stringify(line)).join('\n'));
      expect([code, (await remove('near/')).deleted]).toEqual(code === 0 ? [0, 2] : [3, 0]);
      [fits, tooLarge] = code === 0 ? [size, tooLarge] : [fits, size];
    }
    expect([fits > 1_572_864 - 512, tooLarge < 1_572_864 - 384]).toEqual([true, true]);
  });

  test('gives each key its TTL', async () => {
    await load(
      '{"key":"t/a","json":1,"ttl":600}\n{"key":"t/b","json":1,"ttl":6000,"lease":"x"}\n{"key":"t/c","json":1}',
    );
    const lines = (await dump('t/')).stdout.split('\n').slice(1, -2);
    const ttls = lines.map((line) => JSON.parse(line).ttl && Math.round(JSON.parse(line).ttl / 200) * 200);
    expect(ttls).toEqual([600, 6_000, undefined]);
  });

  test('writes nothing if a line is bad, too large or an existing key', async () => {
    await client.kv.put('n/old', 'kept');
    for (const [bad, problem] of [
      ['{"key":"n/b"}', 'expected exactly one'],
      [`{"key":"n/b","value":"${'v'.repeat(1_600_000)}"}`, '--max-request-bytes'],
      [`{"key":"n/b","value":"${'v'.repeat(2_200_000)}"}`, '--max-request-bytes'],
      ['{"key":"n/old","value":""}', '--overwrite'],
    ]) {
      expect(await load(`{"key":"n/a","value":""}\n${bad}\n`)).toEqual({
        code: 3,
        stdout: '',
        stderr: expect.stringMatching(new RegExp(`^Error: line 2: .*${problem}.*\nNothing was written.\n$`)),
      });
    }
    expect([...(await client.text.map('n/'))]).toEqual([['n/old', 'kept']]);
  });

  test('--overwrite completes a partial load on one lease', async () => {
    const lines = ['i/index', 'i/record'].map((key) => `{"key":"${key}","value":"","ttl":600,"lease":"1f"}\n`);
    await load(lines[0]!);
    expect(await load(lines.join(''), '--overwrite')).toEqual({ code: 0, stdout: 'Keys written: 2\n', stderr: '' });
    expect(await contentOf('i/')).toEqual([expect.arrayContaining([0]), expect.arrayContaining([0])]);
  });

  test('omits locks, and leaves a key on the lease that its owner renews', async () => {
    const { id } = await client.lease.grant(600);
    await client.kv.put('s/worker', 'idle', { lease: id });
    const { stdout, stderr } = await withLock(client, 's/lock', () => dump('s/'));
    expect(stderr).toBe('Keys named after their lease, such as locks, omitted: 1\n');
    expect(await load(stdout.replace('idle', 'busy'), '--overwrite')).toMatchObject({
      stdout: 'Keys written: 1\n',
      stderr: expect.stringContaining('kept their current lease'),
    });
    expect(await read('s/worker')).toMatchObject([{ value: Buffer.from('busy'), lease: id }]);
  });
});

test('loads the example of the manual from a file into a shared directory, and dumps it again', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvctl-'));
  const [dataDir, file] = [join(directory, 'data'), join(directory, 'carts.jsonl')];
  const db = await open({ dataDir, shared: true, tuning: { maxRequestBytes: 4_000_000 } });
  onTestFinished(async () => {
    await db.close();
    rmSync(directory, { recursive: true });
  });
  const example = /```jsonl\n([^`]*)```/.exec(readFileSync(join(root, 'docs', 'dump-and-load.md'), 'utf8'))![1]!;
  writeFileSync(file, `\ufeff${example.replaceAll('\n', '\r\n')}`, 'utf16le');
  expect(await runKvctl(['load', file, '--data-dir', dataDir])).toMatchObject({ code: 0, stderr: '' });
  expect(await db.json.get('cart/ada')).toEqual({ items: 2 });
  const stable = (dump: string): string => dump.replaceAll(/"(revision|ttl|lease)":[^,}]+/g, '$1');
  expect(stable((await runKvctl(['dump', 'cart/', '--data-dir', dataDir])).stdout)).toBe(stable(example));
  // The member's request limit applies, although it is above kvctl's usual one.
  writeFileSync(file, JSON.stringify({ key: 'large', value: 'v'.repeat(3_000_000) }));
  expect(await runKvctl(['load', file, '--data-dir', dataDir])).toMatchObject({ code: 0, stderr: '' });
  expect(await db.text.get('large')).toHaveLength(3_000_000);
});
