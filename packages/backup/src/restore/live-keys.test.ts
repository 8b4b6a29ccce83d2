import { crc32c } from '@quorate/wal';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { LiveKeys } from './live-keys.ts';

test('the living keys of a store are counted as a set counts them', () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(3_000), fc.boolean()), { maxLength: 4_000, size: 'max' }), (changes) => {
      const keys = new LiveKeys(crc32c);
      const set = new Set<string>();
      for (const [number, isPut] of changes) {
        const key = `key${number}`;
        if (isPut) keys.add(Buffer.from(key));
        else keys.delete(Buffer.from(key));
        if (isPut) set.add(key);
        else set.delete(key);
      }
      expect(keys.count).toBe(set.size);
    }),
    { numRuns: 20 },
  );
});
