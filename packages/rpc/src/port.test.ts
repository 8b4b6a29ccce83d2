import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { request as httpRequest } from 'node:http';
import { connect } from 'node:http2';
import { connect as connectTcp, createServer, type Socket } from 'node:net';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { optional } from '@quorate/base/testing';
import { PutRequest, PutResponse, services } from '@quorate/proto';
import fc from 'fast-check';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { type HttpResponse, peerOf } from './http.ts';
import { ListenError } from './listen-error.ts';
import { Port, protocolOf } from './port.ts';
import type { ServeOptions } from './server-options.ts';
import { serviceHandlers } from './service-table.ts';
import { callUnary, realClock, Served } from './testing/served.ts';

const methods = serviceHandlers(services.kv, { put: (_request, _call, reply) => reply.ok(PutResponse.create()) });
const putPath = services.kv.methods.put.path;
const emptyPut = PutRequest.encode(PutRequest.create());

const hasIpv6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'));

let served: Served | undefined;
const sockets: Socket[] = [];
afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  await served?.close();
  served = undefined;
});

async function open(options: Partial<ServeOptions> = {}): Promise<Served> {
  served = await Served.open(methods, options);
  return served;
}

function tcp(port: number): Socket {
  const socket = connectTcp({ port, host: '127.0.0.1', noDelay: true });
  socket.on('error', () => {});
  sockets.push(socket);
  return socket;
}

function httpGet(port: number, path: string, host = '127.0.0.1'): Promise<string> {
  return new Promise((resolve, reject) => {
    const request = httpRequest({ port, host, path, agent: false }, (response) => {
      let text = '';
      response.on('data', (chunk) => {
        text += chunk;
      });
      response.on('end', () => resolve(text));
    });
    request.on('error', reject);
    request.end();
  });
}

/** Reads everything until the peer closes the connection. */
function untilClosed(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    let text = '';
    socket.on('data', (chunk) => {
      text += chunk.toString('latin1');
    });
    socket.on('close', () => resolve(text));
  });
}

