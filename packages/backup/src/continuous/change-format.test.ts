import { UnsupportedError } from '@quorate/base';
import { KeyValue } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  type Change,
  changePayloads,
  decodeFrame,
  decodeHeader,
  encodeFrame,
  encodeHeader,
  FrameType,
  frameHeaderBytes,
  frameSize,
  leasePayload,
  putOf,
  readChanges,
  readLease,
} from './change-format.ts';

const header = { clusterId: 0xcdf818194e3a8c32n, after: 12_345, begunMs: Date.UTC(2026, 11, 22, 6, 48) };
const text = `quorate changes 1
cluster cdf818194e3a8c32
after 12345
begun 2026-12-22T06:48:00.000Z
crc32 81dffa28

`;
const put = (key: string, value: Buffer, modRevision: number): Change =>
  putOf(KeyValue.create({ key: Buffer.from(key), value, modRevision, createRevision: modRevision, version: 1 }));

test('files of format 1 stay readable', () => {
  const bytes = encodeHeader(header);
  expect(bytes.toString()).toBe(text);
  expect(decodeHeader(bytes, 'f')).toEqual({ ...header, sizeBytes: bytes.length });
  const payload = Buffer.concat(changePayloads([put('a', Buffer.from('1'), 12_346)]));
  const frame = encodeFrame({ type: FrameType.changes, timeMs: header.begunMs, payload });
  expect(frame.toString('hex')).toBe(
    '12000000769a21040100000000c5819ca2010000' + '5a10120e0a016110ba6018ba6020012a0131',
  );
});

test('rejects a corrupt header and a later format version', () => {
  const bytes = encodeHeader(header);
  for (let i = 0; i < bytes.length; i++) {
    const corrupt = Buffer.from(bytes);
    corrupt[i]! ^= 1;
    expect(() => decodeHeader(corrupt, 'f')).toThrow(/^f /);
  }
  const later = Buffer.from(text.replace('changes 1', 'changes 2'));
  expect(() => decodeHeader(later, 'f')).toThrow(UnsupportedError);
});

test('a frame decodes to what was written, or not at all', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), fc.nat(), fc.nat(), (content, timeMs, offset) => {
      const frame = { type: FrameType.changes, timeMs, payload: Buffer.from(content) };
      const bytes = encodeFrame(frame);
      expect(frameSize(bytes)).toBe(bytes.length);
      expect(decodeFrame(bytes)).toEqual(frame);
      expect(decodeFrame(bytes.subarray(0, offset % bytes.length))).toBeUndefined();
      bytes[offset % bytes.length]! ^= 1 << (offset % 8);
      expect(decodeFrame(bytes)).toBeUndefined();
    }),
  );
  expect(decodeFrame(Buffer.alloc(frameHeaderBytes))).toBeUndefined();
});

test('changes are split between revisions, never within', () => {
  const large = Buffer.alloc(700_000);
  const changes = [put('a', large, 2), put('b', large, 2), put('c', large, 2), put('a', large, 3), put('a', large, 4)];
  const payloads = changePayloads(changes).map(readChanges);
  expect(payloads.map((some) => some.map(({ kv }) => kv.modRevision))).toEqual([
    [2, 2, 2],
    [3, 4],
  ]);
  expect(payloads.flat()).toEqual(changes);
  expect(readLease(leasePayload(7n, 60))).toEqual({ id: 7n, ttl: 60 });
});
