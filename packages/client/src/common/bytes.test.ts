import fc from 'fast-check';
import { test } from 'vitest';
import { toBuffer } from './bytes.ts';

test('encodes any string as UTF-8', () => {
  const text = fc.oneof(fc.string({ maxLength: 40 }), fc.string({ unit: 'binary', maxLength: 40 }));
  fc.assert(fc.property(text, (one) => toBuffer(one).equals(Buffer.from(one))));
});
