/**
 * Measures put latency while other clients hold 200 snapshot streams open without reading them and
 * request 50 concurrent hashes of the store. The member is limited to 512 file descriptors.
 *
 *   npm run bench -- greedy-clients [--backups 200] [--hashes 50] [--store-mb 100] [--seconds 10]
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Client } from '@quorate/client';
import { programOf } from './servers.ts';

const { values } = parseArgs({
  options: {
    backups: { type: 'string', default: '200' },
    hashes: { type: 'string', default: '50' },
    'store-mb': { type: 'string', default: '100' },
    seconds: { type: 'string', default: '10' },
  },
});
const port = 26_890;
const endpoint = `127.0.0.1:${port}`;
const directory = mkdtempSync(join(tmpdir(), 'quorate-bench-greedy-'));
const { command, args } = programOf('kvd');
const urls = ['--listen-client-urls', `http://${endpoint}`, '--advertise-client-urls', `http://${endpoint}`];
const peer = `http://127.0.0.1:${port + 1}`;
const peers = ['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer, '--initial-cluster', `m=${peer}`];
const flags = ['--name', 'm', '--data-dir', join(directory, 'm'), '--log-level', 'error', ...urls, ...peers];
const limited = ['-c', 'ulimit -n 512 && exec "$@"', '-', command, ...args, ...flags];
const member = spawn('bash', limited, { stdio: ['ignore', 'inherit', 'inherit'] });

/** Sends sequential puts for `ms` and returns their sorted latencies in milliseconds. */
async function putFor(client: Client, ms: number): Promise<number[]> {
  const tookMs: number[] = [];
  for (const endMs = performance.now() + ms; performance.now() < endMs; ) {
    const startMs = performance.now();
    await client.kv.put('tick', String(startMs), {}, { timeoutMs: 10_000 });
    tookMs.push(performance.now() - startMs);
  }
  return tookMs.sort((a, b) => a - b);
}

/**
 * Opens a snapshot stream and stops reading after one message. Returns "open" or the error text.
 */
async function openBackup(): Promise<string> {
  const client = new Client({ endpoints: [endpoint] });
  try {
    await client.maintenance.snapshot().next();
    return 'open';
  } catch (error) {
    client.close();
    return (error as Error).message;
  }
}

function count(outcomes: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const outcome of outcomes) counts[outcome] = (counts[outcome] ?? 0) + 1;
  return counts;
}

try {
  const client = new Client({ endpoints: [endpoint] });
  while (
    !(await fetch(`http://${endpoint}/health`).then(
      ({ ok }) => ok,
      () => false,
    ))
  ) {
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  const value = 'v'.repeat(50_000);
  for (let i = 0; i < Number(values['store-mb']) * 20; i += 20) {
    await Promise.all(Array.from({ length: 20 }, (_, j) => client.kv.put(`store/${i + j}`, value)));
  }
  const alone = await putFor(client, 3_000);
  const backups = Array.from({ length: Number(values.backups) }, openBackup);
  const hashes = Array.from({ length: Number(values.hashes) }, () =>
    client.maintenance.hashKv(endpoint, 0, { timeoutMs: 60_000 }).then(
      () => 'answered',
      (error: Error) => error.message,
    ),
  );
  const beside = await putFor(client, Number(values.seconds) * 1_000);
  const figures = (tookMs: readonly number[]) => ({
    puts: tookMs.length,
    p99Ms: Math.round(tookMs[Math.floor(tookMs.length * 0.99)]!),
    maxMs: Math.round(tookMs.at(-1)!),
  });
  const outcomes = { backups: count(await Promise.all(backups)), hashes: count(await Promise.all(hashes)) };
  process.stdout.write(`${JSON.stringify({ alone: figures(alone), beside: figures(beside), ...outcomes })}\n`);
} finally {
  member.kill('SIGKILL');
  await once(member, 'exit');
  rmSync(directory, { recursive: true, force: true });
}
process.exit(0);
