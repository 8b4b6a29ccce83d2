/**
 * Tests the quota with one and three members. A full cluster rejects writes that need space, serves
 * everything else, and recovers only when the alarm is disarmed.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type CommandResult, runKvctlHere } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

const noSpace = { code: 8, details: 'etcdserver: mvcc: database space exceeded' };
const quotaBytes = 2 * 1024 * 1024;
const raisedBytes = 64 * 1024 * 1024;
const valueBytes = 64 * 1024;

function startAll(cluster: KvdCluster, quota: number, flags: readonly string[] = []): void {
  for (const member of cluster.members) member.start({ flags: ['--quota-backend-bytes', String(quota), ...flags] });
}

/** Writes until the store is full, and returns the number of accepted writes. */
async function fill(client: RawClient): Promise<number> {
  const value = Buffer.alloc(valueBytes, 'x');
  for (let i = 0; i < (2 * quotaBytes) / valueBytes; i++) {
    const rejection = await client.put(`fill${i}`, value).then(
      () => undefined,
      (error: unknown) => error,
    );
    if (rejection === undefined) continue;
    expect(rejection).toMatchObject(noSpace);
    return i;
  }
  throw new Error('the quota was never reached');
}

/** /health returns 503 during the alarm, so query the member directly for readiness. */
async function waitUntilServing({ members }: KvdCluster): Promise<void> {
  const collectResponses = async (member: KvdProcess): Promise<true | undefined> => {
    const response = await fetch(`http://${member.endpoint}/health?exclude=NOSPACE`).catch(() => undefined);
    return response?.ok === true ? true : undefined;
  };
  await Promise.all(
    members.map((member) =>
      waitFor(`${member.options.name} responds`, 30_000, () => collectResponses(member)).catch((error: unknown) => {
        throw new Error(member.log().slice(-4_000), { cause: error });
      }),
    ),
  );
}

function kvctlAt(cluster: KvdCluster, words: string): Promise<CommandResult> {
  return runKvctlHere({ args: words.split(' ') }, cluster.endpoints.join(','));
}

async function expectAllReject(clients: readonly RawClient[]): Promise<void> {
  for (const client of clients) await expect(client.put('more', 'x')).rejects.toMatchObject(noSpace);
}

test.for([
  ['manually', []],
  ['automatically', ['--auto-compaction-on-nospace']],
] as const)('a store that is full of long keys recovers %s after one prefix delete', async ([, flags]) => {
  const cluster = await KvdCluster.create(3);
  onTestFinished(() => cluster.close());
  startAll(cluster, quotaBytes, flags);
  await cluster.healthy();
  const clients = cluster.members.map((member) => new RawClient(member.endpoint));
  onTestFinished(() => {
    for (const client of clients) client.close();
  });
  const filling = async (): Promise<void> => {
    for (let i = 0; i < (2 * quotaBytes) / 900; i += 50) {
      const keys = Array.from({ length: 50 }, (_, j) => `${j % 5 < 2 ? 'old' : 'new'}/${'x'.repeat(900)}${i + j}`);
      const puts = keys.map((key) => clients[0]!.put(key, ''));
      await Promise.allSettled(puts);
      await Promise.all(puts);
    }
  };
  await expect(filling()).rejects.toMatchObject(noSpace);
  await kvctlAt(cluster, 'del old/ --prefix');
  if (flags.length === 0) {
    const { revision } = (await clients[0]!.range({ key: Buffer.from('a') })).header!;
    for (const command of [`compaction ${revision} --physical`, 'defrag --cluster', 'alarm disarm'])
      expect(await kvctlAt(cluster, command)).toMatchObject({ code: 0 });
  }
  await cluster.healthy();
  for (const client of clients) await client.put('more', Buffer.alloc(valueBytes));
  expect(await kvctlAt(cluster, 'alarm list')).toMatchObject({ code: 0, stdout: '' });
});

