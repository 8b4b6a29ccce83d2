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
