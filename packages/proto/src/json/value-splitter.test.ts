import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ValueSplitter } from './value-splitter.ts';

function split(chunks: readonly Buffer[]): string[] {
  const values: string[] = [];
  const splitter = new ValueSplitter((value) => values.push(String(value)));
  for (const chunk of chunks) splitter.push(chunk);
  splitter.end();
  return values;
}

test('finds values regardless of chunk boundaries', () => {
  const value = fc.dictionary(fc.string({ unit: 'binary' }), fc.jsonValue()).map((object) => JSON.stringify(object));
  const space = fc.constantFrom('', ' ', '\n', '\r\n\t');
  fc.assert(
    fc.property(fc.array(fc.tuple(value, space)), fc.integer({ min: 1, max: 9 }), (values, size) => {
      const bytes = Buffer.from(values.flat().join(''));
      const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) =>
        bytes.subarray(i * size, (i + 1) * size),
      );
      expect(split(chunks)).toEqual(values.map(([text]) => text));
    }),
  );
});

test('emits non-object input immediately, and an incomplete value at the end of the stream', () => {
  const values: string[] = [];
  const splitter = new ValueSplitter((value) => values.push(String(value)));
  splitter.push(Buffer.from('{} hello'));
  expect(values).toEqual(['{}', 'hello']);
  splitter.push(Buffer.from('{"a":'));
  expect([values.length, splitter.heldBytes]).toEqual([2, 5]);
  splitter.end();
  expect(values).toEqual(['{}', 'hello', '{"a":']);
});
