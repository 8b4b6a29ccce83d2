/**
 * Measures the CPU time of a large range request, and put latency while other clients list
 * continuously. The servers alternate, and results are medians over the rounds.
 *
 *   npm run bench -- lists [--keys 1000] [--value-bytes 5000] [--lists 1000] [--clients 20]
 *     [--listers 10] [--listed-mb 100] [--seconds 5] [--rounds 3] [--only kvd]
 *
 * Linux only. `--listers 0` skips the latency measurement.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { costOfList, fillKeys } from './list-cost.ts';
import type { LoadResult } from './load/generator.ts';
import { Listers } from './load/listers-process.ts';
import { LoadProcess } from './load/load-process.ts';
import { markdownTable, median } from './report.ts';
import { type Server, startServer } from './servers.ts';
import { basePorts, type Load, serversToCompare, taskFor, warmUpMs } from './side-by-side.ts';
import type { Busiest } from './thread-times.ts';

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '1000' },
    'value-bytes': { type: 'string', default: '5000' },
    lists: { type: 'string', default: '1000' },
    clients: { type: 'string', default: '20' },
    listers: { type: 'string', default: '10' },
    'listed-mb': { type: 'string', default: '100' },
    seconds: { type: 'string', default: '5' },
    rounds: { type: 'string', default: '3' },
    only: { type: 'string' },
  },
});
const puts: Load = { operation: 'put', callers: 20, over: 'leader', valueBytes: 256, watchers: 0 };
const largeValueBytes = 10_000;

async function measurePuts(server: Server): Promise<LoadResult> {
  const load = new LoadProcess(taskFor(server, puts));
  try {
    return await load.turn({ runInMs: 2_000, measuredMs: Number(values.seconds) * 1_000 });
  } finally {
    load.close();
  }
}

interface Round {
  readonly usual: LoadResult;
  readonly loaded: LoadResult;
  readonly listsPerSecond: number;
}

async function measureWithListers(server: Server): Promise<Round> {
  const usual = await measurePuts(server);
  const task = { endpoint: server.endpoints[0]!, count: Number(values.listers), name: 'large' };
  const listers = new Listers(task);
  const startedMs = performance.now();
  const loaded = await measurePuts(server);
  const listsPerSecond = (listers.lists * 1_000) / (performance.now() - startedMs);
  listers.end();
  return { usual, loaded, listsPerSecond };
}

function lineOf({ kind }: Server, cost: Busiest, rounds: readonly Round[]): string[] {
  const of = (read: (round: Round) => number, digits = 1): string =>
    rounds.length === 0 ? '–' : median(rounds.map(read)).toFixed(digits);
  return [
    kind,
    ...[cost.thread, cost.member].map((seconds) => `${(seconds * 1_000).toFixed(1)} ms`),
    `${of(({ usual }) => usual.perSecond, 0)}, ${of(({ usual }) => usual.p99Ms)} ms`,
    `${of(({ loaded }) => loaded.perSecond, 0)}, ${of(({ loaded }) => loaded.p99Ms)} ms`,
    `${of(({ usual, loaded }) => loaded.p99Ms / usual.p99Ms)}×`,
    of(({ listsPerSecond }) => listsPerSecond * Number(values['listed-mb']), 0),
  ];
}

const directory = mkdtempSync(join(tmpdir(), 'quorate-lists-'));
const servers: Server[] = [];
const found = new Map<Server, { readonly cost: Busiest; readonly rounds: Round[] }>();
try {
  for (const kind of serversToCompare(values.only)) {
    const server = await startServer(kind, 1, join(directory, kind), basePorts[kind]);
    servers.push(server);
    const keys = { name: 'list', count: Number(values.keys), valueBytes: Number(values['value-bytes']) };
    const listing = { lists: Number(values.lists), clients: Number(values.clients) };
    found.set(server, { cost: await costOfList(server, keys, listing), rounds: [] });
    if (Number(values.listers) > 0) {
      const count = (Number(values['listed-mb']) * 1e6) / largeValueBytes;
      await fillKeys(server, { name: 'large', count, valueBytes: largeValueBytes });
      const load = new LoadProcess(taskFor(server, puts));
      await load.turn({ runInMs: warmUpMs, measuredMs: 0 });
      load.close();
    }
    server.suspend();
  }
  for (let i = 0; i < Number(values.rounds) && Number(values.listers) > 0; i++) {
    for (const [server, { rounds }] of found) {
      server.resume();
      rounds.push(await measureWithListers(server));
      server.suspend();
    }
  }
  const head = [
    ...[
      '',
      'CPU per list: main thread (etcd: busiest)',
      'all threads',
      'baseline puts/s, p99',
      `with ${values.listers} listing clients`,
    ],
    ...['p99 ratio', 'MB/s listed'],
  ];
  const lines = [...found].map(([server, { cost, rounds }]) => lineOf(server, cost, rounds));
  process.stdout.write(`${markdownTable(head, lines)}\n`);
} finally {
  await Promise.all(servers.map((server) => server.stop()));
  rmSync(directory, { recursive: true, force: true });
}
