import { expect, test } from 'vitest';
import { discard } from './discard.ts';

test('frees a large buffer, but neither a small one nor one that shares its memory', () => {
  const buffers = [Buffer.alloc(100_000), Buffer.alloc(1_000), Buffer.alloc(200_000).subarray(1)];
  for (const bytes of buffers) discard(bytes);
  expect(buffers.map(({ buffer }) => buffer.byteLength)).toEqual([0, 1_000, 200_000]);
});
