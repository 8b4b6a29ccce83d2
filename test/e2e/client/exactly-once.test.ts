/** Exactly-once writes on real members, whose responses a wrapped transport loses. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, grpcTransport, op, RpcError } from '@quorate/client';
import { Status } from '@quorate/proto';
import { open } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { lossyClient } from '../../support/clients/lossy-client.ts';
import { freePorts } from '../../support/ports.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-once-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

const unknownOutcome = { name: RpcError.name, status: Status.UNAVAILABLE, sent: true };

test.for(['h2', 'grpc-js'])('every kind of write survives a lost response and a crash (%s)', async (transport) => {
  const audit = join(temporaryDirectory(), 'audit.log');
  const cluster = await KvdCluster.start(1, [`--rpc-transport=${transport}`, `--audit-log-path=${audit}`]);
  onTestFinished(() => cluster.close());
  const member = cluster.members[0]!;
  const { client, loseNext } = lossyClient(cluster.endpoints, transport === 'h2' ? undefined : grpcTransport());
  const call = { timeoutMs: 60_000 };

  loseNext();
  expect((await client.kv.put('k', 'first', {}, call)).header.revision).toBe(2);
  loseNext();
  const { id } = await client.lease.grant(600, {}, call);
  loseNext(async () => {
    await member.kill('SIGKILL');
    member.start();
  });
  const { header, responses } = await client.kv.txn({ success: [op.get('k'), op.put('k', 'second')] }, call);
  expect([header.revision, String(responses[0]?.responseRange?.kvs[0]?.value)]).toEqual([3, 'first']);
  expect((await client.lease.list()).leases).toEqual([{ id }]);
  loseNext();
  expect(await client.kv.delete('k', {}, call)).toMatchObject({ deleted: 1, header: { revision: 4 } });
  loseNext();
  await client.lease.revoke(id, call);
  await expect.poll(() => readFileSync(audit, 'utf8'), { timeout: 30_000 }).toContain('"LeaseRevoke"');
});

test('a retry gets its result from a full store, and a new write gets noSpace', async () => {
  const tuning = { quotaBackendBytes: 300_000, autoCompaction: false } as const;
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const db = await open({ inMemory: true, tuning, logger, listenClientUrls: ['http://127.0.0.1:0'] });
  onTestFinished(() => db.close());
  const { client, loseNext } = lossyClient([`127.0.0.1:${db.clientPorts[0]}`]);
  const large = 'x'.repeat(200_000);
  loseNext();
  expect((await client.kv.put('a', large)).header.revision).toBe(2);
  loseNext();
  await expect(client.kv.put('b', large)).rejects.toMatchObject({ code: 'noSpace' });
  expect((await db.kv.get('b')).header.revision).toBe(2);
});

test('a cluster that is restored between two attempts reports an unknown outcome', async () => {
  const directory = temporaryDirectory();
  const [backup, restored] = [join(directory, 'backup.db'), join(directory, 'restored')];
  const endpoint = `127.0.0.1:${(await freePorts(1))[0]}`;
  const listenClientUrls = [`http://${endpoint}`];
  let db = await open({ dataDir: join(directory, 'first'), listenClientUrls });
  onTestFinished(() => db.close());
  const { client, loseNext } = lossyClient([endpoint]);
  loseNext(async () => {
    for (const args of [['save'], ['restore', '--data-dir', restored]]) {
      expect(await runKvctlHere({ args: ['snapshot', ...args, backup] }, endpoint)).toMatchObject({ code: 0 });
    }
    await db.close();
    db = await open({ dataDir: restored, listenClientUrls });
  });
  await expect(client.kv.put('k', 'v', {}, { timeoutMs: 60_000 })).rejects.toMatchObject(unknownOutcome);
  expect((await db.kv.get('k')).kvs[0]?.version).toBe(1);

  // The restored cluster still has the feature, under new sessions.
  loseNext();
  await client.kv.put('k', 'v');
  expect((await db.kv.get('k')).kvs[0]?.version).toBe(2);
});

test('with exactlyOnce: false, a lost response is an unknown outcome', async () => {
  const db = await open({ inMemory: true, exactlyOnce: false, listenClientUrls: ['http://127.0.0.1:0'] });
  onTestFinished(() => db.close());
  const { client, loseNext } = lossyClient([`127.0.0.1:${db.clientPorts[0]}`]);
  loseNext();
  await expect(client.kv.put('k', 'v')).rejects.toMatchObject(unknownOutcome);
  expect((await db.kv.get('k')).kvs[0]?.version).toBe(1);
});

test('sessions do not change the hash of the store', async () => {
  const db = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
  onTestFinished(() => db.close());
  const hashAfterSession = async (): Promise<number> => {
    await using client = new Client({ endpoints: [`127.0.0.1:${db.clientPorts[0]}`] });
    await client.kv.delete('missing');
    return (await db.rpc.maintenance.hash({})).hash;
  };
  await expect.poll(async () => (await db.maintenance.status()).storageVersion).not.toBe('');
  expect(await hashAfterSession()).toBe(await hashAfterSession());
});
