/**
 * Compares the calls of one embedded member, with and without `thread`, with
 * `node:sqlite` and with plain lmdb. All of them sync a put to disk before it completes. Each store
 * has its own process, and they alternate in short turns. Results are medians over the rounds.
 * All stores load their keys in the same random order. Tuned SQLite has an exclusive lock and a memory map.
 *
 *   npm run bench -- one-member [--operations get,put] [--callers 1,100] [--keys 10000] [--rounds 7]
 *     [--seconds 0.3] [--warm-up 1] [--directory DIR] [--output DIR]
 *
 * It needs Node.js 22.13 or later. `--seconds` is the length of a turn, and `--warm-up` is in seconds
 * per store and load. Gets of 10,000 keys hit the read cache, and gets of a million keys miss it.
 * The rows of 100,000 keys fit in the row cache, and those of 550,000 take about 2.5 times its size.
 *
 * get and put call `text.get` and `text.put`. Further operations, which run without lmdb, are json-get,
 * get-many, map-10, map-10000, put-ttl, update, atomically and put-all.
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { choose, millisOf, positiveInteger } from '../common/choose.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { loadSqlite } from '../common/sqlite.ts';
import { Caller } from './caller.ts';
import { operationNames, warmUpCallers } from './operations.ts';
import { cachedKeyCount, formatOneMember, type Load, type OneMemberRow, type StoreName, stores } from './report.ts';

const { values } = parseArgs({
  options: {
    operations: { type: 'string', default: 'get,put' },
    callers: { type: 'string', default: '1,100' },
    keys: { type: 'string', default: String(cachedKeyCount) },
    rounds: { type: 'string', default: '7' },
    seconds: { type: 'string', default: '0.3' },
    'warm-up': { type: 'string', default: '1' },
    directory: { type: 'string', default: tmpdir() },
    output: { type: 'string', default: resultsDirectory },
  },
});
const operations = choose('operation', values.operations, operationNames);
const callerCounts = values.callers.split(',').map((callers) => positiveInteger('--callers', callers));
const keyCount = positiveInteger('--keys', values.keys);
const roundCount = positiveInteger('--rounds', values.rounds);
const turnMs = millisOf('--seconds', values.seconds);
const warmUpMs = millisOf('--warm-up', values['warm-up']);
loadSqlite();

mkdirSync(values.directory, { recursive: true });
const directory = mkdtempSync(join(values.directory, 'quorate-bench-one-member-'));
const library = join(root, 'dist', 'quorate.js');
const hasLmdb = operations.every((operation) => operation === 'get' || operation === 'put');
const callers = new Map(stores.filter((store) => hasLmdb || store !== 'lmdb').map((store) => [store, start(store)]));
const rows: OneMemberRow[] = [];
try {
  for (const operation of operations) {
    for (const caller of callers.values())
      await caller.run({ operation, callers: warmUpCallers(operation), durationMs: 2 * warmUpMs });
    for (const count of callerCounts) rows.push(await measure({ operation, callers: count }));
  }
} finally {
  await Promise.all([...callers.values()].map((caller) => caller.kill()));
  rmSync(directory, { recursive: true, force: true });
}
process.stdout.write(`${formatOneMember(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

function start(name: StoreName): Caller {
  const common = { dataDir: join(directory, name), keyCount, valueBytes: 256 };
  if (name !== 'quorate' && name !== 'thread') return new Caller({ ...common, store: name });
  return new Caller({ ...common, store: 'quorate', library, thread: name === 'thread' });
}

async function measure(load: Load): Promise<OneMemberRow> {
  const rates: Partial<Record<StoreName, number[]>> = {};
  const order = [...callers];
  for (const [, caller] of order) await caller.run({ ...load, durationMs: warmUpMs });
  for (let round = 0; round < roundCount; round++) {
    for (const [store, caller] of order) {
      const { calls, elapsedMs } = await caller.run({ ...load, durationMs: turnMs });
      rates[store] ??= [];
      rates[store].push(Number(((1_000 * calls) / elapsedMs).toFixed(1)));
    }
    // Rotating the order keeps it from favoring one store.
    order.push(order.shift()!);
  }
  return { ...load, keyCount, rates };
}