// The tests run in order, and each starts with the full store that the previous one left.
describe.each([1, 3])('a cluster of size %i', (size) => {
  let cluster: KvdCluster;
  let clients: RawClient[] = [];
  /** Counts the keys. */
  let written: number;
  beforeAll(async () => {
    cluster = await KvdCluster.create(size);
    startAll(cluster, quotaBytes);
    await cluster.healthy();
    clients = cluster.members.map((member) => new RawClient(member.endpoint));
    written = await fill(clients[0]!);
  });
  afterAll(async () => {
    for (const client of clients) client.close();
    await cluster?.close();
  });

  test('a full store rejects writes on every member with the reason, and serves reads and deletes', async () => {
    expect(written).toBeGreaterThan((0.8 * quotaBytes) / valueBytes);
    await expectAllReject(clients);
    for (const [i, client] of clients.entries()) {
      const { kvs } = await client.range({ key: Buffer.from(`fill${i}`) });
      expect(kvs[0]?.value).toHaveLength(valueBytes);
      const removed = await runKvctlHere({ args: ['del', `fill${i}`] }, client.endpoint);
      expect(removed).toMatchObject({ code: 0, stdout: '1\n' });
      const alarms = await runKvctlHere({ args: ['alarm', 'list'] }, client.endpoint);
      expect(alarms.stdout).toMatch(/^(?:memberID:\d+ alarm:NOSPACE ?\n)+$/);
      const health = await fetch(`http://${client.endpoint}/health`);
      expect(health.status).toBe(503);
      expect(await health.json()).toEqual({ health: 'false', reason: 'ALARM NOSPACE' });
    }
    const hashes = await Promise.all(clients.map(async (client) => (await client.hashKv()).hash));
    expect(new Set(hashes).size).toBe(1);
    expect((await kvctlAt(cluster, 'endpoint health')).code).toBe(1);
  });

  test('space freed by deletes and compaction is reusable under the same quota', async () => {
    await kvctlAt(cluster, 'del fill --prefix');
    const { revision } = (await clients[0]!.range({ key: Buffer.from('a') })).header!;
    await kvctlAt(cluster, `compaction ${revision} --physical`);
    await kvctlAt(cluster, 'alarm disarm');
    const before = written;
    written = await fill(clients[0]!);
    expect(written).toBeGreaterThan(0.8 * before);
  });

  test('the alarm survives a larger quota, deletes and compaction until it is disarmed', async () => {
    expect(await kvctlAt(cluster, 'del fill --prefix')).toMatchObject({ code: 0, stdout: `${written}\n` });
    await expectAllReject(clients);

    await Promise.all(cluster.members.map((member) => member.kill('SIGKILL')));
    startAll(cluster, raisedBytes);
    await waitUntilServing(cluster);
    await Promise.all(clients.map((client) => client.ready()));
    await expectAllReject(clients);

    const { revision } = (await clients[0]!.range({ key: Buffer.from('a') })).header!;
    expect(await kvctlAt(cluster, `compaction ${revision} --physical`)).toMatchObject({
      code: 0,
      stdout: `compacted revision ${revision}\n`,
    });
    await expectAllReject(clients);

    expect(await kvctlAt(cluster, 'alarm disarm')).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^(?:memberID:\d+ alarm:NOSPACE ?\n)+$/),
    });
    for (const client of clients) await client.put('more', 'again');
    expect(await kvctlAt(cluster, 'alarm list')).toMatchObject({ code: 0, stdout: '' });
    await cluster.healthy();
  });

  test('with --auto-compaction-on-nospace, a store full of history keeps accepting writes', async () => {
    const update = (client: RawClient, n: number): Promise<unknown> =>
      client.put(`counter${n % 5}`, Buffer.alloc(valueBytes, n));
    const restart = async (...flags: string[]): Promise<void> => {
      await Promise.all(cluster.members.map((member) => member.kill('SIGTERM')));
      startAll(cluster, quotaBytes, flags);
      await waitUntilServing(cluster);
      await Promise.all(clients.map((client) => client.ready()));
    };
    await restart();
    const filling = async (): Promise<void> => {
      for (let n = 0; n < (2 * quotaBytes) / valueBytes; n++) await update(clients[0]!, n);
    };
    await expect(filling()).rejects.toMatchObject(noSpace);
    await restart('--auto-compaction-on-nospace');
    for (let n = 0; n < (3 * quotaBytes) / valueBytes; n++) await update(clients[n % clients.length]!, n);
    expect(await kvctlAt(cluster, 'alarm list')).toMatchObject({ code: 0, stdout: '' });
  });
});
