import { createServer, type Server } from 'node:http';
import type { Quorate } from 'quorate';

/** Hands out consecutive ticket numbers. No two requests get the same one, in any process. */
export function buildApp(db: Quorate): Server {
  const routes = new Map<string, () => Promise<unknown>>([
    ['POST /tickets', async () => ({ number: await db.json.update<number>('last-ticket', (last = 0) => last + 1) })],
    // Succeeds while the member is available.
    ['GET /health', async () => ({ lastTicket: await db.json.get('last-ticket', { timeoutMs: 2_000 }) })],
  ]);
  return createServer(async ({ method, url }, response) => {
    const route = routes.get(`${method} ${url}`);
    if (route === undefined) return response.writeHead(404).end();
    try {
      const body = JSON.stringify(await route());
      return response.writeHead(200, { 'content-type': 'application/json' }).end(`${body}\n`);
    } catch (error) {
      console.error(error);
      return response.writeHead(503).end();
    }
  });
}
