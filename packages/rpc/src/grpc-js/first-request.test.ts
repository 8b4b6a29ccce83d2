import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { Flag, FrameType, prefaceText, writeFrameHeader } from '../h2/frames.ts';
import { classifyConnection } from './first-request.ts';

function frame(type: number, flags: number, payload = ''): Buffer {
  const bytes = Buffer.from(`${' '.repeat(9)}${payload}`, 'latin1');
  writeFrameHeader(bytes, 0, payload.length, type, flags, type === FrameType.settings ? 0 : 1);
  return bytes;
}

const start = Buffer.concat([Buffer.from(prefaceText), frame(FrameType.settings, 0)]);
const ack = frame(FrameType.settings, Flag.ack);
const contentType = (value: string): string => `\x00\x0ccontent-type${String.fromCharCode(value.length)}${value}`;
const grpcBlock = contentType('application/grpc+proto');
const grpcRequest = frame(FrameType.headers, Flag.endHeaders, grpcBlock);

async function classify(chunks: readonly Buffer[], waitMs = 0) {
  const socket = new Duplex({ read: () => {}, write: (_chunk, _encoding, done) => done() });
  const clock = new ManualClock();
  const kinds: string[] = [];
  const options = { clock, handshakeTimeoutMs: 100, maxConcurrentStreams: 10 };
  classifyConnection(socket as Socket, Buffer.alloc(0), options, (kind) => kinds.push(kind));
  for (const chunk of chunks) socket.push(chunk);
  await nextTurn();
  await clock.advance(waitMs);
  return socket.destroyed ? 'closed' : { kinds, bytes: socket.read() };
}

test.each([
  ['gRPC', 'grpc', grpcRequest],
  ['JSON', 'http', frame(FrameType.headers, Flag.endHeaders, contentType('application/json'))],
  [
    'padded and continued',
    'grpc',
    Buffer.concat([
      frame(FrameType.headers, Flag.padded | Flag.priority, `\x02\0\0\0\0\0${grpcBlock.slice(0, 5)}\0\0`),
      frame(FrameType.continuation, Flag.endHeaders, grpcBlock.slice(5)),
    ]),
  ],
])('classifies a %s request, and returns all bytes except the acknowledgment', async (_, kind, request) => {
  const expected = { kinds: [kind], bytes: Buffer.concat([start, request]) };
  for (const sent of [Buffer.concat([start, ack, request]), Buffer.concat([start, request, ack])]) {
    expect(await classify([sent])).toEqual(expected);
    expect(await classify([...sent].map((byte) => Buffer.of(byte)))).toEqual(expected);
  }
});

test('treats an idle connection as gRPC, and closes one that does not complete the handshake', async () => {
  expect(await classify([start, ack], 100)).toEqual({ kinds: ['grpc'], bytes: start });
  expect(await classify([start, grpcRequest], 100)).toBe('closed');
});

test.each([
  ['a wrong preface', [Buffer.alloc(30)]],
  ['an oversized frame', [start, frame(FrameType.data, 0, 'x'.repeat(16_385))]],
  ['invalid header compression', [start, frame(FrameType.headers, Flag.endHeaders, '\x80')]],
  ['too much data', [start, ...Array(270).fill(frame(FrameType.data, 0, 'x'.repeat(16_000)))]],
])('closes a connection with %s', async (_, chunks) => {
  expect(await classify(chunks)).toBe('closed');
});
