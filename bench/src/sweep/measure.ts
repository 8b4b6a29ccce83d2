/** Runs the rows of one suite on all of its sides, in alternating turns. */
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { root } from '../common/results.ts';
import type { Job } from './plan.ts';
import type { Rounds, SweepRow } from './report.ts';
import { Side } from './side.ts';
import type { Turn } from './side-process.ts';
import { peerSetups, portsPerSide, type Setup } from './suite.ts';

export interface Settings {
  /** Another built checkout. */
  readonly baseline: string | undefined;
  readonly valueBytes: number;
  readonly roundCount: number;
  readonly turnMs: number;
  readonly warmUpMs: number;
  readonly directory: string;
}

const firstPort = 28_500;

/** Starts new processes, and yields each row as soon as it is measured. */
export async function* measure(job: Job, settings: Settings): AsyncGenerator<SweepRow> {
  const directory = mkdtempSync(join(settings.directory, 'quorate-bench-sweep-'));
  const started = startSides(job, settings, directory);
  const deleteFiles = (): void => rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  // A suspended process cannot notice that its parent has exited.
  const onExit = (): void => {
    for (const side of started) void side.kill();
    deleteFiles();
  };
  process.once('exit', onExit);
  try {
    const areOpen = await Promise.all(started.map((side) => side.open()));
    // The stores finish writing what they have loaded.
    await sleep(4 * settings.warmUpMs);
    for (const side of started) side.suspend();
    const sides = started.filter((_, i) => areOpen[i]);
    for (const name of job.rowNames) {
      const rounds = await measureRow(name, sides, settings);
      yield { suite: job.suite.name, name, keyCount: job.keyCount, peer: job.suite.peer, ...rounds };
    }
  } finally {
    await Promise.all(started.map((side) => side.close()));
    process.off('exit', onExit);
    deleteFiles();
  }
}

function startSides({ suite, setups, keyCount }: Job, { baseline, valueBytes }: Settings, directory: string): Side[] {
  const sides: Side[] = [];
  const start = (setup: Setup, checkout: string, isBaseline: boolean): void => {
    const own = { directory: join(directory, String(sides.length)), port: firstPort + portsPerSide * sides.length };
    sides.push(new Side({ suite: suite.name, setup, checkout, keyCount, valueBytes, ...own }, isBaseline));
  };
  for (const setup of [suite.peer, ...setups]) {
    start(setup, root, false);
    if (baseline !== undefined && !peerSetups.some((peer) => peer === setup)) start(setup, baseline, true);
  }
  return sides;
}

async function measureRow(name: string, sides: readonly Side[], settings: Settings) {
  const turns = new Map<Side, Turn[]>();
  for (const side of sides) if (await side.warmUp(name, settings.warmUpMs)) turns.set(side, []);
  const order = [...turns];
  for (let round = 0; round < settings.roundCount; round++) {
    for (const [side, own] of order) own.push(await side.runTurn(name, settings.turnMs));
    // Reversing the order keeps it from favoring one side.
    order.reverse();
  }
  const results: Partial<Record<Setup, Rounds>> = {};
  const baseline: Partial<Record<Setup, Rounds>> = {};
  for (const [side, own] of turns) (side.isBaseline ? baseline : results)[side.setup] = summarize(own);
  return { results, baseline };
}

function summarize(turns: readonly Turn[]): Rounds {
  const total = (field: keyof Turn): number => turns.reduce((sum, turn) => sum + turn[field], 0);
  const rounded = (value: number): number => Number(value.toPrecision(6));
  return {
    rates: turns.map(({ calls, elapsedMs }) => rounded((1_000 * calls) / elapsedMs)),
    cpuMicros: rounded(total('cpuMicros') / total('calls')),
  };
}
