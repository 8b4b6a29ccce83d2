/** Tests that watches and followed maps get exactly their events from each etcd version, and through its gRPC proxy. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, CompactedError } from 'quorate';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { isHealthy, ServerProcess } from '../../support/launcher.ts';
import { CuttableProxy } from '../../support/network/cuttable-proxy.ts';
import { freePorts } from '../../support/ports.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';

function connect(endpoint: string): Client {
  const client = new Client({ endpoints: [endpoint] });
  onTestFinished(() => client.close());
  return client;
}

describe.each(etcdsToCompare())('etcd $version', needsEtcd, (installation) => {
  let etcd: EtcdProcess;
  let proxy: ServerProcess | undefined;
  let proxyEndpoint: string;
  let directory: string;

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'etcd-proxy-'));
    etcd = await EtcdProcess.start({ installation });
    proxyEndpoint = `127.0.0.1:${(await freePorts(1))[0]}`;
    const flags = [
      `--endpoints=${etcd.endpoint}`,
      `--listen-addr=${proxyEndpoint}`,
      `--advertise-client-url=${proxyEndpoint}`,
      `--data-dir=${directory}/data`,
    ];
    proxy = new ServerProcess([installation.etcd, 'grpc-proxy', 'start', ...flags], join(directory, 'log'));
    await proxy.waitFor('the gRPC proxy healthy', 30_000, () => isHealthy(proxyEndpoint));
  }, 60_000);

  afterAll(async () => {
    await proxy?.kill();
    etcd?.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  test.each(['member', 'proxy'])('sync through a %s reflects the writes during a reconnect', async (target) => {
    const link = await CuttableProxy.to(target === 'member' ? etcd.endpoint : proxyEndpoint);
    onTestFinished(() => link.close());
    const writer = connect(etcd.endpoint);
    const map = await connect(link.endpoint).text.follow(`${target}/`, { onProblem() {} });
    for (const key of [`${target}/a`, `${target}/b`, `${target}/c`]) {
      await map.sync();
      link.cut();
      await writer.text.put(key, 'on');
      link.reconnect();
      await map.sync();
      expect(map.get(key)).toBe('on');
    }
    await writer.text.put('other', '');
    await map.sync();
    expect(map.size).toBe(3);
  });

  test('watches that start together through the proxy get their own events or errors', async () => {
    const [writer, other, client] = [connect(etcd.endpoint), connect(proxyEndpoint), connect(proxyEndpoint)];
    const startRevision = (await writer.kv.get('any')).header.revision + 1;
    // The proxy confirms these watches itself, ahead of those that it forwards.
    await other.watch('shared', { startRevision }).created;
    const keys = Array.from({ length: 20 }, (_, i) => (i % 2 === 0 ? `own/${i}` : 'shared'));
    const watches = keys.map((key) => client.text.watch(key, { startRevision, exact: true }));
    await expect(client.watch('b', { end: 'a' }).created).rejects.toThrow();
    await writer.text.putAll([...new Set(keys)].map((key) => [key, '']));
    const changes = await Promise.all(watches.map((watch) => watch.next()));
    expect(changes.map(({ value }) => value?.key)).toEqual(keys);
  });

  test('a watch gets progress after another watch of its stream was compacted', async () => {
    const client = connect(etcd.endpoint);
    const quiet = client.watch('quiet');
    await quiet.created;
    await client.kv.put('other', '');
    await client.kv.compact((await client.kv.put('other', '')).header.revision);
    await expect(client.watch('other', { startRevision: 1 }).next()).rejects.toThrow(CompactedError);
    quiet.requestProgress();
    expect((await quiet.next()).value).toMatchObject({ kind: 'progress' });
  });
});
