/**
 * Measures one automatic defragmentation on one member: its duration, the peak memory, and the latency
 * of fixed-rate puts before and during it. The store has 1,100-byte values, a third of which were deleted.
 *
 *   npm run bench -- auto-defrag [--quota-mib 2048] [--per-second 500] [--directory DIR] [--output DIR]
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { memoryOf } from '../common/processes.ts';
import { markdownTable } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { fill, keyOf } from '../generator/fill.ts';
import type { PacedReport } from '../generator/paced.ts';
import { PacedPuts } from '../generator/paced-puts.ts';
import { withCluster } from '../servers/cluster.ts';
import type { Member } from '../servers/member.ts';

interface Phase extends PacedReport {
  /** Peaks, in bytes. */
  readonly anonymous: number;
  readonly resident: number;
}

const { values } = parseArgs({
  options: {
    'quota-mib': { type: 'string', default: '2048' },
    'per-second': { type: 'string', default: '500' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-auto-defrag') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const mebibyte = 1024 ** 2;
const quotaBytes = Number(values['quota-mib']) * mebibyte;
if (!(quotaBytes >= 128 * mebibyte)) throw new Error('--quota-mib must be at least 128');
const rows = { valueBytes: 1_100, putsPerTxn: 50, callers: 40 };
/** Three rows fill a page. */
const quotaRows = (3 * quotaBytes) / 4096;
const baselineMs = 10_000;
const inUse = 'etcd_mvcc_db_total_size_in_use_in_bytes';

const flags = ['--auto-defrag', 'on', '--quota-backend-bytes', String(quotaBytes)];
const options = { kind: 'kvd', directory: values.directory, port: 25_914, flags } as const;
await withCluster(options, async ({ members }) => {
  const member = members[0]!;
  const keys = await fragment(member);
  const puts = new PacedPuts(member.endpoint, Number(values['per-second']));
  try {
    await sleep(3_000);
    const untilMs = performance.now() + baselineMs;
    const before = await measure(member, puts, async () => performance.now() < untilMs);
    await trigger(member, keys);
    const bytesBefore = await metric(member, inUse);
    const during = await measure(member, puts, () => isDefragmenting(member));
    if ((await metric(member, 'quorate_auto_defrag_total')) !== 1) throw new Error('expected one completed run');
    const seconds = await metric(member, 'etcd_disk_backend_defrag_duration_seconds_sum');
    const bytesAfter = await metric(member, inUse);
    const head = ['', 'put p99 (ms)', 'put max (ms)', 'failed puts', 'peak anonymous (MiB)', 'peak RSS (MiB)'];
    const table = markdownTable(head, [cells('before', before), cells('during', during)]);
    const path = writeResults(values.output, { quotaBytes, seconds, bytesBefore, bytesAfter, before, during });
    const summary = `reduced ${mib(bytesBefore)} MiB in use to ${mib(bytesAfter)} MiB in ${seconds.toFixed(1)} s`;
    process.stdout.write(`${summary}\n\n${table}\n\nwritten to ${path}\n`);
  } finally {
    await puts.end();
  }
});

/** Leaves a fragmented store just below the size at which a run starts. Returns the number of keys written. */
async function fragment(member: Member): Promise<number> {
  const keys = Math.round(0.65 * quotaRows);
  await fill({ endpoint: member.endpoint, from: 0, to: keys, ...rows });
  // Adjacent keys are scattered over the file.
  const [key, range_end] = [0, Math.round(keys / 3)].map((number) => keyOf(number).toString('base64'));
  const { header } = await post(member, 'kv/deleterange', { key, range_end });
  await post(member, 'kv/compaction', { revision: header.revision });
  while (!((await metric(member, 'etcd_debugging_mvcc_db_compaction_last')) > 0)) await sleep(200);
  return keys;
}

/** Adds keys in small steps until a run starts. A put fails at the quota if none does. */
async function trigger(member: Member, firstKey: number): Promise<void> {
  const step = Math.round(0.003 * quotaRows);
  for (let from = firstKey; !(await isDefragmenting(member)); from += step) {
    await fill({ endpoint: member.endpoint, from, to: from + step, ...rows });
    await sleep(200);
  }
}

async function measure(member: Member, puts: PacedPuts, continues: () => Promise<boolean>): Promise<Phase> {
  let [anonymous, resident] = [0, 0];
  puts.send('count');
  do {
    const memory = memoryOf(member.pid);
    anonymous = Math.max(anonymous, memory.anonymous);
    resident = Math.max(resident, memory.resident);
    await sleep(250);
  } while (await continues());
  puts.send('pass');
  // Waits for the puts that are still in flight.
  await sleep(1_000);
  return { ...(await puts.report()), anonymous, resident };
}

async function isDefragmenting(member: Member): Promise<boolean> {
  return (await metric(member, 'etcd_disk_defrag_inflight')) > 0;
}

async function metric(member: Member, name: string): Promise<number> {
  return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(await member.metrics())?.[1]);
}

async function post(member: Member, path: string, body: object): Promise<{ header: { revision: string } }> {
  const response = await fetch(`http://${member.endpoint}/v3/${path}`, { method: 'POST', body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${path} failed: ${await response.text()}`);
  return (await response.json()) as { header: { revision: string } };
}

function cells(name: string, { p99Ms, maxMs, failures, anonymous, resident }: Phase): string[] {
  return [name, p99Ms.toFixed(1), maxMs.toFixed(0), String(failures), mib(anonymous), mib(resident)];
}

function mib(bytes: number): string {
  return (bytes / mebibyte).toFixed(0);
}
