/** Corrupts one store in many ways: flipped bits, zeroed sectors and swapped pages. */
import { scaled, testSeed } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { openCorrupted } from '../../support/storage/store-corruption.ts';

const copies = scaled(100);
const seed = testSeed();

test('a corrupt store either returns the written data or is rejected', { timeout: 600_000 }, async () => {
  const { wrong, same, before, found } = await openCorrupted('read', { from: seed, to: seed + copies, lanes: 2 });
  expect(wrong).toEqual([]);
  expect(same + before + found).toBe(copies);
  expect(found).toBeGreaterThan(copies / 4);
});
