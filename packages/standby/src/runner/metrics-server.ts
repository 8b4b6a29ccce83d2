/** Serves Prometheus metrics. The library is loaded on demand, because few runners need it. */
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { Meter } from '@quorate/base';

export interface MetricsServer {
  readonly meter: Meter;
  close(): void;
}

/** Serves `/metrics` at `host:port`. Throws TypeError for an invalid address. */
export async function serveMetrics(address: string): Promise<MetricsServer> {
  const [, host, port] = /^(.*):(\d+)$/.exec(address) ?? [];
  if (host === undefined || Number(port) > 65_535) {
    throw new TypeError(`--listen-metrics ${address}: expected host:port`);
  }
  const { PromMeter } = await import('@quorate/runtime');
  const meter = new PromMeter({ processMetrics: true });
  const server = createServer(async ({ url }, response) => {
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
