/** The implementation of `kvctl standby run`, apart from flag parsing. */

import { once } from 'node:events';
import { createServer as createHttpServer, type Server } from 'node:http';
import { createServer } from 'node:net';
import type { Meter } from '@quorate/base';
import type { Space } from '@quorate/client';
import { realSystem } from '../guard/operating-system.ts';
import type { StopReason } from '../guard/protocol.ts';
import type { RunnerEnvironment, RunnerOptions } from './options.ts';
import { RoleReports } from './role-reports.ts';
import { Runner } from './runner.ts';
import { RunnerMetrics } from './runner-metrics.ts';

interface MetricsServer {
  readonly meter: Meter;
  close(): void;
}

/**
 * Runs until the process is interrupted, then leaves the group. With `once`, it also ends when the
 * program does, and resolves to the stop reason, as it does if it leaves a step that is not undone.
 * Rejects with TypeError for an invalid option.
 */
export async function runMember(
  space: Space,
  options: RunnerOptions,
  environment: Omit<RunnerEnvironment, 'os' | 'claimName'> & Partial<RunnerEnvironment>,
): Promise<StopReason | undefined> {
  const world = { os: realSystem, claimName, ...environment };
  const server = options.listenMetrics === '' ? undefined : await serveMetrics(options.listenMetrics);
  const reports = new RoleReports(options, world);
  try {
    const runner = new Runner(space, options, { ...world, reports });
    if (server !== undefined) reports.metrics = new RunnerMetrics(server.meter, runner.member);
    return await runner.run();
  } finally {
    await reports.finish();
    server?.close();
  }
}

/**
 * Detects another runner with the same name in this network namespace. The cluster cannot do that,
 * because a killed runner stays registered until its lease expires.
 *
 * Holds the name until this process exits. Resolves to false if another process holds it or the
 * check fails.
 */
function claimName(group: string, name: string): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(false));
    // The leading NUL selects an abstract socket, which is scoped to the network namespace.
    server.listen({ path: `\0kvctl-standby/${group}/${name}`, exclusive: true }, () => resolve(true));
    server.unref();
  });
}

/**
 * Serves Prometheus metrics on `/metrics` at `host:port`. The library is loaded on demand, because few
 * runners need it. Throws TypeError for an invalid address.
 */
async function serveMetrics(address: string): Promise<MetricsServer> {
  const [, host, port] = /^(.*):(\d+)$/.exec(address) ?? [];
  if (host === undefined || Number(port) > 65_535) {
    throw new TypeError(`--listen-metrics ${address}: expected host:port`);
  }
  const { PromMeter } = await import('@quorate/runtime');
  const meter = new PromMeter({ processMetrics: true });
  const server = createHttpServer(async ({ url }, response) => {
    if (url?.split('?')[0] !== '/metrics') response.writeHead(404).end('metrics are at /metrics\n');
    else response.writeHead(200, { 'Content-Type': meter.contentType }).end(await meter.text());
  });
  await listen(server, { address, host: host.replace(/^\[(.*)\]$/, '$1'), port: Number(port) });
  return {
    meter,
    close: () => {
      server.close();
      server.closeAllConnections();
    },
  };
}

async function listen(
  server: Server,
  { address, host, port }: { readonly address: string; readonly host: string; readonly port: number },
): Promise<void> {
  server.listen({ port, exclusive: true, ...(host === '' ? {} : { host }) });
  try {
    await once(server, 'listening');
  } catch (error) {
    throw new Error(`--listen-metrics ${address}: ${(error as Error).message}`, { cause: error });
  }
}
