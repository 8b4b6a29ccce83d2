import fc from 'fast-check';
import { expect, test } from 'vitest';
import { crc, crc32c, crcOfWords } from './crc.ts';

const check = Buffer.from('123456789');

/** Bitwise reference implementation. */
function slow(bytes: Uint8Array, seed: number, polynomial: number): number {
  let rest = ~seed >>> 0;
  for (const byte of bytes) {
    rest = (rest ^ byte) >>> 0;
    for (let bit = 0; bit < 8; bit++) rest = rest & 1 ? (rest >>> 1) ^ polynomial : rest >>> 1;
  }
  return ~rest >>> 0;
}

/** Short, medium and long inputs. */
const length = fc.oneof(
  fc.integer({ min: 0, max: 80 }),
  fc.integer({ min: 500, max: 1_100 }),
  fc.integer({ min: 16_300, max: 17_000 }),
  fc.integer({ min: 32_768, max: 33_300 }),
);
const bytes = fc.tuple(length, fc.nat()).map(([count, start]) => {
  const made = new Uint8Array(count);
  // The linear congruential generator of POSIX.
  for (let i = 0, state = start; i < count; i++) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    made[i] = state >>> 24;
  }
  return made;
});
const seed = fc.nat(0xffff_ffff);

test('matches the published check values', () => {
  expect(crc(check, 0)).toBe(0xcbf4_3926);
  expect(crc32c(check, 0)).toBe(0xe306_9283);
});

test('matches the reference implementation for every length and seed', () => {
  fc.assert(
    fc.property(bytes, seed, (input, start) => {
      expect(crc(input, start)).toBe(slow(input, start, 0xedb8_8320));
      expect(crc32c(input, start)).toBe(slow(input, start, 0x82f6_3b78));
    }),
  );
});

test('a word range within a buffer has the same checksum as a copy of it', () => {
  fc.assert(
    fc.property(bytes, fc.nat(9), seed, (input, before, start) => {
      const words = input.subarray(0, input.length - (input.length % 4));
      const whole = Buffer.concat([Buffer.alloc(before, 1), words, Buffer.alloc(3, 1)]);
      const view = new DataView(whole.buffer, whole.byteOffset, whole.length);
      expect(crcOfWords(view, before, before + words.length, start)).toBe(slow(words, start, 0xedb8_8320));
    }),
  );
});

test('incremental and one-shot checksums are equal', () => {
  fc.assert(
    fc.property(bytes, bytes, (a, b) => {
      expect(crc(b, crc(a, 0))).toBe(crc(Buffer.concat([a, b]), 0));
      expect(crc32c(b, crc32c(a, 0))).toBe(crc32c(Buffer.concat([a, b]), 0));
    }),
  );
});
