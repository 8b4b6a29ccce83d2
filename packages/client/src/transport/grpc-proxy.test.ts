import { createServer, type Server as HttpServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { Status } from '@quorate/proto';
import { afterEach, expect, test } from 'vitest';
import { Client } from '../client.ts';
import { startRangeServer } from '../testing/grpc-server.ts';

const cleanups: (() => void)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0).reverse()) cleanup();
});

/** Starts a member that responds to every read, and returns its port. */
async function member(): Promise<number> {
  const { server, port } = await startRangeServer();
  cleanups.push(() => server.forceShutdown());
  return port;
}

/** Tunnels every request to `port`, or rejects it if there is none. `asked` records the targets. */
async function proxy(port: number | undefined): Promise<{ url: string; asked: (string | undefined)[] }> {
  const asked: (string | undefined)[] = [];
  const server: HttpServer = createServer();
  server.on('connect', (request, socket) => {
    asked.push(request.url);
    if (port === undefined) {
      socket.end('HTTP/1.1 403 Forbidden\r\n\r\n');
      return;
    }
    const tunnel = connect(port, '127.0.0.1', () => {
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      socket.pipe(tunnel).pipe(socket);
    });
    for (const one of [socket, tunnel]) one.on('error', () => tunnel.destroy());
  });
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  cleanups.push(() => server.close());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, asked };
}

/** Uses a host name that does not resolve, so that it is reachable only through the proxy. */
function clientBehind(url: string): Client {
  process.env['HTTPS_PROXY'] = url;
  cleanups.push(() => delete process.env['HTTPS_PROXY']);
  const client = new Client({ endpoints: ['db.invalid:2379'] });
  cleanups.push(() => client.close());
  return client;
}

test('connects through the proxy set in the environment', async () => {
  const { url, asked } = await proxy(await member());
  expect((await clientBehind(url).kv.get('k')).kvs).toEqual([]);
  expect(asked).toEqual(['db.invalid:2379']);
});

test('names the proxy when it rejects the tunnel', async () => {
  const { url } = await proxy(undefined);
  const refused = clientBehind(url).kv.get('k', {}, { retry: 'never' });
  await expect(refused).rejects.toMatchObject({
    status: Status.UNAVAILABLE,
    message: `no connection through the proxy ${url.replace('http://', '')}`,
  });
});
