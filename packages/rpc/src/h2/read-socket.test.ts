import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { afterEach, describe, expect, test } from 'vitest';
import { readSocket } from './read-socket.ts';

/** Elsewhere, the data goes through the stream. */
const bypassesStream = process.platform === 'linux';
const open: { close(): void }[] = [];
afterEach(() => {
  for (const one of open.splice(0)) one.close();
});

/** Returns both ends of a loopback connection. The accepted end is paused. */
async function pair(): Promise<{ accepted: Socket; dialled: Socket }> {
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const dialled = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[accepted]] = (await Promise.all([once(server, 'connection'), once(dialled, 'connect')])) as [
    [Socket],
    unknown,
  ];
  open.push({
    close: () => {
      accepted.destroy();
      dialled.destroy();
      server.close();
    },
  });
  return { accepted, dialled };
}

/** Reads the socket until it ends. */
async function readAll(socket: Socket, chunks: Buffer[]): Promise<void> {
  readSocket(socket, (chunk) => chunks.push(chunk));
  socket.resume();
  await once(socket, 'end');
}

describe.each(['accepted', 'dialled'] as const)('a socket that was %s', (side) => {
  test('reads to the end without overwriting earlier chunks', async () => {
    const ends = await pair();
    const [reading, writing] = side === 'accepted' ? [ends.accepted, ends.dialled] : [ends.dialled, ends.accepted];
    const sent = [1, 300, 5_000, 70_000, 500_000, 8, 64 * 1024].map((size) => randomBytes(size));
    const chunks: Buffer[] = [];
    const read = readAll(reading, chunks);
    for (const bytes of sent) {
      writing.write(bytes);
      await new Promise(setImmediate);
    }
    writing.end();
    await read;
    expect(Buffer.concat(chunks).equals(Buffer.concat(sent))).toBe(true);
    expect(chunks.length).toBeGreaterThan(sent.length);
    expect(reading.listenerCount('data')).toBe(bypassesStream ? 0 : 1);
  });

  test('delivers nothing while paused', async () => {
    const ends = await pair();
    const [reading, writing] = side === 'accepted' ? [ends.accepted, ends.dialled] : [ends.dialled, ends.accepted];
    const chunks: Buffer[] = [];
    let onChunk = (): void => {};
    readSocket(reading, (chunk) => {
      chunks.push(chunk);
      reading.pause();
      onChunk();
    });
    const next = (): Promise<void> => new Promise((resolve) => (onChunk = resolve));
    reading.resume();
    writing.write(Buffer.alloc(1_000_000));
    await next();
    const before = reading.bytesRead - (bypassesStream ? 0 : reading.readableLength);
    for (let turn = 0; turn < 50; turn++) await new Promise(setImmediate);
    expect(chunks.length).toBe(1);
    // A paused stream fills its own buffer.
    expect(reading.bytesRead).toBe(bypassesStream ? before : before + reading.readableLength);
    while (Buffer.concat(chunks).length < 1_000_000) {
      const more = next();
      reading.resume();
      await more;
    }
    expect(chunks.length).toBeGreaterThan(10);
  });
});

test('delivers data already buffered by the stream first', async () => {
  const { accepted, dialled } = await pair();
  dialled.write('first');
  accepted.read(0);
  await once(accepted, 'readable');
  expect(accepted.readableLength).toBe(5);
  const chunks: Buffer[] = [];
  const read = readAll(accepted, chunks);
  dialled.end('then');
  await read;
  expect(Buffer.concat(chunks).toString()).toBe('firstthen');
});

test('falls back to stream reads for a stream that is not a net.Socket', async () => {
  const stream = new PassThrough() as unknown as Socket;
  const chunks: Buffer[] = [];
  const read = readAll(stream, chunks);
  stream.end('all');
  await read;
  expect(Buffer.concat(chunks).toString()).toBe('all');
});

test('falls back to stream reads when the socket handle has no useUserBuffer', async () => {
  const ends = await pair();
  Object.assign((ends.accepted as unknown as { _handle: object })._handle, { useUserBuffer: undefined });
  const chunks: Buffer[] = [];
  const read = readAll(ends.accepted, chunks);
  ends.dialled.end('all');
  await read;
  expect([Buffer.concat(chunks).toString(), ends.accepted.listenerCount('data')]).toEqual(['all', 1]);
});
