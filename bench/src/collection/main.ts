/**
 * Compares a collection on one embedded member with `node:sqlite`. Both have a unique and a compound index,
 * sync every write, and load records of about 200 bytes in the same random order. They alternate in short
 * turns in one process, and read random records. Results are medians over the rounds.
 *
 *   npm run bench -- collection [--records 100000,1000000] [--operations find,page,insert] [--rounds 7]
 *     [--seconds 0.5] [--warm-up 2] [--directory DIR] [--output DIR]
 *
 * It needs Node.js 22.13 or later. `--seconds` is the length of a turn, and `--warm-up` is in seconds per
 * store and operation. Reads have one caller, and inserts have 32, each of which commits one record at a time.
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { choose, millisOf, positiveInteger } from '../common/choose.ts';
import { count, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { loadSqlite } from '../one-member/stores.ts';
import { openCollection, openSqlite, pageSize, type UserEntry, type UserStore } from './stores.ts';

interface Operation {
  readonly label: string;
  readonly callers: number;
  /** `added` is the number of records that this store has gained since it was loaded. */
  run(side: { readonly store: UserStore; added: number }, recordCount: number): Promise<void>;
}

interface Turn {
  readonly callsPerSecond: number;
  readonly cpuMicros: number;
}

const teamSize = 100;

const operations = {
  find: {
    label: '`find` by a unique field',
    callers: 1,
    run: async ({ store }, recordCount) => {
      if ((await store.find(emailOf(below(recordCount)))) === undefined) throw new Error('a record is missing');
    },
  },
  page: {
    label: `page of ${pageSize}`,
    callers: 1,
    run: async ({ store }, recordCount) => {
      const page = await store.page(teamOf(below(recordCount), recordCount));
      if (page.size < Math.min(pageSize, recordCount)) throw new Error('a page is short');
    },
  },
  insert: {
    label: 'insert, 32 callers',
    callers: 32,
    run: async (side, recordCount) => {
      await side.store.insert(...userOf(recordCount + side.added++, recordCount));
    },
  },
} satisfies Record<string, Operation>;

const { values } = parseArgs({
  options: {
    records: { type: 'string', default: '100000,1000000' },
    operations: { type: 'string', default: 'find,page,insert' },
    rounds: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '0.5' },
    'warm-up': { type: 'string', default: '2' },
    directory: { type: 'string', default: tmpdir() },
    output: { type: 'string', default: resultsDirectory },
  },
});
const recordCounts = values.records.split(',').map((count) => positiveInteger('--records', count));
const chosen = choose('operation', values.operations, Object.keys(operations) as (keyof typeof operations)[]);
const roundCount = positiveInteger('--rounds', values.rounds);
const turnMs = millisOf('--seconds', values.seconds);
const warmUpMs = millisOf('--warm-up', values['warm-up']);
loadSqlite();

const rows: { operation: string; recordCount: number; quorate: Turn[]; sqlite: Turn[] }[] = [];
mkdirSync(values.directory, { recursive: true });
for (const recordCount of recordCounts) await measure(recordCount);
process.stdout.write(`${table()}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

async function measure(recordCount: number): Promise<void> {
  const directory = mkdtempSync(join(values.directory, 'quorate-bench-collection-'));
  const stores = [await openCollection(directory), openSqlite(directory)];
  try {
    for (const store of stores) await store.load(usersOf(recordCount));
    const sides = stores.map((store) => ({ store, added: 0 }));
    for (const name of chosen) {
      const { label, callers, run }: Operation = operations[name];
      const turns: [Turn[], Turn[]] = [[], []];
      for (const side of sides) await runTurn(() => run(side, recordCount), callers, warmUpMs);
      for (let round = 0; round < roundCount; round++) {
        for (const i of round % 2 === 0 ? [0, 1] : [1, 0])
          turns[i]!.push(await runTurn(() => run(sides[i]!, recordCount), callers, turnMs));
      }
      rows.push({ operation: label, recordCount, quorate: turns[0], sqlite: turns[1] });
    }
  } finally {
    for (const store of stores) await store.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function runTurn(call: () => Promise<void>, callers: number, durationMs: number): Promise<Turn> {
  // SQLite's turn has blocked the member's timers, which must not run at the expense of this one.
  await new Promise((resolve) => setTimeout(resolve, 50));
  const [startMs, cpuBefore] = [performance.now(), process.cpuUsage()];
  let calls = 0;
  const caller = async (): Promise<void> => {
    for (; performance.now() - startMs < durationMs; calls++) await call();
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { callsPerSecond: (1_000 * calls) / (performance.now() - startMs), cpuMicros: (user + system) / calls };
}

function table(): string {
  const rate = (turns: Turn[]): number => median(turns.map(({ callsPerSecond }) => callsPerSecond));
  const cpu = (turns: Turn[]): string => median(turns.map(({ cpuMicros }) => cpuMicros)).toFixed(1);
  const lines = rows.map(({ operation, recordCount, quorate, sqlite }) => {
    const rates = [count(rate(quorate)), count(rate(sqlite)), times(rate(quorate) / rate(sqlite))];
    return [operation, count(recordCount), ...rates, cpu(quorate), cpu(sqlite)];
  });
  const rates = ['quorate, calls/s', 'SQLite, calls/s', 'ratio'];
  return markdownTable(['operation', 'records', ...rates, 'quorate, CPU µs', 'SQLite, CPU µs'], lines);
}

function* usersOf(recordCount: number): Generator<UserEntry> {
  for (let i = 0; i < recordCount; i++) yield userOf(i, recordCount);
}

function userOf(i: number, recordCount: number): UserEntry {
  const user = {
    email: emailOf(i),
    team: teamOf(i, recordCount),
    createdAt: 1.7e12 + scatter(i, 3),
    bio: 'x'.repeat(120),
  };
  return [scatter(i, 1).toString(16).padStart(8, '0'), user];
}

function emailOf(i: number): string {
  return `user${scatter(i, 2)}@example.com`;
}

function teamOf(i: number, recordCount: number): string {
  return `team${i % Math.ceil(recordCount / teamSize)}`;
}

/** A different permutation of the 32-bit integers for each `seed`. */
function scatter(i: number, seed: number): number {
  const mixed = Math.imul(i ^ Math.imul(seed, 0x9e3779b9), 0x85ebca6b);
  return Math.imul(mixed ^ (mixed >>> 15), 0xc2b2ae35) >>> 0;
}

function below(limit: number): number {
  return Math.floor(Math.random() * limit);
}
