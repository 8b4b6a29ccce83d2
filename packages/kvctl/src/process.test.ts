import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, test } from 'vitest';
import { processIo } from './process.ts';

const { spawn, onInterrupt, fetchText } = processIo;

describe('programs', () => {
  test('reports the exit code of a child, and passes it the merged environment', async () => {
    const script = 'test "$GIVEN" = yes && test -n "$PATH" && exit 3';
    expect(await spawn(['sh', '-c', script], { GIVEN: 'yes' }).ended).toEqual({ at: 'exit', code: 3 });
  });

  test('starts a child without standard input', async () => {
    expect(await spawn(['sh', '-c', '! read -r line'], {}).ended).toEqual({ at: 'exit', code: 0 });
  });

  test('reports the signal that terminated a child', async () => {
    expect(await spawn(['sh', '-c', 'kill $$'], {}).ended).toEqual({ at: 'signal', signal: 'SIGTERM' });
  });

  test.each([
    ['no-such-program-anywhere', 'ENOENT'],
    ['/etc/passwd', 'EACCES'],
  ])('reports a failure to start %s: %s', async (program, reason) => {
    expect(await spawn([program], {}).ended).toEqual({ at: 'start', reason });
  });

  test('reports an environment variable that exceeds the system limit', async () => {
    // Linux limits one variable to 32 pages, and macOS limits all of them together to 1 MiB.
    const child = spawn(['sh'], { VALUE: 'x'.repeat(2_100_000) });
    expect(await child.ended).toEqual({ at: 'start', reason: 'E2BIG' });
  });
});

test('calls the signal handler until it is removed', () => {
  const reported: string[] = [];
  const others = process.listenerCount('SIGTERM');
  const forget = onInterrupt((name) => reported.push(name));
  process.emit('SIGTERM', 'SIGTERM');
  process.emit('SIGINT', 'SIGINT');
  process.emit('SIGHUP', 'SIGHUP');
  forget();
  expect(reported).toEqual(['SIGTERM', 'SIGINT', 'SIGHUP']);
  expect(process.listenerCount('SIGTERM')).toBe(others);
});

describe('HTTP', () => {
  async function serving<T>(response: RequestListener, body: (url: string) => Promise<T>): Promise<T> {
    const server = createServer(response).listen(0, '127.0.0.1');
    await once(server, 'listening');
    try {
      return await body(`http://127.0.0.1:${(server.address() as AddressInfo).port}/metrics`);
    } finally {
      server.close();
    }
  }

  test('returns the body of an HTTP response', async () => {
    const text = await serving(
      (request, response) => {
        response.write(`${request.url}\n`);
        response.end('ü');
      },
      (url) => fetchText(url, undefined),
    );
    expect(text).toBe('/metrics\nü');
  });

  test('rejects on a non-200 status or a refused connection', async () => {
    const reject: RequestListener = (_, response) => response.writeHead(503).end('no');
    await expect(serving(reject, (url) => fetchText(url, undefined))).rejects.toThrow('status 503');
    await expect(fetchText('http://127.0.0.1:1/metrics', undefined)).rejects.toThrow('ECONNREFUSED');
  });
});
