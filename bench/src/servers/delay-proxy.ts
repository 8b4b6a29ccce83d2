/**
 * A process that forwards TCP connections on loopback, and delays the data in each direction by
 * about 1 ms. Each argument has the form `LISTEN_PORT:TARGET_PORT`.
 */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';

const host = '127.0.0.1';
const delayMs = 1;

process.on('disconnect', () => process.exit());
for (const route of process.argv.slice(2)) {
  const [port, targetPort] = route.split(':').map(Number);
  const server = createServer({ noDelay: true }, (client) => {
    const target = connect({ host, port: targetPort!, noDelay: true });
    forward(client, target);
    forward(target, client);
  });
  await once(server.listen(port, host), 'listening');
}
process.send!('listening');

/** Timers of the same duration fire in order, so the data keeps its order. */
function forward(from: Socket, to: Socket): void {
  from.on('data', (chunk) => setTimeout(() => to.write(chunk), delayMs));
  from.on('close', () => setTimeout(() => to.destroy(), delayMs));
  // An error is followed by `close`.
  from.on('error', () => {});
}
