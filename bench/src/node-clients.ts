/**
 * Compares quorate/client with the `etcd3` client, using the same server and workload. The clients
 * alternate, and results are medians over the rounds.
 *
 *   npm run bench -- clients [--server kvd] [--operations put,get] [--callers 1,100] [--seconds 4]
 *     [--rounds 5] [--clients etcd3,quorate]
 */
import { execFile } from 'node:child_process';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs, promisify } from 'node:util';
import { type ClientRow, formatClients } from './clients-report.ts';
import type { EmbeddedResult, EmbeddedTask, NodeClient } from './embedded-load.ts';
import { medians } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { type Kind, startServer } from './servers.ts';
import { warmUpMs } from './side-by-side.ts';

const { values } = parseArgs({
  options: {
    server: { type: 'string', default: 'kvd' },
    operations: { type: 'string', default: 'put,get' },
    callers: { type: 'string', default: '1,100' },
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '5' },
    clients: { type: 'string', default: 'etcd3,quorate' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-node-clients') },
    output: { type: 'string', default: resultsDirectory },
  },
});

type Load = Pick<EmbeddedTask, 'operation' | 'callers'>;

const loadProgram = join(dirname(fileURLToPath(import.meta.url)), 'embedded-load.js');

async function measure(endpoint: string, client: NodeClient, load: Load): Promise<EmbeddedResult> {
  const durationMs = Number(values.seconds) * 1_000;
  const task: EmbeddedTask = { ...load, subject: { endpoint, client }, warmUpMs, durationMs };
  const { stdout } = await promisify(execFile)(process.execPath, [loadProgram, JSON.stringify(task)]);
  return JSON.parse(stdout) as EmbeddedResult;
}

/** Alternates between the clients, so that changes in the host's speed affect all of them. */
async function compare(endpoint: string, clients: readonly NodeClient[], load: Load): Promise<ClientRow[]> {
  const results = new Map<NodeClient, EmbeddedResult[]>(clients.map((client) => [client, []]));
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const client of clients) results.get(client)!.push(await measure(endpoint, client, load));
  }
  return clients.map((client) => {
    const own = medians(results.get(client)!, ['perSecond', 'p50Ms', 'p99Ms', 'cpuMicrosPerOperation'])!;
    return { ...load, client, ...own };
  });
}

const server = await startServer(values.server as Kind, 1, values.directory, 24_810);
const rows: ClientRow[] = [];
try {
  for (const operation of values.operations.split(',') as Load['operation'][]) {
    for (const callers of values.callers.split(',').map(Number)) {
      process.stderr.write(`${operation}, ${callers} callers\n`);
      const clients = values.clients.split(',') as NodeClient[];
      rows.push(...(await compare(server.endpoints[0]!, clients, { operation, callers })));
    }
  }
} finally {
  await server.stop();
}
process.stdout.write(
  `${server.version}\n\n${formatClients(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`,
);
