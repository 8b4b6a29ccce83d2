/**
 * Members in other processes read their own stores while the keys are overwritten, compacted and defragmented,
 * and while a snapshot replaces a store. `QUORATE_SCALE` multiplies the rounds.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { silentLogger } from '@quorate/base';
import { scaled } from '@quorate/base/testing';
import { Client, type OpenOptions, op, open } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';

/** The values range from a few bytes to several pages of the store. */
const keys = [...'abcdefgh'];
const served = 'quorate_local_store_reads_total{result="served"}';
const installed = 'etcd_network_snapshot_receive_success';

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'local-store-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

function startReader(options: OpenOptions, port: number) {
  const config = JSON.stringify({ keys, options: { ...options, listenClientUrls: [`http://127.0.0.1:${port}`] } });
  const script = join(root, 'test/support/embedded/consistent-reader.mjs');
  const child = spawn(process.execPath, [script, config], { stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const client = new Client({ endpoints: [`127.0.0.1:${port}`] });
  onTestFinished(async () => {
    client.close();
    child.kill('SIGKILL');
    await closed;
  });
  /** Resolves when the reader has checked a round of reads that began after it learned of `generation`. */
  const check = async (generation: number): Promise<void> => {
    child.stdin.write(`${generation}\n`);
    expect((await lines.next()).value).toBe(String(generation));
  };
  const metric = async (series: string): Promise<number> => {
    const page = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    const samples = page.split('\n').filter((line) => line.startsWith(series));
    return samples.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
  };
  return { child, client, check, metric, started: lines.next() };
}

async function write({ kv }: Pick<Client, 'kv'>, generation: number): Promise<number> {
  const jsonOf = (key: string, i: number) =>
    JSON.stringify({ key, generation, padding: `${generation}é`.repeat(i ** 4) });
  const success = keys.map((key, i) => op.put(`data/${key}`, jsonOf(key, i)));
  return (await kv.txn({ success }, { retry: 'always' })).header.revision;
}

/** Overwrites, compacts and defragments, and returns the last generation. */
async function churn(reader: ReturnType<typeof startReader>, db: Pick<Client, 'kv'>, last: number): Promise<number> {
  for (let generation = last + 1; generation <= last + 15; generation++) {
    const revision = await write(db, generation);
    await reader.check(generation);
    if (generation % 5 === 0) await db.kv.compact(revision, { physical: true });
  }
  await reader.client.maintenance.defragment();
  return last + 15;
}

test('no read of a standalone member is stale or torn', async () => {
  const [port] = await freePorts(1);
  const reader = startReader({ dataDir: newDirectory() }, port!);
  await reader.started;
  let generation = 0;
  for (let round = 0; round < scaled(4); round++) generation = await churn(reader, reader.client, generation);
  await write(reader.client, ++generation);
  await reader.check(generation);
  expect(await reader.metric(served)).toBeGreaterThan(generation);
});

test('no read of a follower is stale or torn, even when it resumes behind a snapshot', async () => {
  const [port, ...peerPorts] = await freePorts(4);
  const directory = newDirectory();
  const members = Object.fromEntries(peerPorts.map((peerPort, i) => [`m${i}`, `http://127.0.0.1:${peerPort}`]));
  const tuning = { snapshotCount: 5, snapshotCatchUpEntries: 1, keptLogBytes: 0 };
  const optionsOf = (name: string) => ({
    name,
    dataDir: join(directory, name),
    cluster: { members },
    localReads: true,
    tuning,
  });
  const voters = await Promise.all(['m0', 'm1'].map((name) => open({ ...optionsOf(name), logger: silentLogger })));
  onTestFinished(async () => void (await Promise.all(voters.map((voter) => voter.close()))));
  const db = voters[0]!;
  const reader = startReader(optionsOf('m2'), port!);
  await reader.started;
  let generation = 0;
  for (let round = 0; round < scaled(1); round++) {
    generation = await churn(reader, db, generation);
    const installedBefore = await reader.metric(installed);
    // A short pause leaves the missed entries in the leader's log or in the socket.
    for (let writeCount = 100; (await reader.metric(installed)) === installedBefore; writeCount *= 2) {
      expect(writeCount).toBeLessThan(2_000);
      reader.child.kill('SIGSTOP');
      for (let i = 0; i < writeCount; i++) await write(db, ++generation);
      const checked = reader.check(generation);
      reader.child.kill('SIGCONT');
      await checked;
    }
  }
  const servedBefore = await reader.metric(served);
  // A member that has stalled gets no read lease for a while.
  await expect.poll(() => reader.metric(served), { timeout: 60_000 }).toBeGreaterThan(servedBefore);
  await churn(reader, db, generation);
});
