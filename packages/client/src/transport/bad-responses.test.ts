/**
 * Every transport must report the same errors when a member or proxy violates the gRPC protocol. A
 * failed write may be reported as unsent only if it was never sent.
 */
import { createServer, type Http2Server, type ServerHttp2Stream } from 'node:http2';
import { type AddressInfo, createServer as createTcpServer, type Server, type Socket } from 'node:net';
import { deflateSync, gzipSync } from 'node:zlib';
import { Status } from '@quorate/proto';
import { afterEach, describe, expect, test } from 'vitest';
import type { RpcError } from '../common/errors.ts';
import type { Channel, OpenChannel } from './channel.ts';
import { parseEndpoint } from './endpoint.ts';
import { grpcTransport } from './grpc-channel.ts';
import { http2Channel } from './http2-transport.ts';
import { type GrpcOptions, settingsOf } from './transport-options.ts';

const transports: Readonly<Record<string, (options: GrpcOptions) => OpenChannel>> = {
  'built-in HTTP/2': (options) => (endpoint) => http2Channel(endpoint, settingsOf(options)),
  'grpc-js': grpcTransport,
};

const cleanups: (() => void)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0).reverse()) cleanup();
});

async function listening(server: Http2Server | Server): Promise<number> {
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  cleanups.push(() => server.close());
  return (server.address() as AddressInfo).port;
}

/** Starts a server that handles every call with the given function. */
async function serve(handler: (stream: ServerHttp2Stream) => void): Promise<number> {
  const server = createServer();
  server.on('session', (session) => {
    cleanups.push(() => session.destroy());
    session.on('error', () => {});
  });
  server.on('stream', (stream) => {
    stream.on('error', () => {});
    stream.resume();
    handler(stream);
  });
  return listening(server);
}

/** Starts a server that handles every connection with the given function. */
async function serveBytes(handler: (socket: Socket) => void): Promise<number> {
  const server = createTcpServer((socket) => {
    cleanups.push(() => socket.destroy());
    socket.on('error', () => {});
    handler(socket);
  });
  return listening(server);
}

function message(content: Buffer, flag = 0): Buffer {
  const prefix = Buffer.alloc(5, flag);
  prefix.writeUInt32BE(content.length, 1);
  return Buffer.concat([prefix, content]);
}

const grpc = { ':status': 200, 'content-type': 'application/grpc' };

/** Responds with `body`, followed by trailers. */
function reply(stream: ServerHttp2Stream, body: Buffer, trailers: object = { 'grpc-status': '0' }, head = {}): void {
  stream.respond({ ...grpc, ...head }, { waitForTrailers: true });
  stream.on('wantTrailers', () => stream.sendTrailers({ ...trailers }));
  stream.end(body);
}

type Told = Partial<Pick<RpcError, 'status' | 'details' | 'sent'>>;
const rstStream = (code: number, meaning = ''): Told => ({
  status: Status.INTERNAL,
  details: `Received RST_STREAM with code ${code}${meaning}`,
});

