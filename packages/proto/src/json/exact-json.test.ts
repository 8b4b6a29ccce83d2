import fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseExactly } from './exact-json.ts';
import { JsonError } from './json-error.ts';

const numbers = fc.oneof(
  fc.bigInt({ min: -(2n ** 64n), max: 2n ** 64n }).map(String),
  fc.stringMatching(/^-?[1-9]\d{0,25}(?:\.\d{1,25})?(?:[eE][+-]?\d{1,3})?$/),
);
const strings = fc
  .array(fc.oneof(numbers, fc.constantFrom(...'"\\{}[],: '), fc.string({ unit: 'binary', maxLength: 2 })))
  .map((parts) => parts.join(''));

test('keeps the text of every number, and the contents of every string and name', () => {
  const entries = fc.uniqueArray(fc.tuple(strings, strings, numbers), { selector: ([name]) => name });
  fc.assert(
    fc.property(entries, fc.constantFrom('', ' ', '\n\t'), (all, space) => {
      const members = all.map(([name, text, number]) =>
        [JSON.stringify(name), ':', '[', JSON.stringify(text), ',', number, ']'].join(space),
      );
      const { value, textOf } = parseExactly(`{${members.join(`${space},`)}}`, 1_000);
      const found = Object.entries(value as Record<string, [string, number]>);
      expect(new Map(found.map(([name, [text, number]]) => [name, [text, textOf(number)]]))).toEqual(
        new Map(all.map(([name, ...rest]) => [name, rest])),
      );
    }),
  );
});

test('accepts exactly the numbers that JSON.parse accepts', () => {
  /** Returns the position of the error, an empty string if it has none, or undefined without an error. */
  const errorOf = (parse: () => unknown): string | undefined => {
    try {
      parse();
      return undefined;
    } catch (error) {
      return /position \d+/.exec((error as Error).message)?.[0] ?? '';
    }
  };
  const token = fc.constantFrom(...'-+.eE01 ', '1234567890123456789');
  fc.assert(
    fc.property(fc.array(token, { maxLength: 6 }), (tokens) => {
      const text = `{"a":${tokens.join('')}}`;
      expect(errorOf(() => parseExactly(text, 10))).toBe(errorOf(() => JSON.parse(text)));
    }),
    { numRuns: 2_000 },
  );
});

test('does not quote malformed text, which may be a password', () => {
  expect(() => parseExactly('{"password":secret}', 10)).toThrow(new JsonError('the request is not valid JSON'));
});

test('limits the number of different names', () => {
  const text = (count: number): string => JSON.stringify(Array.from({ length: count }, (_, i) => ({ [`n${i}`]: 0 })));
  expect(parseExactly(text(1_000), 10_000).value).toHaveLength(1_000);
  expect(() => parseExactly(text(1_001), 10_000)).toThrow('more than 1000 different field names');
});

// In quadratic time, each of these would take minutes.
test.each(['1', '1.', '1e', '-', '\\', '\\"', '"', '"\\\\', ' ', '"a":1,'])('rejects a million of %j', (unit) => {
  for (const start of ['{"a":', '{"a":"', '{'])
    expect(() => parseExactly(start + unit.repeat(1_000_000 / unit.length), 1_000_000)).toThrow(JsonError);
});
