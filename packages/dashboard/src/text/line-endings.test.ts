import fc from 'fast-check';
import { expect, test } from 'vitest';
import { edited, endingsOf, normalized } from './line-endings.ts';

const pieces = fc.array(fc.constantFrom('a', 'b', '\n', '\r\n', '\rc'), { maxLength: 8 });
const typed = { text: '', end: 0 };

test('a paste into a text keeps the line endings of both', () => {
  fc.assert(
    fc.property(pieces, pieces, pieces, (...parts) => {
      const [head = '', text = '', tail = ''] = parts.map((part) => part.join(''));
      const insertion = { text, end: normalized(head + text).length };
      expect(edited(head + tail, normalized(head + text + tail), insertion)).toBe(head + text + tail);
    }),
  );
});

test('a paste replaces the line endings of a selection that looks the same', () => {
  expect(edited('a\nb\n', 'a\nb\n', { text: 'a\r\nb\r\n', end: 4 })).toBe('a\r\nb\r\n');
});

test('a typed line gets the first ending of the text, and a deleted one loses all of its own', () => {
  expect(edited('a\r\nb\nc', 'a\nb\nc\n', typed)).toBe('a\r\nb\nc\r\n');
  expect(edited('a', 'a\n', typed)).toBe('a\n');
  expect(edited('a\r\nb\r\n', 'ab\n', typed)).toBe('ab\r\n');
  expect(endingsOf('a\r\nb\nc\r\n')).toEqual(['CRLF', 'LF']);
});
