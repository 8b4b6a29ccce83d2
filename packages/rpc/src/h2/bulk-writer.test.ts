import { fstatSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { availableParallelism } from 'node:os';
import { platform } from 'node:process';
import { SeededRandom } from '@quorate/base';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { ManualClock } from '../testing/served.ts';
import { BulkWriter, bulkBytesMax, noteShortWrite } from './bulk-writer.ts';
import { h2Limits } from './connection-limits.ts';
import { ChunkPool, Output } from './output.ts';
import { Sender } from './sender.ts';
import { SocketWriter } from './socket-writer.ts';

let server: Server;
const sockets: Socket[] = [];

beforeEach(async () => {
  server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
});

afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
  server.close();
});

/** Both ends of a connection; the client reads nothing until it is told to. */
async function pair(): Promise<{ readonly ours: Socket; readonly client: Socket }> {
  const accepted = new Promise<Socket>((resolve) => server.once('connection', resolve));
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const ours = await accepted;
  sockets.push(client, ours);
  client.pause();
  ours.on('error', () => {});
  return { ours, client };
}

/** Everything until the connection ends, read a little at a time. */
async function readAll(client: Socket): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for await (const chunk of client) {
    chunks.push(chunk as Buffer);
    if (chunks.length % 50 === 0) await new Promise((resolve) => setImmediate(resolve));
  }
  return Buffer.concat(chunks);
}

function randomPieces(random: SeededRandom, count: number): Buffer[] {
  return Array.from({ length: count }, () => {
    const piece = Buffer.alloc(1 + random.below(40_000));
    for (let i = 0; i < piece.length; i += 100) piece[i] = random.below(256);
    return piece;
  });
}

/** The descriptor of a socket, as the writer finds it. */
function descriptorOf(socket: Socket): number {
  return (socket as unknown as { readonly _handle: { readonly fd: number } })._handle.fd;
}

describe.runIf(platform === 'linux')('long answers written by the thread pool', () => {
  test('arrive whole and in order at clients that read late, on more connections than have a turn', async () => {
    const random = new SeededRandom(7);
    const pairs = [await pair(), await pair(), await pair(), await pair(), await pair()];
    await Promise.all(
      pairs.map(async ({ ours, client }) => {
        const bulk = BulkWriter.of(ours)!;
        const written: Buffer[] = [];
        const sending = (async () => {
          for (let i = 0; i < 4; i++) {
            // More than the system keeps for a socket.
            const pieces = randomPieces(random, 400);
            written.push(...pieces);
            await new Promise((resolve) => bulk.write(pieces, resolve));
            expect(bulk.isBusy).toBe(false);
          }
          ours.end();
        })();
        const received = await readAll(client);
        await sending;
        expect(received.equals(Buffer.concat(written))).toBe(true);
      }),
    );
  });

  test('keep their socket open until the pool is done, so that it never writes to another file', async () => {
    const { ours } = await pair();
    const bulk = BulkWriter.of(ours)!;
    const fd = descriptorOf(ours);
    const closed = new Promise((resolve) => ours.once('close', resolve));
    bulk.write([Buffer.alloc(4_000_000)], () => expect.unreachable('the client has read nothing'));
    ours.destroy();
    expect(fstatSync(fd).isSocket()).toBe(true);
    await closed;
    expect(() => fstatSync(fd)).toThrow('EBADF');
  });

  test('let what was gathered meanwhile follow, and the end of the connection after that', async () => {
    const { ours, client } = await pair();
    const output = new Output(new ChunkPool());
    const sender = new Sender(output, h2Limits.socketBytesMax);
    const parts = { output, sender, limits: h2Limits, clock: new ManualClock(), flush: () => {} };
    const writer = new SocketWriter({ socket: ours, ...parts, bulkOf: BulkWriter.of });
    const pieces = randomPieces(new SeededRandom(8), 300);
    for (const piece of pieces) output.append(piece);
    writer.write();
    expect(sender.congested).toBe(true);
    output.append(Buffer.from('last words'));
    writer.end();
    const received = await readAll(client);
    expect(received.equals(Buffer.concat([...pieces, Buffer.from('last words')]))).toBe(true);
  });

  test('get longer for a client that takes them at once, and short again when it does not', async () => {
    const { ours, client } = await pair();
    const output = new Output(new ChunkPool());
    const sender = new Sender(output, h2Limits.socketBytesMax);
    const parts = { output, sender, limits: h2Limits, clock: new ManualClock(), flush: () => {} };
    const writer = new SocketWriter({ socket: ours, ...parts, bulkOf: BulkWriter.of });
    const send = async (sizeBytes: number): Promise<void> => {
      output.append(Buffer.alloc(sizeBytes));
      writer.write();
      while (sender.congested) await new Promise((resolve) => setImmediate(resolve));
    };
    await send(200_000);
    expect(sender.socketBytesMax).toBe(2 * h2Limits.socketBytesMax);
    const sent = send(20_000_000);
    // The socket itself is written to only when it was full: a quick client would take it all.
    while (ours.bytesWritten === 0) await new Promise((resolve) => setImmediate(resolve));
    client.resume();
    await sent;
    expect(sender.socketBytesMax).toBe(h2Limits.socketBytesMax);
  });

  test('are shorter on two processors while other calls are answered, and long again afterwards', async () => {
    const { ours } = await pair();
    const bulk = BulkWriter.of(ours)!;
    noteShortWrite();
    expect(bulkBytesMax()).toBe(availableParallelism() <= 2 ? 512 * 1024 : 2560 * 1024);
    for (let i = 0; i < 4; i++) await new Promise((resolve) => bulk.write([Buffer.alloc(100)], resolve));
    expect(bulkBytesMax()).toBe(2560 * 1024);
  });

  test('are left to the socket where it is encrypted', async () => {
    const { ours } = await pair();
    expect(BulkWriter.of(Object.assign(ours, { encrypted: true }))).toBe(undefined);
  });
});
