import { buildApp } from './app.ts';
import { openStore } from './store.ts';

const db = await openStore();
const server = buildApp(db);
server.listen(Number(process.env.PORT ?? 8080), process.env.HOST ?? 'localhost', () => process.send?.('ready'));

function stop(): void {
  server.close(async () => {
    await db.close();
    // The connection to PM2 would keep the process alive.
    process.exit();
  });
}
process.once('SIGINT', stop).once('SIGTERM', stop);
