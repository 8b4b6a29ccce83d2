/**
 * Opens corrupted copies of a store in child processes. Either all rows must read back intact or
 * the corruption must be detected, with no missing rows, crashes or hangs. Corrupting an open store
 * may crash the process inside LMDB, in which case the next startup must detect it.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../root.ts';

const child = join(root, 'packages/server/dist/testing/store-corruption-child.js');
/** A child that prints nothing for this long is considered hung. */
const silenceMs = 60_000;

/** When a copy is corrupted: before it is opened (`read`) or while it is open (`live`). */
export type CorruptionTime = 'read' | 'live';

/** Number of copies per outcome. See packages/server/src/testing/store-corruption-child.ts. */
export interface CorruptionTotals {
  same: number;
  before: number;
  found: number;
  later: number;
  /** Copies that crashed the process and were detected at the next startup. */
  killed: number;
  /** The seed and a description of each unacceptable outcome. */
  readonly wrong: string[];
}

/** Corrupts one copy of a store for each seed in [from, to), using `lanes` parallel processes. */
export async function openCorrupted(
  time: CorruptionTime,
  { from, to, lanes }: { readonly from: number; readonly to: number; readonly lanes: number },
): Promise<CorruptionTotals> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-store-damage-'));
  const sums: CorruptionTotals = { same: 0, before: 0, found: 0, later: 0, killed: 0, wrong: [] };
  try {
    const built = await run(['build', directory], () => {});
    if (built !== 'ended with 0') throw new Error(`the store could not be built: ${built}`);
    const size = Math.ceil((to - from) / lanes);
    await Promise.all(
      Array.from({ length: lanes }, (_, lane) =>
        new Lane(time, directory, sums).run(from + lane * size, Math.min(to, from + (lane + 1) * size)),
      ),
    );
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
  return sums;
}

class Lane {
  readonly #time: CorruptionTime;
  readonly #directory: string;
  readonly #sums: CorruptionTotals;

  constructor(time: CorruptionTime, directory: string, sums: CorruptionTotals) {
    this.#time = time;
    this.#directory = directory;
    this.#sums = sums;
  }

  /** Runs the seeds in [from, to). If a seed crashes the child, continues with the next seed. */
  async run(from: number, to: number): Promise<void> {
    let next = from;
    while (next < to) {
      let isOver = false;
      const ended = await run([this.#time, this.#directory, String(next), String(to)], (line) => {
        this.#count(line);
        next = Number(line.split(' ')[0]) + 1;
        // The child now exits on its own, and may crash doing so because its mapped memory is
        // corrupt too.
        isOver = this.#time === 'live' && !line.endsWith(' same');
      });
      if (next === to || isOver) continue;
      await this.#died(next, ended);
      next++;
    }
  }

  #count(line: string): void {
    const outcome = line.split(' ')[1];
    const isKnown = outcome === 'same' || outcome === 'before' || outcome === 'found' || outcome === 'later';
    if (isKnown) this.#sums[outcome]++;
    else this.#sums.wrong.push(line);
  }

  /**
   * Records a crash. It is acceptable only for an open store, and if the next startup detects the
   * corruption.
   */
  async #died(seed: number, ended: string): Promise<void> {
    let atStart = '';
    const isSignal = /SIG(ABRT|BUS|SEGV)$/.test(ended);
    if (this.#time === 'live' && isSignal) {
      await run(['read', this.#directory, String(seed), String(seed + 1)], (line) => {
        atStart = line.split(' ')[1] ?? '';
      });
    }
    if (atStart === 'found') this.#sums.killed++;
    else this.#sums.wrong.push(`${seed} the process ${ended}, and a start: ${atStart}`);
  }
}

/** Runs the child and resolves with a description of how it exited. */
function run(args: readonly string[], onLine: (line: string) => void): Promise<string> {
  const process = spawn(globalThis.process.execPath, [child, ...args], { stdio: ['ignore', 'pipe', 'ignore'] });
  let rest = '';
  const hangs = (): boolean => process.kill('SIGKILL');
  let timer = setTimeout(hangs, silenceMs);
  process.stdout.on('data', (chunk: Buffer) => {
    clearTimeout(timer);
    timer = setTimeout(hangs, silenceMs);
    const lines = (rest + chunk.toString()).split('\n');
    rest = lines.pop()!;
    for (const line of lines) onLine(line);
  });
  return new Promise((resolve) => {
    process.once('close', (code, signal) => {
      clearTimeout(timer);
      resolve(`ended with ${signal ?? code}`);
    });
  });
}
