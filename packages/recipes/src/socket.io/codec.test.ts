import fc from 'fast-check';
import { expect, test } from 'vitest';
import { decodeMessage, encodeMessage } from './codec.ts';

test('decodes what it encoded', () => {
  const buffers = fc.uint8Array().map((bytes) => Buffer.from(bytes));
  const values = [fc.string(), fc.integer(), fc.constant(null), buffers];
  fc.assert(
    fc.property(
      fc.object({ values }),
      (message) => void expect(decodeMessage(encodeMessage(message))).toEqual(message),
    ),
  );
});

test('converts dates and typed arrays as Socket.IO does, and leaves the message unchanged', () => {
  const bytes = new Uint8Array([1, 2, 3]);
  const message = { data: [new Date(0), bytes.subarray(1), bytes.buffer, undefined] };
  expect(decodeMessage(encodeMessage(message))).toEqual({
    data: ['1970-01-01T00:00:00.000Z', Buffer.from([2, 3]), Buffer.from([1, 2, 3]), null],
  });
  expect(message.data[2]).toBe(bytes.buffer);
});
