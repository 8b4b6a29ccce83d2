/**
 * Corrupts one store in many ways: flipped bits, zeroed sectors and swapped pages.
 * `QUORATE_STORE_DAMAGE` sets the number of copies (default: 100), and `QUORATE_STORE_DAMAGE_SEED`
 * the seed.
 */
import { expect, test } from 'vitest';
import { openCorrupted } from '../../support/storage/store-corruption.ts';

const copies = Number(process.env['QUORATE_STORE_DAMAGE'] ?? 100);
const seed = Number(process.env['QUORATE_STORE_DAMAGE_SEED'] ?? 1);

test('a corrupt store either returns the written data or is rejected', { timeout: 600_000 }, async () => {
  const { wrong, same, before, found } = await openCorrupted('read', { from: seed, to: seed + copies, lanes: 2 });
  expect(wrong).toEqual([]);
  expect(same + before + found).toBe(copies);
  expect(found).toBeGreaterThan(copies / 4);
});
