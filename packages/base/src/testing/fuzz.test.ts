import fc from 'fast-check';
import { expect, test } from 'vitest';
import { fuzz } from './fuzz.ts';
import { applyEdits, edits, mutated } from './mutations.ts';

test('finds a parser that allocates whatever a length field claims', async () => {
  const lengthPrefixed = mutated(fc.constant(Buffer.from([0, 0, 0, 1, 42])), { inPlace: true });
  const kept: Buffer[] = [];
  const parse = (input: Buffer): void => {
    if (input.readUInt32BE() > 2 ** 28 && kept.length === 0) kept.push(Buffer.allocUnsafe(2 ** 28));
  };
  await expect(fuzz(lengthPrefixed, 100, parse)).rejects.toMatchObject({
    cause: { message: expect.stringContaining('bytes of memory') },
  });
});

test('in-place edits keep the length and do not modify the original', () => {
  fc.assert(
    fc.property(fc.uint8Array(), edits({ inPlace: true }), (input, changes) => {
      const original = [...input];
      expect(applyEdits(input, changes)).toHaveLength(input.length);
      expect([...input]).toEqual(original);
    }),
  );
});
