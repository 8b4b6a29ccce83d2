import { type IncomingHttpHeaders, request } from 'node:http';
import { connect } from 'node:net';
import { silentLogger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { Port } from '@quorate/rpc';
import { afterEach, expect, test, vi } from 'vitest';
import { type HttpAccess, withAccess, withWebSocketAccess } from './access.ts';

let port: Port | undefined;
afterEach(() => port?.close(0));

async function listen(access: HttpAccess): Promise<number> {
  port = await Port.listen({ host: '127.0.0.1', port: 0, clock: nodeClock, logger: silentLogger });
  port.serve({
    http: withAccess((_request, response) => response.end('served'), access, silentLogger),
    webSocket: withWebSocketAccess((_request, socket) => socket.end('taken'), access),
  });
  return port.number;
}

interface Result {
  readonly status: number | undefined;
  readonly origin: string | undefined;
  readonly text: string;
}

function send(to: number, headers: IncomingHttpHeaders, method = 'GET'): Promise<Result> {
  return new Promise((resolve, reject) => {
    const call = request({ host: '127.0.0.1', port: to, headers, method, agent: false }, async (response) => {
      const text = (await response.setEncoding('utf8').toArray()).join('');
      resolve({ status: response.statusCode, origin: response.headers['access-control-allow-origin'], text });
    });
    call.on('error', reject).end();
  });
}

const served = { status: 200, text: 'served' };
const rejected = { status: 421, origin: undefined, text: expect.stringContaining('the Host header was unrecognized') };

test('allows every origin and host name by default', async () => {
  const to = await listen({ origins: ['*'], hosts: ['*'] });
  expect(await send(to, { host: 'any', origin: 'http://a.example' })).toEqual({ ...served, origin: '*' });
  expect(await send(to, { origin: 'http://a.example' }, 'OPTIONS')).toEqual({ status: 200, origin: '*', text: '' });
});

test('sends CORS headers only to the listed origins', async () => {
  const to = await listen({ origins: ['http://a.example:80', 'https://b.example:8443'], hosts: [] });
  const originFor = async (origin: string): Promise<unknown> => (await send(to, { origin })).origin;
  expect(await Promise.all(['http://a.example', 'https://b.example:8443', 'http://c.example'].map(originFor))).toEqual([
    'http://a.example',
    'https://b.example:8443',
    undefined,
  ]);
});

test.each([
  ['a listed origin', { origin: 'http://a.example', 'sec-fetch-site': 'cross-site' }, 200],
  ['a listed browser extension', { origin: 'chrome-extension://listed' }, 200],
  ['a client that is not a browser', {}, 200],
  ['the same origin', { origin: 'http://kv.example:2379', host: 'kv.example:2379' }, 200],
  ['the same origin behind a TLS proxy', { origin: 'https://kv.example', host: 'kv.example:443' }, 200],
  [
    'the same origin behind a proxy that rewrites Host',
    { origin: 'https://kv.example', 'sec-fetch-site': 'same-origin' },
    200,
  ],
  ['another origin', { origin: 'http://c.example' }, 403],
  ['another port', { origin: 'http://kv.example:8080', host: 'kv.example:2379' }, 403],
  ['another scheme', { origin: 'http://kv.example', host: 'kv.example', 'sec-fetch-site': 'cross-site' }, 403],
  ['another browser extension', { origin: 'chrome-extension://other' }, 403],
  ['a sandboxed page', { origin: 'null' }, 403],
])('with a list of origins, a POST from %s', async (_name, headers, status) => {
  const to = await listen({ origins: ['http://a.example', 'chrome-extension://listed'], hosts: [] });
  const text = status === 200 ? 'served' : 'origin not allowed: add it to --cors\n';
  expect(await send(to, headers, 'POST')).toMatchObject({ status, text });
  expect(await send(to, headers, 'OPTIONS')).toMatchObject({ status });
});

test('on loopback, auto accepts only hosts that DNS rebinding cannot produce', async () => {
  const to = await listen({ origins: [], hosts: ['auto', 'proxy.example'], ownHosts: ['kv.example'] });
  for (const host of ['localhost:1', 'kv.localhost', '127.0.0.1:1', '[::1]:1', 'KV.example', 'proxy.example']) {
    expect(await send(to, { host }), host).toMatchObject(served);
  }
  for (const host of ['bad.example', 'localhost.bad.example', '127.0.0.1.bad.example', 'notlocalhost', 'auto']) {
    expect(await send(to, { host }), host).toEqual(rejected);
  }
});

test('auto accepts any host on a connection that is not loopback', () => {
  const listener = vi.fn();
  const request = { socket: { localAddress: '192.0.2.1' }, headers: { host: 'any.example' } };
  withWebSocketAccess(listener, { origins: [], hosts: ['auto'] })(
    request as never,
    undefined as never,
    Buffer.alloc(0),
  );
  expect(listener).toHaveBeenCalledOnce();
});

test('rejects requests for host names that are not listed', async () => {
  const to = await listen({ origins: [], hosts: ['good.example', '::1'] });
  for (const host of ['good.example', 'good.example:2379', '[::1]:2379', '[::1]', '::1']) {
    expect(await send(to, { host }), host).toMatchObject(served);
  }
  for (const host of ['bad.example', 'good.example.bad:80', '127.0.0.1', '']) {
    expect(await send(to, { host }), host).toEqual(rejected);
  }
});

test('accepts WebSockets from listed origins and from non-browser clients', async () => {
  const to = await listen({ origins: ['http://a.example'], hosts: ['good.example'] });
  const shake = async (headers: string): Promise<string> => {
    const socket = connect({ host: '127.0.0.1', port: to }).setEncoding('utf8');
    socket.write(`GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n${headers}\r\n\r\n`);
    return (await socket.toArray()).join('').split('\r\n')[0]!;
  };
  expect(await shake('Host: good.example')).toBe('taken');
  expect(await shake('Host: good.example\r\nOrigin: http://a.example')).toBe('taken');
  expect(await shake('Host: good.example\r\nOrigin: http://c.example')).toBe('HTTP/1.1 403 Forbidden');
  expect(await shake('Host: good.example\r\nOrigin: http://good.example')).toBe('taken');
  expect(await shake('Host: bad.example')).toBe('HTTP/1.1 421 Misdirected Request');
});
