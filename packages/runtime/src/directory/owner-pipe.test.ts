import { once } from 'node:events';
import { mkdtempSync, rmSync, truncateSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { Deferred } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { admitCaller, dialPipe, newPipe, type OwnerPipe, publishPipe, readPipe } from './owner-pipe.ts';

let base: string;
let pipe: OwnerPipe;
let clock: ManualClock;
beforeEach(() => {
  // Socket files stand in for pipes, so the path must be short.
  base = mkdtempSync('/tmp/quorate-pipe-');
  pipe = newPipe(`${base}/`);
  clock = new ManualClock();
});
afterEach(() => rmSync(base, { recursive: true }));

async function serve(onSocket: (socket: Socket) => void): Promise<void> {
  const server = createServer((socket) => onSocket(socket.on('error', () => {})));
  onTestFinished(() => void server.close());
  await once(server.listen(pipe.address), 'listening');
}

/** Resolves with everything that the socket receives until it closes. */
function received(socket: Socket): Promise<string> {
  let text = '';
  socket.on('error', () => {}).on('data', (chunk) => (text += String(chunk)));
  return new Promise((resolve) => socket.once('close', () => resolve(text)));
}

test('both ends receive exactly the bytes that follow the tokens', async () => {
  await serve((socket) =>
    admitCaller(socket, pipe, clock, (head) => {
      socket.write(head);
      socket.pipe(socket);
    }),
  );
  let echoed = '';
  const socket = dialPipe(pipe, (chunk) => (echoed += String(chunk)));
  await once(socket.end('request'), 'close');
  expect(echoed).toBe('request');
});

test('a caller with a wrong token is disconnected and receives nothing', async () => {
  const onCaller = vi.fn();
  await serve((socket) => admitCaller(socket, pipe, clock, onCaller));
  const socket = connect(pipe.address);
  socket.write(newPipe('').callerToken);
  expect(await received(socket)).toBe('');
  expect(onCaller).not.toHaveBeenCalled();
});

test('a caller that only reads is disconnected and receives nothing', async () => {
  const accepted = new Deferred<void>();
  await serve((socket) => {
    admitCaller(socket, pipe, clock, () => {});
    accepted.resolve();
  });
  const text = received(connect(pipe.address));
  await accepted.promise;
  clock.advance(10_000);
  expect(await text).toBe('');
});

test("a caller accepts nothing from a server that has only the pipe's name", async () => {
  await serve((socket) => socket.pipe(socket));
  const onData = vi.fn();
  const socket = dialPipe(pipe, onData);
  socket.write('more');
  const [error] = await once(socket, 'error');
  expect(error.message).toContain('not a process of the data directory');
  expect(onData).not.toHaveBeenCalled();
});

test('dialing fails without an owner', async () => {
  const [error] = await once(dialPipe(undefined, vi.fn()), 'error');
  expect(error.message).toBe('no process is sharing the data directory');
});

test('reads a published pipe, but not a missing or incomplete file', async () => {
  const file = join(base, 'member');
  expect(readPipe(file, `${base}/`)).toBeUndefined();
  await publishPipe(file, pipe);
  expect(readPipe(file, `${base}/`)).toEqual(pipe);
  truncateSync(file, 100);
  expect(readPipe(file, `${base}/`)).toBeUndefined();
});
