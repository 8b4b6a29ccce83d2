/**
 * Measures one member with a million keys: memory use after loading and after a restart, disk
 * space, and startup time after a clean shutdown and after SIGKILL.
 *
 *   npm run bench -- memory [--keys 1000000] [--value-bytes 256] [--starts 3] [--only kvd] [--directory DIR]
 */
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { fill } from './filling.ts';
import { median } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { type Kind, programOf } from './servers.ts';
import { serversToCompare } from './side-by-side.ts';
import { type Disk, type Memory, SingleMember } from './single-member.ts';

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '1000000' },
    'value-bytes': { type: 'string', default: '256' },
    starts: { type: 'string', default: '3' },
    only: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-memory') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const keyCount = Number(values.keys);
const valueBytes = Number(values['value-bytes']);
const startCount = Number(values.starts);

/**
 * Time to wait before sampling memory, because a process keeps releasing it after a burst of work.
 */
const settleMs = 5_000;
const port = 25_890;

interface Start {
  readonly healthyMs: number;
  readonly cpuSeconds: number;
  readonly memory: Memory;
}

interface Findings {
  readonly fillSeconds: number;
  readonly fillCpuMicrosPerPut: number;
  readonly afterFill: Memory;
  readonly disk: Disk;
  readonly cleanStarts: Start[];
  readonly killedStarts: Start[];
}

const settle = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, settleMs));

async function measure(kind: Kind): Promise<Findings> {
  const directory = join(values.directory, kind);
  rmSync(directory, { recursive: true, force: true });
  const member = new SingleMember({ kind, directory, port });
  try {
    await member.start();
    const beganMs = performance.now();
    await fill({ endpoint: member.endpoint, from: 0, to: keyCount, valueBytes });
    const fillSeconds = (performance.now() - beganMs) / 1000;
    await settle();
    const afterFill = member.memory();
    const disk = member.disk();
    const fillCpuMicrosPerPut = (member.cpuSeconds() * 1e6) / keyCount;
    const cleanStarts: Start[] = [];
    const killedStarts: Start[] = [];
    for (let i = 0; i < startCount; i++) {
      killedStarts.push(await restart(member, 'SIGKILL'));
      cleanStarts.push(await restart(member, 'SIGTERM'));
    }
    return { fillSeconds, fillCpuMicrosPerPut, afterFill, disk, cleanStarts, killedStarts };
  } finally {
    await member.end('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  }
}

async function restart(member: SingleMember, signal: 'SIGTERM' | 'SIGKILL'): Promise<Start> {
  await member.end(signal);
  const healthyMs = await member.start();
  const cpuSeconds = member.cpuSeconds();
  await settle();
  return { healthyMs, cpuSeconds, memory: member.memory() };
}

const medianOf = (starts: readonly Start[], read: (start: Start) => number): number => median(starts.map(read));
const megabytes = (bytes: number): string => `${Math.round(bytes / 1e6)} MB`;
const seconds = (value: number): string => `${value.toFixed(2)} s`;

/** Rows of the output table: a title, a function that reads the value, and a formatter. */
const figures: readonly (readonly [string, (found: Findings) => number, (value: number) => string])[] = [
  ['RSS after loading', (found) => found.afterFill.resident, megabytes],
  ['– anonymous', (found) => found.afterFill.anonymous, megabytes],
  ['RSS after a restart', (found) => medianOf(found.cleanStarts, (start) => start.memory.resident), megabytes],
  ['– anonymous', (found) => medianOf(found.cleanStarts, (start) => start.memory.anonymous), megabytes],
  ['– peak', (found) => medianOf(found.cleanStarts, (start) => start.memory.peak), megabytes],
  ['store on disk', (found) => found.disk.storeBytes, megabytes],
  ['store, log and snapshots on disk', (found) => found.disk.totalBytes, megabytes],
  [
    'startup after a clean shutdown',
    (found) => medianOf(found.cleanStarts, (start) => start.healthyMs / 1000),
    seconds,
  ],
  ['– CPU', (found) => medianOf(found.cleanStarts, (start) => start.cpuSeconds), seconds],
  ['startup after SIGKILL', (found) => medianOf(found.killedStarts, (start) => start.healthyMs / 1000), seconds],
  ['– CPU', (found) => medianOf(found.killedStarts, (start) => start.cpuSeconds), seconds],
  ['CPU per put while loading', (found) => found.fillCpuMicrosPerPut, (value) => `${value.toFixed(1)} µs`],
];

const found: Partial<Record<Kind, Findings>> = {};
const versions: Partial<Record<Kind, string>> = {};
for (const kind of serversToCompare(values.only)) {
  versions[kind] = programOf(kind).version;
  process.stderr.write(`${kind}\n`);
  found[kind] = await measure(kind);
}
const { etcd, kvd } = found;
const lines = figures.map(([name, read, write]) => {
  const cell = (findings: Findings | undefined): string => (findings === undefined ? '–' : write(read(findings)));
  const ratio = etcd === undefined || kvd === undefined ? '–' : `${(read(kvd) / read(etcd)).toFixed(2)}×`;
  return `| ${name} | ${cell(etcd)} | ${cell(kvd)} | ${ratio} |`;
});
process.stdout.write(`| ${keyCount} keys | etcd | kvd | ratio |\n| --- | --- | --- | --- |\n${lines.join('\n')}\n`);
const rows = Object.entries(found).map(([kind, findings]) => ({ kind, ...findings }));
const file = writeResults(values.output, { versions, keyCount, valueBytes, rows });
process.stdout.write(`\nwritten to ${file}\n`);
