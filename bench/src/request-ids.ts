/**
 * Measures what exactly-once writes cost: put throughput with and without request IDs, through
 * quorate/client and on an embedded member. Each cluster has one member, so that replication does
 * not hide the cost. The variants alternate in short rounds; the ratio is the median over the rounds.
 *
 *   npm run bench -- request-ids [--callers 100,1000] [--rounds 10] [--seconds 0.5]
 *     [--subjects client,embedded] [--directory DIR] [--output DIR]
 */
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { parseArgs } from 'node:util';
import { Client } from '@quorate/client';
import { open } from 'quorate';
import { markdownTable, median } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { startServer } from './servers.ts';

const { values } = parseArgs({
  options: {
    subjects: { type: 'string', default: 'client,embedded' },
    callers: { type: 'string', default: '100,1000' },
    rounds: { type: 'string', default: '10' },
    seconds: { type: 'string', default: '0.5' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-request-ids') },
    output: { type: 'string', default: resultsDirectory },
  },
});

interface Store {
  put(key: string): Promise<unknown>;
  close(): Promise<void>;
}

const keys = Array.from({ length: 10_000 }, (_, i) => String(i).padStart(8, '0'));
const value = Buffer.alloc(256, 'v');
const warmUpMs = 1_500;

async function start(subject: string, exactlyOnce: boolean): Promise<Store> {
  const directory = join(values.directory, `${subject}-${exactlyOnce}`);
  const port = exactlyOnce ? 24_910 : 24_920;
  if (subject === 'client') {
    const flags = [`--exactly-once=${exactlyOnce ? 'on' : 'off'}`];
    const server = await startServer('kvd', 1, directory, port, { flags });
    const client = new Client({ endpoints: server.endpoints });
    const close = async (): Promise<void> => {
      client.close();
      await server.stop();
    };
    return { put: (key) => client.kv.put(key, value), close };
  }
  if (subject !== 'embedded') throw new Error(`unknown subject ${subject}; use client or embedded`);
  rmSync(directory, { recursive: true, force: true });
  // A member without `cluster` uses no request IDs in its own process.
  const cluster = { members: { default: `http://127.0.0.1:${port}` } };
  const db = await open({ dataDir: directory, cluster, exactlyOnce });
  const close = async (): Promise<void> => {
    await db.close();
    rmSync(directory, { recursive: true });
  };
  return { put: (key) => db.kv.put(key, value), close };
}

async function putsPerSecond(store: Store, callers: number, durationMs: number): Promise<number> {
  const startedMs = performance.now();
  let count = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() - startedMs < durationMs) await store.put(keys[count++ % keys.length]!);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return (1_000 * count) / (performance.now() - startedMs);
}

async function compare(stores: readonly Store[], callers: number) {
  const rounds: number[][] = [];
  for (let round = 0; round < Number(values.rounds); round++) {
    const rates = [0, 0];
    for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
      rates[at] = await putsPerSecond(stores[at]!, callers, 1_000 * Number(values.seconds));
    }
    rounds.push(rates);
  }
  return {
    withoutIds: median(rounds.map((rates) => rates[0]!)),
    withIds: median(rounds.map((rates) => rates[1]!)),
    ratio: median(rounds.map((rates) => rates[1]! / rates[0]!)),
  };
}

const rows = [];
for (const subject of values.subjects.split(',')) {
  const stores: Store[] = [];
  try {
    for (const exactlyOnce of [false, true]) stores.push(await start(subject, exactlyOnce));
    for (const store of stores) await putsPerSecond(store, 100, warmUpMs);
    for (const callers of values.callers.split(',').map(Number)) {
      rows.push({ subject, callers, ...(await compare(stores, callers)) });
    }
  } finally {
    for (const store of stores) await store.close();
  }
}
const table = markdownTable(
  ['subject', 'callers', 'puts/s without IDs', 'puts/s with IDs', 'ratio'],
  rows.map(({ subject, callers, withoutIds, withIds, ratio }) => [
    subject,
    ...[callers, withoutIds, withIds].map((count) => Math.round(count).toLocaleString('en-US')),
    ratio.toFixed(2),
  ]),
);
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { requestIds: rows })}\n`);
