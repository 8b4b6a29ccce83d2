import { type IncomingHttpHeaders, request } from 'node:http';
import { connect } from 'node:net';
import { silentLogger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { Port } from '@quorate/rpc';
import { afterEach, expect, test } from 'vitest';
import { type HttpAccess, hostsProblem, originsProblem, withAccess, withWebSocketAccess } from './access.ts';

let port: Port | undefined;
afterEach(() => port?.close(0));

async function listen(access: HttpAccess): Promise<number> {
  port = await Port.listen({ host: '127.0.0.1', port: 0, clock: nodeClock, logger: silentLogger });
  port.serve({
    http: withAccess((_request, response) => response.end('served'), access, silentLogger),
    webSocket: withWebSocketAccess((_request, socket) => socket.end('taken'), access, silentLogger),
  });
  return port.number;
}

interface Result {
  readonly status: number | undefined;
  readonly origin: string | undefined;
  readonly text: string;
}

function send(to: number, headers: IncomingHttpHeaders, method = 'GET', path = '/'): Promise<Result> {
  return new Promise((resolve, reject) => {
    const call = request({ host: '127.0.0.1', port: to, path, headers, method, agent: false }, async (response) => {
      const text = (await response.setEncoding('utf8').toArray()).join('');
      resolve({ status: response.statusCode, origin: response.headers['access-control-allow-origin'], text });
    });
    call.on('error', reject).end();
  });
}

async function shakeHands(to: number, headers: string): Promise<string> {
  const socket = connect({ host: '127.0.0.1', port: to }).setEncoding('utf8');
  const upgrade = 'Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a2V5';
  socket.write(`GET / HTTP/1.1\r\n${upgrade}\r\n${headers}\r\n\r\n`);
  return (await socket.toArray()).join('');
}

const served = { status: 200, text: 'served' };
const rejected = { status: 421, origin: undefined, text: expect.stringContaining('--host-whitelist') };

const defaults: HttpAccess = { origins: [], hosts: [], ownHosts: ['kv.example'] };

test('* allows every origin and host name', async () => {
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
  [
    'the same origin behind a TLS proxy',
    { origin: 'https://proxy.example', host: 'proxy.example', 'sec-fetch-site': 'same-origin' },
    200,
  ],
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
  const to = await listen({ ...defaults, origins: ['http://a.example', 'chrome-extension://listed'] });
  const text = status === 200 ? 'served' : expect.stringMatching(/^the origin .* add it to --cors /);
  expect(await send(to, headers, 'POST')).toMatchObject({ status, text });
  expect(await send(to, headers, 'OPTIONS')).toMatchObject({ status });
});

test('rejects other origins by default', async () => {
  const to = await listen(defaults);
  expect(await send(to, { origin: 'http://a.example' }, 'POST')).toEqual({
    status: 403,
    origin: undefined,
    text: 'the origin "http://a.example" is not allowed: add it to --cors (cors in open)\n',
  });
});

test('auto accepts a page only under hosts that DNS rebinding cannot produce', async () => {
  const to = await listen({ ...defaults, hosts: ['auto', 'Proxy.example'] });
  const fromPage = (host: string): Promise<Result> =>
    send(to, { host, origin: `http://${host.toLowerCase()}` }, 'POST');
  for (const host of ['localhost:1', 'kv.localhost', '127.0.0.1:1', '[::1]:1', 'KV.example', 'proxy.example']) {
    expect(await fromPage(host), host).toMatchObject(served);
  }
  for (const host of ['bad.example', 'localhost.bad.example', '127.0.0.1.bad.example', 'notlocalhost', 'auto']) {
    expect(await fromPage(host), host).toEqual(rejected);
  }
});

test('rejects the form that an HTTPS page submits without TLS to its rebound name', async () => {
  const to = await listen(defaults);
  expect(await send(to, { host: 'bad.example:2379', origin: 'https://bad.example:2379' }, 'POST')).toEqual(rejected);
});

test('auto accepts any host from a client that is not a browser', async () => {
  const to = await listen(defaults);
  expect(await send(to, { host: 'kvd.default.svc:2379' }, 'POST')).toMatchObject(served);
});

test("serves the dashboard's files to a page whose calls it rejects", async () => {
  const to = await listen(defaults);
  expect(await send(to, { origin: 'http://proxy.example' }, 'GET', '/dashboard/main.js')).toMatchObject(served);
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
  const shake = (headers: string): Promise<string> => shakeHands(to, headers);
  expect(await shake('Host: good.example')).toBe('taken');
  expect(await shake('Host: good.example\r\nOrigin: http://a.example')).toBe('taken');
  expect(await shake('Host: good.example\r\nOrigin: http://c.example')).toMatch(/^HTTP\/1.1 403 .*--cors/s);
  expect(await shake('Host: good.example\r\nOrigin: http://good.example')).toBe('taken');
  expect(await shake('Host: bad.example')).toMatch(/^HTTP\/1.1 421 .*--host-whitelist/s);
});

test('by default, accepts a WebSocket under an unlisted name only from an HTTPS page', async () => {
  const to = await listen(defaults);
  expect(await shakeHands(to, 'Host: proxy.example\r\nOrigin: https://proxy.example')).toBe('taken');
  expect(await shakeHands(to, 'Host: proxy.example\r\nOrigin: http://proxy.example')).toMatch(/^HTTP\/1.1 421 /);
  expect(await shakeHands(to, 'Host: proxy.example\r\nOrigin: https://c.example')).toMatch(/^HTTP\/1.1 403 /);
});

test('finds entries that no request can match', () => {
  expect(
    originsProblem(['*', 'self', 'https://a.example/', 'http://[::1]:80', 'chrome-extension://id']),
  ).toBeUndefined();
  for (const origin of ['a.example', 'a.example:80', 'https://*.example', 'https://a.example/app']) {
    expect(originsProblem(['self', origin])).toContain(`"${origin}" is not an origin`);
  }
  expect(hostsProblem(['*', 'auto', 'kv_1.a-b.example', '::1', '127.0.0.1'])).toBeUndefined();
  for (const host of ['a.example:80', 'http://a.example', '*.example', '[::1]']) {
    expect(hostsProblem(['auto', host])).toContain(`"${host}" is not a host`);
    expect(hostsProblem(['[::1]'])).toContain('brackets');
  }
});
