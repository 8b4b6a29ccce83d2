/** Tests plain HTTP over HTTP/2, on ports with and without gRPC. */
import { once } from 'node:events';
import { type ClientHttp2Session, connect } from 'node:http2';
import { silentLogger } from '@quorate/base';
import { PutResponse, services } from '@quorate/proto';
import { afterEach, describe, expect, test } from 'vitest';
import { serveH2 } from './h2/grpc-server.ts';
import type { HttpListener } from './http.ts';
import { Port } from './port.ts';
import { serveDefaults } from './server-options.ts';
import { serviceHandlers } from './service-table.ts';
import { realClock } from './testing/served.ts';

const methods = serviceHandlers(services.kv, { put: (_request, _call, reply) => reply.ok(PutResponse.create()) });
const large = 'x'.repeat(3_000_000);

const undo: (() => unknown)[] = [];
afterEach(async () => {
  for (const step of undo.splice(0).reverse()) await step();
});

/** Called when the response to /late is discarded. */
let onLost = (): void => {};

/** Echoes the request. /large returns a large body, and /broken aborts the response. */
const http: HttpListener = async (request, response) => {
  if (request.url === '/late') {
    response.once('close', () => {
      // Responding after the client disconnected, as a slow health check might, must not throw.
      response.end('too late');
      onLost();
    });
    return;
  }
  let body = '';
  for await (const chunk of request) body += String(chunk);
  const { method, url, headers } = request;
  if (url === '/broken') {
    response.destroy();
    return;
  }
  response.statusCode = url === '/none' ? 404 : 200;
  response.setHeader('Content-Type', 'text/plain');
  if (headers.origin !== undefined) response.setHeader('Access-Control-Allow-Origin', headers.origin);
  response.end(url === '/large' ? large : `${method} ${url} ${headers['x-test']} ${body.length}`);
};

interface Result {
  readonly status: unknown;
  readonly type: unknown;
  readonly body: string;
}

const noResult: Result = { status: undefined, type: undefined, body: '' };

function send(session: ClientHttp2Session, headers: Record<string, string>, body = ''): Promise<Result> {
  return new Promise((resolve) => {
    const stream = session.request(headers, { endStream: body === '' });
    let response = noResult;
    stream.on('response', (got) => {
      response = { ...response, status: got[':status'], type: got['content-type'] };
    });
    stream.on('data', (data) => {
      response = { ...response, body: response.body + data };
    });
    stream.on('error', () => {
      // The server reset the stream. The 'close' event follows.
    });
    stream.on('close', () => resolve({ ...response, body: shortened(response.body) }));
    if (body !== '') stream.end(body);
  });
}

/** Summarize long bodies to keep failures readable. */
function shortened(text: string): string {
  return text.length < 100 ? text : `${text.length} bytes, ${new Set(text).size} different`;
}

describe.each([true, false])('on a port that serves gRPC: %s', (isGrpc) => {
  async function session(): Promise<ClientHttp2Session> {
    const port = await Port.listen({ host: '127.0.0.1', port: 0, clock: realClock, logger: silentLogger });
    undo.push(() => port.close(100));
    const rpc = isGrpc ? serveH2(methods, { ...serveDefaults, clock: realClock, logger: silentLogger }) : undefined;
    undo.push(() => rpc?.close());
    port.serve({ http, ...(rpc === undefined ? {} : { rpc }) });
    const opened = connect(`http://127.0.0.1:${port.number}`);
    undo.push(() => opened.destroy());
    return opened;
  }

  test('serves concurrent plain HTTP requests with empty, small and large bodies', async () => {
    const on = await session();
    const type = 'text/plain';
    const responses = await Promise.all([
      send(on, { ':path': '/health?a=b', 'x-test': '1' }),
      send(on, { ':path': '/v3/kv/put', ':method': 'POST' }, large),
      send(on, { ':path': '/none' }),
      send(on, { ':path': '/health', ':method': 'HEAD' }),
      send(on, { ':path': '/large' }),
      send(on, { ':path': '/broken' }),
    ]);
    expect(responses).toEqual([
      { status: 200, type, body: 'GET /health?a=b 1 0' },
      { status: 200, type, body: `POST /v3/kv/put undefined ${large.length}` },
      { status: 404, type, body: 'GET /none undefined 0' },
      { status: 200, type, body: '' },
      { status: 200, type, body: shortened(large) },
      noResult,
    ]);
  });

  test('allows a response to echo any valid request header value', async () => {
    const on = await session();
    const origin = 'http://a.example/\u00e9';
    const stream = on.request({ ':path': '/health', origin });
    const [headers] = await once(stream, 'response');
    expect(headers).toMatchObject({ ':status': 200, 'access-control-allow-origin': origin });
  });

  test('discards a response after the client cancels', async () => {
    const on = await session();
    const lost = new Promise<void>((resolve) => {
      onLost = resolve;
    });
    const stream = on.request({ ':path': '/late' });
    // The response to the second request shows that the first one was read too.
    await send(on, { ':path': '/health' });
    stream.close();
    await lost;
    expect((await send(on, { ':path': '/health' })).status).toBe(200);
  });
});
