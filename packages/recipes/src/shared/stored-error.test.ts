import { expect, test } from 'vitest';
import { storedError } from './stored-error.ts';

test('truncates a long message and keeps the stack frames', () => {
  const { message, stack } = storedError(new Error('x'.repeat(900_000)));
  expect(message).toBe(`${'x'.repeat(16_000)}... (884000 more characters)`);
  expect(stack).toContain(`Error: ${'x'.repeat(1_000)}... (899000 more characters)\n    at `);
});

test('keeps three levels of a circular chain of causes', () => {
  const error = new Error('fetch failed');
  error.cause = new Error('ECONNREFUSED', { cause: error });
  expect(storedError(error).cause).toEqual({
    message: 'ECONNREFUSED',
    cause: { message: 'fetch failed', cause: { message: 'ECONNREFUSED' } },
  });
});

test('does not split a surrogate pair', () => {
  expect(storedError(`${'x'.repeat(15_999)}😀`).message).toBe(`${'x'.repeat(15_999)}... (2 more characters)`);
});

test('describes values that are not errors, and errors whose getters throw', () => {
  expect(storedError({ status: 503 })).toEqual({ message: '{ status: 503 }' });
  const broken = Object.defineProperty(new Error(), 'message', { get: () => JSON.parse('{') });
  expect(storedError(broken)).toEqual({ message: 'the thrown value could not be converted to text' });
});

const refused = (address: string): Error => new Error(`connect ECONNREFUSED ${address}`);
class QuotaError extends Error {}
const circular = new AggregateError([]);
circular.errors.push(circular);

test.each([
  [
    Object.assign(new AggregateError([refused('::1'), refused('127.0.0.1')]), { code: 'ECONNREFUSED' }),
    'AggregateError [ECONNREFUSED]: connect ECONNREFUSED ::1; connect ECONNREFUSED 127.0.0.1',
  ],
  [new Error('', { cause: refused('::1') }), 'Error: connect ECONNREFUSED ::1'],
  [new QuotaError(), 'QuotaError'],
  [Object.assign(new TypeError(), { message: undefined }), 'TypeError'],
  [circular, 'AggregateError: AggregateError: AggregateError: AggregateError'],
  ['', "'' was thrown instead of an error"],
  [undefined, 'undefined was thrown instead of an error'],
])('describes a thrown value that has no message: %#', (error, message) => {
  expect(storedError(error).message).toBe(message);
});

test('describes a cause that has no message', () => {
  const error = new Error('fetch failed', { cause: new AggregateError([refused('::1')]) });
  expect(storedError(error).cause).toEqual({ message: 'AggregateError: connect ECONNREFUSED ::1' });
});
