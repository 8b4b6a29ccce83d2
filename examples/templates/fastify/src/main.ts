import { buildApp } from './app.ts';
import { giveUpSeat, openStore } from './store.ts';

// The store may wait long for its cluster. As PID 1 in a container, Node.js ignores signals that have no handler.
let onSignal: () => unknown = () => process.exit();
process.once('SIGINT', () => onSignal()).once('SIGTERM', () => onSignal());

const db = await openStore();
const app = await buildApp(db, { logger: true });
await app.listen({ host: process.env.HOST ?? 'localhost', port: Number(process.env.PORT ?? 8080) });

async function stop(): Promise<void> {
  // A keep-alive connection that is busy now would otherwise stay open after its response.
  setInterval(() => app.server.closeIdleConnections(), 100).unref();
  await Promise.all([giveUpSeat(db), app.close()]);
  await db.close();
}
onSignal = stop;