describe.each(Object.entries(transports))('%s', (_name, transport) => {
  function open(port: number, options: GrpcOptions = {}): Channel {
    const channel = transport(options)(parseEndpoint(`127.0.0.1:${port}`));
    cleanups.push(() => channel.close());
    return channel;
  }

  async function told(channel: Channel): Promise<Told> {
    const attempt = { timeoutMs: 20_000, signal: undefined, metadata: {} };
    const error = await channel.unary('/a/b', Buffer.from('x'), attempt).then(
      (handler) => expect.unreachable(`responded with ${handler}`),
      (reason: RpcError) => reason,
    );
    const { status, details, sent } = error;
    return { status, details, sent };
  }

  test.each<[string, (stream: ServerHttp2Stream) => void, Told]>([
    [
      'a trailers-only response',
      (stream) => stream.respond({ ...grpc, 'grpc-status': '9', 'grpc-message': 'no %C3%A4' }, { endStream: true }),
      { status: Status.FAILED_PRECONDITION, details: 'no ä' },
    ],
    [
      'a proxy without an upstream',
      (stream) => stream.respond({ ':status': 503 }, { endStream: true }),
      { status: Status.UNAVAILABLE, details: 'Received HTTP status code 503' },
    ],
    [
      'an error page from a proxy',
      (stream) => {
        stream.respond({ ':status': 502, 'content-type': 'text/html' });
        stream.end('<html>bad gateway</html>');
      },
      { status: Status.UNAVAILABLE, details: 'Received HTTP status code 502' },
    ],
    [
      'a server that is not gRPC',
      (stream) => stream.respond({ ':status': 404 }, { endStream: true }),
      { status: Status.UNIMPLEMENTED, details: 'Received HTTP status code 404' },
    ],
    [
      'no status in the trailers',
      (stream) => reply(stream, message(Buffer.from('a')), { other: 'x' }),
      { status: Status.UNKNOWN, details: 'Received HTTP status code 200' },
    ],
    [
      'no trailers',
      (stream) => {
        stream.respond(grpc);
        stream.end(message(Buffer.from('a')));
      },
      rstStream(0, ' (Call ended without gRPC status)'),
    ],
    [
      'no message',
      (stream) => reply(stream, Buffer.alloc(0)),
      { status: Status.UNIMPLEMENTED, details: 'No message received' },
    ],
    [
      'an oversized message',
      (stream) => reply(stream, message(Buffer.alloc(1_001))),
      { status: Status.RESOURCE_EXHAUSTED, details: 'Received message larger than max (1001 vs 1000)' },
    ],
    [
      'an oversized compressed message',
      (stream) => reply(stream, message(gzipSync(Buffer.alloc(100_000)), 1), undefined, { 'grpc-encoding': 'gzip' }),
      {
        status: Status.RESOURCE_EXHAUSTED,
        details: 'Received message that decompresses to a size larger than 1000',
      },
    ],
    ['a stream reset with an internal error', (stream) => stream.close(2), rstStream(2, ' (Internal server error)')],
    ['a stream reset with another code', (stream) => stream.close(3), rstStream(3)],
    [
      'a member that shuts down',
      (stream) => stream.close(8),
      { status: Status.UNAVAILABLE, details: 'the member ended the call' },
    ],
    [
      'an overloaded member',
      (stream) => stream.close(11),
      { status: Status.RESOURCE_EXHAUSTED, details: 'Bandwidth exhausted or memory limit exceeded' },
    ],
    [
      'a stream that is refused twice',
      (stream) => stream.close(7),
      { status: Status.UNAVAILABLE, details: 'Stream refused by server', sent: false },
    ],
    [
      'a dropped connection',
      (stream) => stream.session?.destroy(),
      { status: Status.UNAVAILABLE, details: 'Connection dropped' },
    ],
  ])('%s', async (_case, handler, expected) => {
    const channel = open(await serve(handler), { responseBytesMax: 1_000 });
    expect(await told(channel)).toEqual({ sent: true, ...expected });
  });

  test.each([
    ['gzip', gzipSync],
    ['deflate', deflateSync],
  ])('decodes responses compressed with %s', async (encoding, compress) => {
    const port = await serve((stream) =>
      reply(stream, message(compress('hello'), 1), undefined, { 'grpc-encoding': encoding }),
    );
    const handler = await open(port).unary('/a/b', Buffer.from('x'), {
      timeoutMs: 20_000,
      signal: undefined,
      metadata: {},
    });
    expect(handler.toString()).toBe('hello');
  });

  test('retries a call whose stream was refused', async () => {
    let calls = 0;
    const port = await serve((stream) => {
      calls += 1;
      if (calls === 1) stream.close(7);
      else reply(stream, message(Buffer.from('second')));
    });
    const handler = await open(port).unary('/a/b', Buffer.from('x'), {
      timeoutMs: 20_000,
      signal: undefined,
      metadata: {},
    });
    expect(handler.toString()).toBe('second');
  });

  test('queues calls beyond the concurrent stream limit of the member', async () => {
    const server = createServer({ settings: { maxConcurrentStreams: 3 } });
    let atOnce = 0;
    let most = 0;
    server.on('stream', (stream) => {
      atOnce += 1;
      most = Math.max(most, atOnce);
      stream.resume();
      stream.on('close', () => {
        atOnce -= 1;
      });
      setImmediate(() => reply(stream, message(Buffer.from('a'))));
    });
    const channel = open(await listening(server));
    await channel.connect(20_000, undefined);
    const attempt = { timeoutMs: 20_000, signal: undefined, metadata: {} };
    const responses = await Promise.all(
      Array.from({ length: 50 }, () => channel.unary('/a/b', Buffer.from('x'), attempt)),
    );
    expect(responses.map(String)).toEqual(new Array(50).fill('a'));
    expect(most).toBeLessThanOrEqual(3);
  });

  test.each<[string, (socket: Socket) => void, RegExp]>([
    [
      'a web server',
      (socket) => socket.once('data', () => socket.end('HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n')),
      /^(?:Failed to connect|Protocol error)/,
    ],
    ['a server that closes the connection', (socket) => socket.destroy(), /closed immediately|ECONNRESET/],
    ['a TLS server', (socket) => socket.end(Buffer.from('15030100020246', 'hex')), /TLS|Protocol error/],
  ])('reports the call as unsent when the endpoint is %s', async (_case, handler, details) => {
    const error = await told(open(await serveBytes(handler)));
    expect(error).toEqual({ status: Status.UNAVAILABLE, sent: false, details: expect.stringMatching(details) });
  });
});
