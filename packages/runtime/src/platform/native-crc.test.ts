import { crc32c } from '@quorate/wal';
import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { acceleratedCrc32c, loadNativeCrc32c } from './native-crc.ts';

const source = Buffer.from(Array.from({ length: 70_000 }, (_, i) => Math.imul(i * i, 0x9e37_79b1) >>> 24));

test('the native library agrees with JavaScript for every offset, length and seed', () => {
  const native = vi.fn(loadNativeCrc32c());
  const checksum = acceleratedCrc32c(() => native);
  const lengths = fc.oneof(fc.integer({ min: 1_000, max: 1_100 }), fc.nat(source.length));
  const seeds = fc.integer({ min: -(2 ** 31), max: 2 ** 32 - 1 });
  fc.assert(
    fc.property(fc.nat(17), lengths, seeds, (offset, length, seed) => {
      const bytes = source.subarray(offset, offset + length);
      expect(checksum(bytes, seed)).toBe(crc32c(bytes, seed));
    }),
  );
  expect(native).toHaveBeenCalled();
});

test('loads the library only for a large input, and works without it', () => {
  const load = vi.fn(() => {
    throw new Error('cannot find module');
  });
  const checksum = acceleratedCrc32c(load);
  expect(checksum(Buffer.from('123456789'), 0)).toBe(0xe306_9283);
  expect(load).not.toHaveBeenCalled();
  for (const seed of [0, 7]) expect(checksum(source, seed)).toBe(crc32c(source, seed));
  expect(load).toHaveBeenCalledOnce();
});
