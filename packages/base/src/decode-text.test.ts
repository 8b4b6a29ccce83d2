import { expect, test } from 'vitest';
import { decodeText } from './decode-text.ts';

const text = 'name: déjà \u{1f600} \ufffd\n\nlast\n';
const windows = `\ufeff${text.replaceAll('\n', '\r\n')}`;

test.each([
  ['UTF-8', Buffer.from(text)],
  ['UTF-8 with a byte order mark and CRLF', Buffer.from(windows)],
  ['CR', Buffer.from(text.replaceAll('\n', '\r'))],
  ['UTF-16LE', Buffer.from(windows, 'utf16le')],
  ['UTF-16BE', Buffer.from(windows, 'utf16le').swap16()],
])('decodes %s', (_, bytes) => {
  expect(decodeText(bytes)).toBe(text);
});

test.each([
  ['Latin-1', Buffer.from('a\r\né\r\n', 'latin1'), 'is not valid UTF-8'],
  ['UTF-16 without a byte order mark', Buffer.from('a\n', 'utf16le'), 'UTF-16 without a byte order mark'],
  ['truncated UTF-16', Buffer.from('\ufeffa\nb', 'utf16le').subarray(0, -1), 'is not valid UTF-16LE'],
])('rejects %s', (_, bytes, problem) => {
  expect(() => decodeText(bytes)).toThrow(`${problem}; save it as UTF-8`);
});

test('replaces invalid bytes if they are not fatal', () => {
  expect(decodeText(Buffer.from('# é\r\na', 'latin1'), { fatal: false })).toBe('# \ufffd\na');
});
