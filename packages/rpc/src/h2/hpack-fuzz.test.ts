/** Corrupted header blocks, after valid ones that filled the dynamic table. */
import { applyEdits, edits, fuzz, fuzzing } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ErrorCode } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';
import { HpackDecoder } from './hpack-decoder.ts';

/** The blocks of three connections, from RFC 7541, C.3, C.4 and C.6. */
const connections = [
  [
    '828684410f7777772e6578616d706c652e636f6d',
    '828684be58086e6f2d6361636865',
    '828785bf400a637573746f6d2d6b65790c637573746f6d2d76616c7565',
  ],
  [
    '828684418cf1e3c2e5f23a6ba0ab90f4ff',
    '828684be5886a8eb10649cbf',
    '828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf',
  ],
  [
    '3fe101488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f0b97c8e9ae82ae43d3',
    '4883640effc1c0bf',
    '88c16196d07abe941054d444a8200595040b8166e084a62d1bffc05a839bd9ab',
  ],
];
const listBytesMax = 256;

/** The fields of each block, up to the first that is rejected. `padding` surrounds each block. */
function decodeAll(blocks: readonly Buffer[], padding: Buffer): unknown[] {
  const decoder = new HpackDecoder(listBytesMax);
  const outcomes: unknown[] = [];
  for (const block of blocks) {
    try {
      const { fields } = decoder.decode(
        Buffer.concat([padding, block, padding]),
        padding.length,
        padding.length + block.length,
      );
      expect(fields.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)).toBeLessThanOrEqual(listBytesMax);
      expect(decoder.table.sizeBytes).toBeLessThanOrEqual(decoder.table.sizeBytesMax);
      outcomes.push(fields.map(({ name, value }) => [name, value]));
    } catch (error) {
      if (!(error instanceof ConnectionError && error.code === ErrorCode.compressionError)) throw error;
      return [...outcomes, error.message];
    }
  }
  return outcomes;
}

test('a header block is rejected or decoded within the limits, whatever bytes surround it', fuzzing, async () => {
  await fuzz(fc.tuple(fc.constantFrom(...connections), fc.nat(2), edits()), 1_000, ([texts, index, changes]) => {
    const blocks = texts.map((text, i) => applyEdits(Buffer.from(text, 'hex'), i === index ? changes : []));
    expect(decodeAll(blocks, Buffer.alloc(64, 0x01))).toEqual(decodeAll(blocks, Buffer.alloc(0)));
  });
});
