/**
 * Compares kvd's two gRPC transports with etcd in one run: one member each, alternating under the
 * same workloads.
 *
 *   npm run bench -- transports [--operations put,range] [--callers 1,100] [--seconds 3]
 *     [--directory DIR] [--output DIR]
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Operation } from './load/requests.ts';
import { markdownTable } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { type Server, startServer } from './servers.ts';
import { basePorts, compareServers, firstLoad, serversToCompare } from './side-by-side.ts';

const { values } = parseArgs({
  options: {
    operations: { type: 'string', default: 'put,range' },
    callers: { type: 'string', default: '1,100' },
    seconds: { type: 'string', default: '3' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench') },
    output: { type: 'string', default: resultsDirectory },
  },
});

const kinds = serversToCompare(undefined);
const contenders = (
  [
    { name: 'built-in', kind: 'kvd', port: basePorts.kvd, flags: ['--rpc-transport=h2'] },
    { name: 'grpc-js', kind: 'kvd', port: basePorts.kvd + 10, flags: ['--rpc-transport=grpc-js'] },
    { name: 'etcd', kind: 'etcd', port: basePorts.etcd, flags: [] },
  ] as const
).filter(({ kind }) => kinds.includes(kind));
const loads = (values.operations.split(',') as Operation[]).flatMap((operation) =>
  values.callers.split(',').map((callers) => ({ ...firstLoad, operation, callers: Number(callers) })),
);

const servers: Server[] = [];
try {
  for (const { name, kind, port, flags } of contenders) {
    servers.push(await startServer(kind, 1, join(values.directory, name), port, { flags }));
  }
  const rows = (await compareServers(servers, loads, { seconds: Number(values.seconds) })).flatMap((samples) =>
    samples.map((sample, i) => ({ ...sample, server: contenders[i]!.name })),
  );
  const table = markdownTable(
    ['operation', 'callers', 'server', 'requests/s', 'p99 (ms)', 'CPU per request (µs)', 'failures'],
    rows.map((row) => [
      ...[row.operation, String(row.callers), row.server, Math.round(row.perSecond).toLocaleString('en-US')],
      ...[row.p99Ms.toFixed(1), row.cpuMicrosPerOperation.toFixed(0), String(row.failures)],
    ]),
  );
  const versions = Object.fromEntries(servers.map(({ kind, version }) => [kind, version]));
  process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { versions, transports: rows })}\n`);
} finally {
  await Promise.all(servers.map((server) => server.stop()));
}
