/** Times a fixed amount of CPU and disk work, to show how fast the host is at the moment. */
import { spawnSync } from 'node:child_process';
import { closeSync, fdatasyncSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { median } from '../common/report.ts';

/** Both durations are medians, so that a few slow samples do not count as a slow host. */
export interface Probe {
  /** Time to serialize and parse a fixed amount of JSON. */
  readonly cpuMs: number;
  /** Time to overwrite and sync one block of a file. */
  readonly syncMs: number;
}

const rounds = 11;
const syncsPerRound = 20;
/** A sample spans several time slices of the scheduler, so it includes waits for a CPU. */
const copiesPerRound = 40;
const records = Array.from({ length: 1_000 }, (_, id) => ({ id, key: `key/${id}`, value: 'v'.repeat(256) }));
const block = Buffer.alloc(4_096, 'v');

/** Probes the disk that holds the benchmarks' data. It blocks for about half a second. */
export function probeHost(): Probe {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-bench-probe-'));
  const file = openSync(join(directory, 'probe'), 'w');
  try {
    writeSync(file, block, 0, block.length, 0);
    // Otherwise, writeback of the last benchmark's data would look like a slow disk.
    spawnSync('sync', ['--file-system', directory]);
    const [cpuMs, syncMs]: [number[], number[]] = [[], []];
    for (let round = 0; round < rounds; round++) {
      cpuMs.push(durationMsOf(copyRecords));
      for (let i = 0; i < syncsPerRound; i++) syncMs.push(durationMsOf(() => syncBlock(file)));
    }
    return { cpuMs: median(cpuMs), syncMs: median(syncMs) };
  } finally {
    closeSync(file);
    rmSync(directory, { recursive: true, force: true });
  }
}

function durationMsOf(work: () => void): number {
  const startedMs = performance.now();
  work();
  return performance.now() - startedMs;
}

/** This work runs in V8's native code, so its speed does not depend on the JIT compiler. */
function copyRecords(): void {
  for (let i = 0; i < copiesPerRound; i++) JSON.parse(JSON.stringify(records));
}

function syncBlock(file: number): void {
  writeSync(file, block, 0, block.length, 0);
  fdatasyncSync(file);
}
