/** The load `rebuild`: the startup of kvd without a saved index. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { count, megabytes, seconds } from '../common/format.ts';
import { memoryOf } from '../common/processes.ts';
import { markdownTable, median } from '../common/report.ts';
import { root } from '../common/results.ts';
import { Member } from '../servers/member.ts';
import type { Startup, StartupReport, StartupSettings } from './startup.ts';
import { writeRows } from './write-rows.ts';

interface RebuildSettings extends StartupSettings {
  readonly keyCounts: readonly number[];
  readonly valueBytes: number;
}

interface StartupRow extends Startup {
  readonly checkout: string;
  readonly keys: number;
}

export async function measureRebuild(settings: RebuildSettings): Promise<StartupReport> {
  const rows: StartupRow[] = [];
  for (const keys of settings.keyCounts) rows.push(...(await measure(keys, settings)));
  const table = markdownTable(
    ['build', 'keys', 'startup', 'CPU time', 'peak RSS (MB)'],
    rows.map(({ checkout, keys, wallMs, cpuMs, peakBytes }) => [
      checkout === root ? 'this checkout' : 'baseline',
      count(keys),
      seconds(wallMs),
      seconds(cpuMs),
      megabytes(peakBytes),
    ]),
  );
  return { rows, table };
}

async function measure(keys: number, settings: RebuildSettings): Promise<StartupRow[]> {
  const { checkouts, roundCount, valueBytes } = settings;
  const directory = join(settings.directory, 'member');
  const { dataDir } = memberOf(root, directory);
  rmSync(directory, { recursive: true, force: true });
  try {
    // Creates the data directory.
    await startAndKill(memberOf(checkouts[0]!, directory));
    await writeRows(dataDir, { keys, valueBytes });
    const startups = checkouts.map((): Startup[] => []);
    for (let round = 0; round < roundCount; round++) {
      for (const [i, checkout] of checkouts.entries())
        startups[i]!.push(await startAndKill(memberOf(checkout, directory)));
    }
    return checkouts.map((checkout, i) => {
      const of = (field: keyof Startup): number => median(startups[i]!.map((startup) => startup[field]));
      return { checkout, keys, wallMs: of('wallMs'), cpuMs: of('cpuMs'), peakBytes: of('peakBytes') };
    });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function memberOf(checkout: string, directory: string): Member {
  const program = join(checkout, 'packages', 'kvd', 'bin', 'kvd.js');
  return new Member({ kind: 'kvd', directory, port: 25_896, program });
}

async function startAndKill(member: Member): Promise<Startup> {
  rmSync(join(member.dataDir, 'db.index'), { force: true });
  try {
    const wallMs = await member.start();
    return { wallMs, cpuMs: member.usage().cpuSeconds * 1_000, peakBytes: memoryOf(member.pid).peak };
  } finally {
    await member.kill();
  }
}
