import { buildApp } from './app.ts';
import { giveUpSeat, openStore } from './store.ts';

const db = await openStore();
const app = await buildApp(db, { logger: true });
await app.listen({ host: process.env.HOST ?? 'localhost', port: Number(process.env.PORT ?? 8080) });

async function stop(): Promise<void> {
  // A keep-alive connection that is busy now would otherwise stay open after its response.
  setInterval(() => app.server.closeIdleConnections(), 100).unref();
  await Promise.all([giveUpSeat(db), app.close()]);
  await db.close();
}
process.once('SIGINT', stop).once('SIGTERM', stop);
