import { buildApp } from './app.ts';
import { openStore } from './store.ts';

const db = await openStore();
const server = buildApp(db);
server.listen(Number(process.env.PORT ?? 8080), process.env.HOST ?? 'localhost', () => process.send?.('ready'));

function stop(): void {
  // A keep-alive connection that is busy now would otherwise stay open after its response.
  setInterval(() => server.closeIdleConnections(), 100).unref();
  server.close(async () => {
    await db.close();
    // The connection to PM2 would keep the process alive.
    process.exit();
  });
}
process.once('SIGINT', stop).once('SIGTERM', stop);
