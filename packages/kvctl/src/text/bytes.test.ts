import fc from 'fast-check';
import { expect, test } from 'vitest';
import { escapeForTerminal, fromBytes, fromText, toBytes } from './bytes.ts';

test.each([
  ['text, tabs and newlines', fromText('déjà\t日本\u{1f600}\n'), fromText('déjà\t日本\u{1f600}\n')],
  ['C0 and DEL', '\x1b[2J\0\b\r\x7f', String.raw`\x1b[2J\x00\x08\x0d\x7f`],
  ['C1 and a bidirectional override', fromText('\x9b2J\u202e'), String.raw`\x9b2J\u202e`],
  ['bytes that are not UTF-8', '\x9b\xff\xe0\x80\x9b\xc3', String.raw`\x9b\xff\xe0\x80\x9b\xc3`],
])('escapeForTerminal: %s', (_, text, shown) => {
  expect(escapeForTerminal(text)).toBe(shown);
});

test('any bytes become UTF-8 without control characters other than tab and newline', () => {
  const strict = new TextDecoder('utf-8', { fatal: true });
  fc.assert(
    fc.property(fc.uint8Array(), (bytes) => {
      expect(strict.decode(toBytes(escapeForTerminal(fromBytes(bytes))))).not.toMatch(/(?![\t\n])\p{Cc}/u);
    }),
  );
});
