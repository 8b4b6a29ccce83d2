import { runInNewContext } from 'node:vm';
import { optional } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { encodeJson } from './encode-json.ts';

class Money {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}

class User {
  readonly name = 'ada';
  greet(): string {
    return this.name;
  }
}

const lossy: [string, unknown][] = [
  ['NaN', Number.NaN],
  ['NaN', Object(Number.NaN)],
  ['-Infinity', Number.NEGATIVE_INFINITY],
  ['a BigInt', 1n],
  ['a function', () => 1],
  ['a symbol', Symbol('a')],
  ['an invalid Date', new Date(Number.NaN)],
  ['an invalid Date', runInNewContext('new Date(NaN)')],
  ['a Map', new Map([['a', 1]])],
  ['a Map', Object.assign(runInNewContext('new Map()'), { limit: 1 })],
  ['a Set', new Set(['a'])],
  ['a Set', { toJSON: () => new Set(['a']) }],
  ['a promise', Promise.resolve(1)],
  ['an Error', Object.assign(new Error('failed'), { code: 'E' })],
  ['an Error', new DOMException('aborted', 'AbortError')],
  ['binary data', new Uint8Array([1])],
  ['binary data', new ArrayBuffer(1)],
  ['an instance of RegExp without public fields', /a/],
  ['an instance of WeakMap without public fields', new WeakMap()],
  ['an instance of URLSearchParams without public fields', new URLSearchParams('a=1')],
  ['an instance of Generator without public fields', (function* () {})()],
  ['an instance of Array Iterator without public fields', [1].values()],
  ['an instance of Money without public fields', new Money()],
];

test.for(lossy)('rejects %s, and names its field', ([what, value]) => {
  expect(() => encodeJson(value)).toThrow(`cannot encode value as JSON, because it is ${what}; `);
  expect(() => encodeJson({ a: [0, { 'b c': value }] }, 'job')).toThrow(
    `job.a[1]["b c"] as JSON, because it is ${what}`,
  );
});

test.for([[[undefined]], [new Array(1)]])('stores a missing element of an array as null', ([array]) => {
  expect(encodeJson({ array })).toBe('{"array":[null]}');
});

test('rejects a cycle, but neither a repeated object nor a deep one', () => {
  const parent = { children: [] as unknown[] };
  parent.children.push({ parent }, { parent });
  expect(() => encodeJson(parent)).toThrow('value.children[0].parent as JSON, because it is a circular reference');
  const row = { toJSON: (key: string): unknown => (key === 'owner' ? { id: 1 } : { owner: row }) };
  expect(encodeJson(row)).toBe('{"owner":{"id":1}}');
  const shared = { a: 1 };
  const nested = (leaf: unknown): unknown => Array.from({ length: 500 }).reduce((inner) => [inner, shared], leaf);
  expect(JSON.parse(encodeJson(nested(1)))).toEqual(nested(1));
  expect(() => encodeJson(nested(Number.NaN))).toThrow('it is NaN');
});

test.for<[unknown, unknown]>([
  [{ at: new Date(0), absent: undefined }, { at: '1970-01-01T00:00:00.000Z' }],
  [new URL('file:///a'), 'file:///a'],
  [Buffer.from([1]), { type: 'Buffer', data: [1] }],
  [[{ toJSON: (key: string) => key }], ['0']],
  [Object.assign(new Set([1]), { toJSON: () => [1] }), [1]],
  [new User(), { name: 'ada' }],
  [new (class Empty {})(), {}],
  [runInNewContext('({ a: {} })'), { a: {} }],
  [Object.create(Object.create(null)), {}],
  [
    [Object('ab'), Object(1), Object(false)],
    ['ab', 1, false],
  ],
  [new Proxy({ a: new Proxy([1], {}) }, {}), { a: [1] }],
])('converts %o', ([value, stored]) => {
  expect(JSON.parse(encodeJson(value))).toEqual(stored);
});

test('runs each getter and toJSON once, and stores what it checked', () => {
  const firstOnly = (): (() => unknown) => {
    const results = [1];
    return () => results.pop() ?? Number.NaN;
  };
  const value = {
    field: Object.defineProperty({}, 'a', { get: firstOnly(), enumerable: true }),
    element: Object.defineProperty([], 0, { get: firstOnly() }),
    converted: { toJSON: firstOnly() },
  };
  expect(encodeJson(value)).toBe('{"field":{"a":1},"element":[1],"converted":1}');
});

test('accepts a toJSON that returns itself among the other fields', () => {
  const user = {
    name: 'ada',
    password: 'secret',
    toJSON(): object {
      const { password: _password, ...others } = this;
      return others;
    },
  };
  expect(encodeJson(user)).toBe('{"name":"ada"}');
});

test('keeps a field that is named __proto__', () => {
  const text = '{"__proto__":{"a":[1]}}';
  expect(encodeJson(JSON.parse(text))).toBe(text);
});

const { rawJSON } = JSON as { readonly rawJSON?: (text: string) => unknown };

test('keeps the text of JSON.rawJSON', optional('JSON.rawJSON', rawJSON !== undefined), () => {
  expect(encodeJson({ id: { toJSON: () => rawJSON!('12345678901234567890') } })).toBe('{"id":12345678901234567890}');
});

test('accepts every JSON value', () => {
  fc.assert(fc.property(fc.jsonValue(), (value) => encodeJson(value) === JSON.stringify(value)));
});

test('a value that is accepted reads back equal, apart from the documented conversions', () => {
  const anything = fc.anything({
    values: [
      fc.jsonValue({ maxDepth: 0 }),
      fc.double(),
      fc.date(),
      fc.constantFrom(undefined, -0, new User()),
      fc.constantFrom(...lossy.map(([, value]) => value)),
    ],
    maxKeys: 3,
    withNullPrototype: true,
    withSparseArray: true,
    withTypedArray: true,
  });
  let accepted = 0;
  const property = fc.property(anything, (value) => {
    let text: string;
    try {
      text = encodeJson(value);
    } catch (error) {
      return void expect(String(error)).toMatch(/^TypeError: cannot encode/);
    }
    accepted++;
    expect(JSON.parse(text)).toEqual(converted(value));
  });
  fc.assert(property, { numRuns: 2_000 });
  expect(accepted).toBeGreaterThan(200);
});

/** Applies the documented conversions, and marks what has none so that it equals no JSON. */
function converted(value: unknown): unknown {
  if (value instanceof Date) return value.toISOString();
  if (Object.is(value, -0)) return 0;
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return Array.from(value, (element) => converted(element ?? null));
  if (![null, Object.prototype, User.prototype].includes(Object.getPrototypeOf(value))) return Symbol('lost');
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return Object.fromEntries(fields.map(([key, field]) => [key, converted(field)]));
}
