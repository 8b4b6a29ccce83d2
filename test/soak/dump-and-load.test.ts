/** Copies 1,000,000 keys between two members with `kvctl dump` and `kvctl load`, in bounded memory. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { scaled } from '@quorate/base/testing';
import { Client, op } from 'quorate/client';
import { expect, onTestFinished, test } from 'vitest';
import { calm, KvdCluster, kvctlProgram } from '../support/servers/kvd-process.ts';

const keyCount = scaled(1_000_000);
const keysPerTxn = 100;
const leaseCount = 100;
const residentMbMax = 300;
/** Makes kvctl print its peak resident memory and its CPU time when it exits. */
const usageHook = `data:text/javascript,process.on('exit', () => console.error(JSON.stringify(process.resourceUsage())))`;

async function startMember(): Promise<{ endpoint: string; client: Client }> {
  const cluster = await KvdCluster.start(1, calm);
  const client = new Client({ endpoints: cluster.endpoints, timeoutMs: 120_000 });
  onTestFinished(async () => {
    client.close();
    await cluster.close();
  });
  return { endpoint: cluster.endpoints[0]!, client };
}

/** Writes binary keys. Half of the values are binary, and the rest are JSON and text. 1% have a TTL. */
async function fill(client: Client): Promise<void> {
  const leases = await Promise.all(Array.from({ length: leaseCount }, () => client.lease.grant(86_400, {}, {})));
  const put = (i: number) => {
    const noise = createHash('sha512').update(String(i)).digest();
    const key = Buffer.concat([Buffer.from('k/\xff____', 'latin1'), noise.subarray(0, 8)]);
    key.writeUInt32BE(i, 3);
    const value = [noise, JSON.stringify({ id: i, name: `é${i}` }), noise.subarray(i % 64), `text\n${i}`][i % 4]!;
    return op.put(key, value, { lease: i % 101 === 0 ? leases[i % leaseCount]!.id : 0n });
  };
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < keyCount) {
      await client.kv.txn({
        success: Array.from({ length: Math.min(keysPerTxn, keyCount - next) }, () => put(next++)),
      });
    }
  };
  await Promise.all(Array.from({ length: 8 }, write));
}

/** Hashes the keys, the values, and which keys share a lease. */
async function contentOf(client: Client): Promise<{ count: number; hash: string }> {
  const hash = createHash('sha256');
  const groups = new Map([[0n, 0]]);
  let count = 0;
  for await (const { kvs } of client.kv.getStream('k/', { prefix: true })) {
    for (const { key, value, lease } of kvs) {
      if (!groups.has(lease)) groups.set(lease, groups.size);
      hash
        .update(`${key.length} ${value.length} ${groups.get(lease)} `)
        .update(key)
        .update(value);
      count++;
    }
  }
  return { count, hash: hash.digest('hex') };
}

async function kvctl(args: readonly string[], stdout: number | 'ignore'): Promise<void> {
  const startMs = performance.now();
  const child = spawn(process.execPath, ['--import', usageHook, kvctlProgram, ...args], {
    stdio: ['ignore', stdout, 'pipe'],
  });
  let stderr = '';
  child.stderr!.on('data', (chunk: Buffer) => {
    stderr += String(chunk);
  });
  const [code] = await once(child, 'close');
  expect(code, stderr).toBe(0);
  const { maxRSS, userCPUTime, systemCPUTime }: NodeJS.ResourceUsage = JSON.parse(stderr);
  const [seconds, cpuSeconds] = [(performance.now() - startMs) / 1e3, (userCPUTime + systemCPUTime) / 1e6];
  const residentMb = Math.round((maxRSS * 1024) / 1e6);
  console.log(`${args[0]}: ${seconds.toFixed(1)} s, ${cpuSeconds.toFixed(1)} s of CPU time, ${residentMb} MB resident`);
  expect(residentMb).toBeLessThan(residentMbMax);
}

test('dump and load reproduce binary keys and values', { timeout: 1_800_000 }, async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvctl-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [source, destination] = [await startMember(), await startMember()];
  await fill(source.client);

  const file = join(directory, 'dump.jsonl');
  const output = openSync(file, 'w');
  await kvctl(['dump', 'k/', '--endpoints', source.endpoint], output).finally(() => closeSync(output));
  console.log(`${keyCount} keys, ${Math.round(statSync(file).size / 1e6)} MB`);
  await kvctl(['load', file, '--endpoints', destination.endpoint], 'ignore');

  const [expected, actual] = await Promise.all([contentOf(source.client), contentOf(destination.client)]);
  expect(actual).toEqual({ count: keyCount, hash: expected.hash });
});
