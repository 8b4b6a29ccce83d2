/**
 * Measures fairness on a hot key: three processes, each with an embedded member, call one rate
 * limiter key at a fixed rate. Exits with 1 unless every call completes and the followers' p99 is
 * within 5 times the leader's.
 *
 *   npm run bench -- hot-key [--rate 200] [--seconds 30]
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { RateLimiter } from '@quorate/recipes/rate-limiter';
import { open } from 'quorate';
import { Histogram } from './load/histogram.ts';

interface ReplicaResult {
  readonly role: 'leader' | 'follower';
  readonly completed: number;
  readonly failed: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

const { values } = parseArgs({
  options: {
    rate: { type: 'string', default: '200' },
    seconds: { type: 'string', default: '30' },
    directory: { type: 'string', default: tmpdir() },
    replica: { type: 'string' },
  },
});
const names = ['a', 'b', 'c'];
const members = Object.fromEntries(names.map((name, i) => [name, `http://127.0.0.1:${26_870 + i}`]));
const ratioMax = 5;

async function compare(): Promise<void> {
  const directory = mkdtempSync(join(values.directory, 'quorate-bench-hot-key-'));
  const args = ['--rate', values.rate, '--seconds', values.seconds, '--directory', directory];
  const replicas = names.map((name) => fork(fileURLToPath(import.meta.url), [...args, '--replica', name]));
  const exits = replicas.map((replica) => once(replica, 'exit'));
  const crashed = Promise.race(exits).then(() => Promise.reject(new Error('a replica exited early')));
  const messages = (): Promise<unknown[][]> =>
    Promise.race([Promise.all(replicas.map((replica) => once(replica, 'message'))), crashed]);
  try {
    await messages();
    for (const replica of replicas) replica.send('start');
    report((await messages()).map(([result]) => result as ReplicaResult));
  } finally {
    for (const replica of replicas) replica.kill('SIGKILL');
    await Promise.all(exits);
    rmSync(directory, { recursive: true, force: true });
  }
}

function report(results: readonly ReplicaResult[]): void {
  console.table(results);
  const p99Of = (role: ReplicaResult['role']): number =>
    Math.max(0, ...results.filter((result) => result.role === role).map(({ p99Ms }) => p99Ms));
  const ratio = p99Of('follower') / p99Of('leader');
  console.log(`followers' p99 / leader's p99: ${ratio.toFixed(2)} (goal: at most ${ratioMax})`);
  if (!(ratio <= ratioMax) || results.some(({ failed }) => failed > 0)) process.exitCode = 1;
}

/** Sends calls on schedule, whether or not earlier ones have completed. */
async function runReplica(name: string): Promise<void> {
  process.once('disconnect', () => process.exit(1));
  const db = await open({ name, dataDir: join(values.directory, name), cluster: { members } });
  const limiter = new RateLimiter(db, 'api', { points: 1e9, duration: 60 });
  await limiter.consume(`warm-up/${name}`);
  process.send!('ready');
  await once(process, 'message');
  const latencies = new Histogram();
  const calls: Promise<void>[] = [];
  const startMs = performance.now();
  for (let i = 0; i < Number(values.rate) * Number(values.seconds); i++) {
    const dueMs = startMs + (i * 1_000) / Number(values.rate);
    if (dueMs > performance.now()) await sleep(dueMs - performance.now());
    const sentMs = Math.min(dueMs, performance.now());
    const record = (): void => latencies.record(performance.now() - sentMs);
    calls.push(limiter.consume('tenant').then(record, (error: unknown) => console.error(String(error))));
  }
  await Promise.all(calls);
  const rounded = (ms: number): number => Number(ms.toFixed(1));
  process.send!({
    role: db.isLeader ? 'leader' : 'follower',
    completed: latencies.count,
    failed: calls.length - latencies.count,
    p50Ms: rounded(latencies.percentileMs(0.5)),
    p99Ms: rounded(latencies.percentileMs(0.99)),
    maxMs: rounded(latencies.maxMs),
  } satisfies ReplicaResult);
}

await (values.replica === undefined ? compare() : runReplica(values.replica));
