import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { expect, test } from 'vitest';
import { ManualClock } from '../testing/served.ts';
import { h2Limits } from './connection-limits.ts';
import { ChunkPool, Output } from './output.ts';
import { Sender } from './sender.ts';
import { SocketWriter } from './socket-writer.ts';

/** Keeps what it is given until it drains. */
class SlowSocket extends EventEmitter {
  writableLength = 0;
  readonly #written: (() => void)[] = [];

  write(bytes: Buffer, written?: () => void): boolean {
    this.writableLength += bytes.length;
    if (written !== undefined) this.#written.push(written);
    return false;
  }

  /** Has written all, and does not say 'drain': it was never full. */
  finish(): void {
    this.writableLength = 0;
    for (const written of this.#written.splice(0)) written();
  }

  drain(): void {
    this.finish();
    this.emit('drain');
  }

  cork(): void {}
  uncork(): void {}
  pause(): void {}
  resume(): void {}
}

function open() {
  const socket = new SlowSocket();
  const output = new Output(new ChunkPool());
  const sender = new Sender(output, h2Limits.socketBytesMax);
  const parts = { output, sender, limits: h2Limits, clock: new ManualClock(), flush: () => {} };
  const writer = new SocketWriter({ socket: socket as unknown as Socket, ...parts });
  let taken = 0;
  writer.whenTaken(() => {
    taken++;
  });
  return { socket, output, writer, taken: () => taken };
}

const large = Buffer.alloc(100_000);

test('memory is free when the socket has written it, and not while it still refers to it', () => {
  const { socket, output, writer, taken } = open();
  output.append(large);
  writer.write();
  expect(taken()).toBe(0);
  socket.drain();
  expect(taken()).toBe(1);
  writer.write();
  socket.drain();
  expect(taken()).toBe(1);
});

test('memory is free after a short last write, too', () => {
  const { socket, output, writer, taken } = open();
  output.append(large.subarray(0, 5_000));
  writer.write();
  expect(taken()).toBe(0);
  socket.finish();
  expect(taken()).toBe(1);
});

test('a socket that drains says nothing of what it was not given yet', () => {
  const { socket, output, writer, taken } = open();
  output.append(large);
  socket.drain();
  expect(taken()).toBe(0);
  writer.write();
  socket.drain();
  expect(taken()).toBe(1);
});

test('of a connection that closes, no memory is said to be free', () => {
  const { socket, output, writer, taken } = open();
  output.append(large);
  writer.write();
  writer.close();
  socket.drain();
  expect(taken()).toBe(0);
});