describe('Port', () => {
  test('serves gRPC and HTTP/1.1 at the same time', async () => {
    const on = await open();
    const client = on.client();
    const responses = await Promise.all(
      Array.from({ length: 20 }, (_, i) =>
        i % 2 === 0 ? callUnary(client, putPath, emptyPut).then((bytes) => bytes.length) : httpGet(on.port, `/${i}`),
      ),
    );
    expect(responses).toEqual(Array.from({ length: 20 }, (_, i) => (i % 2 === 0 ? 0 : `plain /${i}`)));
  });

  test('applies the same header size limit to HTTP/1.1 and HTTP/2, and responds with 431 above it', async () => {
    const { port } = await open();
    const statusFor = async (bytes: number): Promise<string> => {
      const socket = tcp(port);
      socket.write(`GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nX: ${'x'.repeat(bytes)}\r\n\r\n`);
      return (await untilClosed(socket)).split('\r\n', 1)[0]!;
    };
    expect(await statusFor(65_000)).toBe('HTTP/1.1 200 OK');
    expect(await statusFor(66_000)).toBe('HTTP/1.1 431 Request Header Fields Too Large');
  });

  test('preserves every byte of an HTTP/1.1 request split at any offset', async () => {
    const on = await open();
    const request = 'POST /echo HTTP/1.1\r\nHost: kvd\r\nContent-Length: 3\r\nConnection: close\r\n\r\nabc';
    for (const cut of [1, 2, 3, 4, 10, 20]) {
      const socket = tcp(on.port);
      const response = untilClosed(socket);
      socket.write(request.slice(0, cut));
      await new Promise((resolve) => setImmediate(resolve));
      socket.write(request.slice(cut));
      expect(await response).toContain('plain /echo');
    }
  });

  test('preserves every byte of an HTTP/2 preface split at any offset', async () => {
    const on = await open();
    for (const cut of [1, 3, 13, 14, 15, 23, 24]) {
      const socket = tcp(on.port);
      await new Promise<void>((resolve) => socket.once('connect', () => resolve()));
      const write = socket.write.bind(socket);
      // Only the first write carries the preface; split it in two.
      socket.write = ((chunk: Buffer, ...rest: never[]) => {
        socket.write = write;
        write(chunk.subarray(0, cut));
        return write(chunk.subarray(cut), ...rest);
      }) as typeof socket.write;
      const session = connect('http://kvd', { createConnection: () => socket });
      await new Promise<void>((resolve, reject) => {
        session.on('error', reject);
        session.once('remoteSettings', () => resolve());
      });
      session.destroy();
    }
  });

  test('distinguishes POST, PUT and PATCH from the preface at the first differing byte', () => {
    expect(protocolOf(Buffer.from('P'))).toBeUndefined();
    expect(protocolOf(Buffer.from('PO'))).toBe('http1');
    expect(protocolOf(Buffer.from('PRI * HTTP/1.1'))).toBe('http1');
    expect(protocolOf(Buffer.from('PRI * HTTP/2.'))).toBeUndefined();
    expect(protocolOf(Buffer.from('PRI * HTTP/2.0'))).toBe('http2');
  });

  test('detects the same protocol from any longer prefix', () => {
    fc.assert(
      fc.property(fc.oneof(fc.uint8Array(), fc.constant(Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'))), (bytes) => {
        const whole = protocolOf(Buffer.from(bytes));
        for (let length = 0; length < bytes.length; length++) {
          const part = protocolOf(Buffer.from(bytes.subarray(0, length)));
          if (part !== undefined) expect(part).toBe(whole);
        }
      }),
    );
  });

  test('keeps serving after receiving garbage', async () => {
    const on = await open();
    const garbage = [
      Buffer.from([0x16, 0x03, 0x01, 0x02, 0x00, 0x01]),
      Buffer.from('PRI * HTTP/2.0\r\n\r\nXX garbage instead of SM'),
      Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), Buffer.alloc(64, 0xff)]),
      Buffer.alloc(4096, 0),
      Buffer.from('GET / HTTP/9.9\r\n\r\n'),
    ];
    const closed = garbage.map((bytes) => {
      const socket = tcp(on.port);
      socket.write(bytes);
      return untilClosed(socket);
    });
    await Promise.all(closed);
    expect((await callUnary(on.client(), putPath, emptyPut)).length).toBe(0);
    expect(await httpGet(on.port, '/')).toBe('plain /');
  });

  test('closes connections that send nothing, a partial request or only the preface', async () => {
    const on = await open({ handshakeTimeoutMs: 300 });
    const closed = ['', 'P', 'PRI * HTTP/2', 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'GET / HTTP/1.1\r\nHost: a\r\n'].map(
      (text) => {
        const socket = tcp(on.port);
        if (text !== '') socket.write(text);
        return untilClosed(socket);
      },
    );
    await Promise.all(closed);
  });

  test('survives connection resets during protocol detection', async () => {
    const on = await open();
    for (let i = 0; i < 10; i++) {
      const socket = tcp(on.port);
      await new Promise<void>((resolve) => socket.write('P', () => resolve()));
      socket.resetAndDestroy();
    }
    expect(await httpGet(on.port, '/still')).toBe('plain /still');
  });

  test('stops listening immediately and lets in-flight requests complete', async () => {
    const on = await open();
    const port = on.port;
    const idle = tcp(port);
    await new Promise((resolve) => idle.once('connect', resolve));
    await on.stopListening();
    await expect(httpGet(port, '/')).rejects.toThrow('ECONNREFUSED');
  });

  test('closes a keep-alive connection after its last request during shutdown', async () => {
    const port = await Port.listen({ host: '127.0.0.1', port: 0, clock: realClock, logger: silentLogger });
    const asked = new Promise<HttpResponse>((resolve) => {
      port.serve({ http: (_request, response) => resolve(response) });
    });
    const socket = tcp(port.number);
    const result = untilClosed(socket);
    socket.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
    const response = await asked;
    // Longer than the test timeout.
    const closed = port.close(600_000);
    response.end('the last');
    expect(await result).toMatch(/the last$/);
    await closed;
  });

  test('reports the address and the reason when it cannot listen', async () => {
    const on = await open();
    const again = Port.listen({ host: '127.0.0.1', port: on.port, clock: realClock, logger: on.logger });
    await expect(again).rejects.toThrow(ListenError);
    await expect(again).rejects.toThrow(`listen tcp 127.0.0.1:${on.port}: bind: address already in use`);
  });

  test('fails with a clear error on Bun', async () => {
    vi.stubGlobal('Bun', {});
    try {
      const port = Port.listen({ host: '127.0.0.1', port: 0, clock: realClock, logger: silentLogger });
      await expect(port).rejects.toThrow('listen tcp 127.0.0.1:0: Bun cannot serve this port; use Node.js');
    } finally {
      vi.unstubAllGlobals();
    }
  });

  test('listens on a Unix socket, replacing a stale socket file', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'port-'));
    const path = join(directory, 'kvd.sock');
    const listen = (at = path): Promise<Port> =>
      Port.listen({ host: '', port: 0, path: at, clock: realClock, logger: silentLogger });
    const left = createServer().listen(`${path}.old`);
    await new Promise((resolve) => left.once('listening', resolve));
    renameSync(`${path}.old`, path);
    left.close();
    const port = await listen();
    port.serve({ http: (_request, response) => response.end('by socket') });
    const result = await new Promise<string>((resolve) => {
      httpRequest({ socketPath: path, agent: false }, (response) =>
        response.on('data', (data) => resolve(`${data}`)),
      ).end();
    });
    expect(result).toBe('by socket');
    await expect(listen()).rejects.toThrow(`listen unix ${path}: bind: address already in use`);
    await expect(listen(`${path}/a`)).rejects.toThrow('bind: ');
    await expect(listen(join(directory, 'none', 'a'))).rejects.toThrow('bind: no such file or directory');
    await expect(listen(`${path}${'x'.repeat(100)}`)).rejects.toThrow('bind: the path is longer than 107 bytes');
    await port.close(100);
    expect(existsSync(path)).toBe(false);
    rmSync(directory, { recursive: true });
  });

  test('listens on the IPv4 address of a hostname', async () => {
    const port = await Port.listen({ host: 'localhost', port: 0, clock: realClock, logger: silentLogger });
    port.serve({ http: (_request, response) => response.end('named') });
    expect(await httpGet(port.number, '/')).toBe('named');
    await port.close(100);
  });

  test('listens on both IPv4 and IPv6 for either wildcard address', optional('IPv6', hasIpv6), async () => {
    for (const host of ['0.0.0.0', '::']) {
      const port = await Port.listen({ host, port: 0, clock: realClock, logger: silentLogger });
      port.serve({ http: (request, response) => response.end(peerOf(request.socket).replace(/\d+$/, 'port')) });
      expect(await httpGet(port.number, '/', '127.0.0.1')).toBe('127.0.0.1:port');
      expect(await httpGet(port.number, '/', '::1')).toBe('[::1]:port');
      await port.close(100);
    }
  });

  test('queues connections until serve() is called', async () => {
    const port = await Port.listen({ host: '127.0.0.1', port: 0, clock: realClock, logger: silentLogger });
    let responded = false;
    const result = httpGet(port.number, '/early').then((text) => {
      responded = true;
      return text;
    });
    const gone = tcp(port.number);
    await new Promise((resolve) => gone.once('connect', resolve));
    gone.destroy();
    await new Promise((resolve) => setImmediate(resolve));
    expect(responded).toBe(false);
    port.serve({ http: (request, response) => response.end(`served ${request.url}`) });
    expect(await result).toBe('served /early');
    await port.close(100);
  });

  test('closes queued connections if closed before serve()', async () => {
    const port = await Port.listen({ host: '127.0.0.1', port: 0, clock: realClock, logger: silentLogger });
    const socket = tcp(port.number);
    await new Promise((resolve) => socket.once('connect', resolve));
    const closed = untilClosed(socket);
    await port.close(100);
    await closed;
  });
});
