import { subscribe } from 'node:diagnostics_channel';
import type { Server } from 'node:http';
import { startJobs, stopJobs } from './jobs.ts';
import { store } from './store.ts';

const servers = new Set<Server>();

export async function start(): Promise<void> {
  // The store may wait for another process. Until it is open, there is nothing to finish.
  let onSignal: () => unknown = () => process.exit();
  // Without this environment variable, Next.js handles the signals and exits without waiting for jobs.
  if (process.env.NEXT_MANUAL_SIG_HANDLE) {
    // Next.js does not expose its HTTP server.
    subscribe('http.server.request.start', (message) => servers.add((message as { server: Server }).server));
    process.once('SIGINT', () => onSignal()).once('SIGTERM', () => onSignal());
  }
  await startJobs();
  onSignal = stop;
}

/** Finishes the requests and jobs in flight, and then closes the store that they use. */
async function stop(): Promise<void> {
  await Promise.all([...[...servers].map(drain), stopJobs()]);
  await (await store()).close();
  process.exit();
}

function drain(server: Server): Promise<unknown> {
  // A keep-alive connection that is busy now would otherwise stay open after its response.
  setInterval(() => server.closeIdleConnections(), 100).unref();
  return new Promise((resolve) => server.close(resolve));
}
