/** Clients behind an HTTP proxy. The member's name does not resolve, so only the proxy reaches it. */
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { ServerCredentials } from '@grpc/grpc-js';
import { KeyValue, Status } from '@quorate/proto';
import { issueCa, issueLeaf } from '@quorate/rpc/testing';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { ClientOptions } from '../calls/client-options.ts';
import { Client } from '../client.ts';
import { bind, startRangeServer } from '../testing/grpc-server.ts';
import { parseEndpoint } from './endpoint.ts';
import { grpcTransport } from './grpc-channel.ts';
import { defaultTransport } from './transport.ts';

const root = issueCa();
const tls = { ca: root.pem };
const value = Buffer.alloc(1_000_000, 'v');

afterEach(() => void vi.unstubAllEnvs());

/** Starts a member that responds to every read, and returns its port. With `host`, it uses TLS. */
async function startMember(host?: string): Promise<number> {
  const { server, port } = await startRangeServer({ kvs: [KeyValue.create({ value })] });
  onTestFinished(() => server.forceShutdown());
  if (host === undefined) return port;
  const { pem, key } = issueLeaf(root, { hosts: [host] });
  const pair = { cert_chain: Buffer.from(pem), private_key: Buffer.from(key) };
  return bind(server, '127.0.0.1:0', ServerCredentials.createSsl(null, [pair]));
}

interface TestProxy {
  readonly address: string;
  readonly requests: IncomingMessage[];
}

/** Starts a proxy, and selects it in the environment. */
async function startProxy(onConnect: (socket: Socket) => void, credentials = ''): Promise<TestProxy> {
  const requests: IncomingMessage[] = [];
  const server = createServer().on('connect', (request) => {
    requests.push(request);
    onConnect(request.socket.on('error', () => {}));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    for (const { socket } of requests) socket.destroy();
    server.close();
  });
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  vi.stubEnv('HTTPS_PROXY', `http://${credentials}${address}`).stubEnv('NO_PROXY', '').stubEnv('no_proxy', '');
  return { address, requests };
}

/** With `waitsForData`, the proxy's response and the member's first bytes arrive together. */
function tunnelTo(port: number, waitsForData = false): (socket: Socket) => void {
  return (socket) => {
    const member = connect(port, '127.0.0.1').on('error', () => socket.destroy());
    socket.on('close', () => member.destroy());
    member.once(waitsForData ? 'data' : 'connect', (first: Buffer = Buffer.alloc(0)) => {
      socket.write(Buffer.concat([Buffer.from('HTTP/1.1 200 OK\r\n\r\n'), first]));
      socket.pipe(member).pipe(socket);
    });
  };
}

function clientWith(options: Partial<ClientOptions> = {}): Client {
  const client = new Client({ endpoints: ['db.invalid:2379'], ...options });
  onTestFinished(() => client.close());
  return client;
}

async function read(client: Client): Promise<number | undefined> {
  return (await client.kv.get('k', {}, { retry: 'never' })).kvs[0]?.value.length;
}

describe.each(Object.entries({ defaultTransport, grpcTransport }))('%s', (_name, transportOf) => {
  test('sends the name of the member and its credentials to the proxy', async () => {
    const { requests } = await startProxy(tunnelTo(await startMember()), 'me:s%40fe@');
    expect(await read(clientWith({ transport: transportOf({}) }))).toBe(value.length);
    const headers = { host: 'db.invalid:2379', 'proxy-authorization': `Basic ${btoa('me:s@fe')}` };
    expect(requests).toMatchObject([{ url: 'db.invalid:2379', headers }]);
  });

  test('uses TLS inside the tunnel', async () => {
    await startProxy(tunnelTo(await startMember('db.invalid')));
    expect(await read(clientWith({ transport: transportOf({ tls }) }))).toBe(value.length);
  });

  test("rejects a certificate for the proxy's address", async () => {
    await startProxy(tunnelTo(await startMember('127.0.0.1')));
    await expect(read(clientWith({ transport: transportOf({ tls }) }))).rejects.toThrow('does not match certificate');
  });
});

test('grpcTransport names the proxy when it rejects the tunnel', async () => {
  const { address } = await startProxy((socket) => socket.end('HTTP/1.1 403 Forbidden\r\n\r\n'));
  await expect(read(clientWith({ transport: grpcTransport() }))).rejects.toMatchObject({
    status: Status.UNAVAILABLE,
    message: `no connection through the proxy ${address}`,
  });
});

test.each([
  ['HTTP/1.1 407 Proxy Authentication Required\r\n\r\n', 'HTTP status 407'],
  ['', 'socket hang up'],
  ['SSH-2.0\r\n', 'Parse Error'],
])('names the proxy, but not its password, after the response %j', async (response, reason) => {
  const { address } = await startProxy((socket) => socket.end(response), 'me:s3cret@');
  const error = await read(clientWith()).catch((caught: unknown) => caught);
  expect(error).toMatchObject({
    status: Status.UNAVAILABLE,
    message: expect.stringContaining(`no connection through the proxy ${address}: ${reason}`),
  });
  expect(String(error)).not.toContain('s3cret');
});

test("keeps the member's frames that arrive with the proxy's response", async () => {
  await startProxy(tunnelTo(await startMember(), true));
  expect(await read(clientWith())).toBe(value.length);
});

test('writes an IPv6 address in brackets', async () => {
  const { requests } = await startProxy(tunnelTo(await startMember()));
  await read(clientWith({ endpoints: ['[::ffff:127.0.0.1]:2379'] }));
  expect(requests).toMatchObject([{ url: '[::ffff:127.0.0.1]:2379' }]);
});

test('times out on a silent proxy, and closes its socket with the channel', async () => {
  const { requests } = await startProxy((socket) => socket.resume());
  const channel = defaultTransport({})(parseEndpoint('db.invalid:2379'));
  await expect(channel.connect(50, undefined)).rejects.toMatchObject({ endpoint: 'db.invalid:2379' });
  await vi.waitUntil(() => requests.length > 0, 10_000);
  channel.close();
  await once(requests[0]!.socket, 'end');
});

test.each([undefined, 'db.invalid'])('counts bytes to detect stalls, and redials (TLS for %s)', async (host) => {
  const { requests } = await startProxy(tunnelTo(await startMember(host)));
  const channel = defaultTransport(host === undefined ? {} : { tls })(parseEndpoint('db.invalid:2379'));
  onTestFinished(() => channel.close());
  await channel.connect(30_000, undefined);
  expect(channel.bytesRead).toBeGreaterThan(0);
  requests[0]!.socket.resetAndDestroy();
  await vi.waitUntil(() => !channel.isConnected, 10_000);
  await channel.connect(30_000, undefined);
  expect([channel.isConnected, requests.length]).toEqual([true, 2]);
});
