import { expect, test } from 'vitest';
import { FrameReader } from './frame-reader.ts';
import { Flag, FrameType, frame } from './h2-frames.ts';
import { countMessages } from './messages.ts';

const frames = [
  frame(FrameType.headers, Flag.endHeaders, 3, Buffer.from('headers')),
  frame(FrameType.data, 0, 3, Buffer.from('one')),
  frame(FrameType.data, 0, 5, Buffer.alloc(0)),
  frame(FrameType.data, Flag.endStream, 3, Buffer.from('and two')),
  frame(FrameType.ping, 0, 0, Buffer.from('12345678')),
];

/** Feeds the frames to a reader in `size`-byte chunks of one reused buffer. Returns its events. */
function read(size: number): string[] {
  const seen: string[] = [];
  let payload = '';
  const reader = new FrameReader({
    onPayload: (_stream, bytes, start, end) => {
      payload += bytes.toString('latin1', start, end);
    },
    onData: (stream, flags, length) => {
      seen.push(`DATA of ${stream}, flags ${flags}, ${length} bytes: ${payload}`);
      payload = '';
    },
    onFrame: (bytes, at, end) => seen.push(`frame ${bytes[at + 3]}: ${bytes.toString('latin1', at + 9, end)}`),
  });
  const bytes = Buffer.concat(frames);
  const memory = Buffer.alloc(size);
  for (let at = 0; at < bytes.length; at += size) {
    const count = bytes.copy(memory, 0, at, at + size);
    reader.read(memory.subarray(0, count));
  }
  return seen;
}

test('reassembles frames that are split at any byte', () => {
  for (let size = 1; size <= Buffer.concat(frames).length; size++) {
    expect(read(size), `in pieces of ${size} bytes`).toEqual([
      'frame 1: headers',
      'DATA of 3, flags 0, 3 bytes: one',
      'DATA of 5, flags 0, 0 bytes: ',
      'DATA of 3, flags 1, 7 bytes: and two',
      'frame 6: 12345678',
    ]);
  }
});

test('counts a message when its last byte arrives, wherever the stream is split', () => {
  const messages = Buffer.from([0, 0, 0, 0, 2, 7, 7, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, ...Buffer.alloc(256)]);
  for (let size = 1; size <= messages.length; size++) {
    const endedAt: number[] = [];
    let end = 0;
    const take = countMessages(() => endedAt.push(end));
    for (let start = 0; start < messages.length; start = end) {
      end = Math.min(start + size, messages.length);
      take(messages, start, end);
    }
    expect(endedAt).toEqual(
      [7, 12, messages.length].map((at) => Math.min(Math.ceil(at / size) * size, messages.length)),
    );
  }
});
