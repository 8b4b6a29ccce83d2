import { expect, test } from 'vitest';
import {
  fromBase64,
  fromText,
  percentDecode,
  percentEncode,
  prefixEnd,
  prefixRange,
  toBase64,
  toText,
} from './bytes.ts';
import { collapseUnchanged, comparableTexts, diff } from './diff.ts';
import { size, span, time } from './format.ts';
import { fromHex, hexLines, toHex } from './hex.ts';
import { indented } from './json.ts';
import { marked, piecesOf, plain } from './visible.ts';

const everyByte = String.fromCharCode(...Array(256).keys());

test('round-trips all bytes through base64, URL encoding and hex', () => {
  expect(fromBase64(toBase64(everyByte))).toBe(everyByte);
  expect(percentDecode(percentEncode(everyByte))).toBe(everyByte);
  expect(fromHex(toHex(everyByte))).toBe(everyByte);
  expect(fromHex('0')).toBeUndefined();
  expect(toText(fromText('grün'))).toBe('grün');
  expect(toText('\xff')).toBeUndefined();
  expect(hexLines('ab\n')).toBe(`000000  61 62 0a${' '.repeat(40)} ab.`);
});

test('computes the range end of a prefix', () => {
  expect(prefixEnd('a/')).toBe('a0');
  expect(prefixEnd('a\xff\xff')).toBe('b');
  expect(prefixRange('')).toEqual({ key: 'AA==', range_end: 'AA==' });
});

test('marks invisible and bidirectional control characters but leaves text and emoji intact', () => {
  const pieces = piecesOf('a\u202eb\x07\tשלום\n👩‍🚒', false);
  expect(pieces.map(({ text, mark }) => mark ?? text)).toEqual(['a', 'U+202E', 'b', '\\x07', '\tשלום\n👩‍🚒']);
  expect(plain('a\tb')).toBe('a\\tb');
  expect(plain('a\u{e2}\x82')).toBe('a\\xE2\\x82');
  expect(piecesOf('<b>&amp;</b>', true)).toEqual([{ text: '<b>&amp;</b>' }]);
});

test('indents JSON without changing its content', () => {
  const text = '{"id":12345678901234567890, "id": "a \\"b\\" {}","none":[ ],"list":[1.0,{"x":null}]}';
  const lines = indented(text)!;
  expect(lines.split('\n').slice(0, 4)).toEqual([
    '{',
    '  "id": 12345678901234567890,',
    '  "id": "a \\"b\\" {}",',
    '  "none": [],',
  ]);
  expect(lines.replace(/\s/g, '')).toBe(text.replace(/\s/g, ''));
  expect(indented('plain')).toBeUndefined();
  expect(indented('{')).toBeUndefined();
});

test('diffs lines and collapses unchanged regions', () => {
  const before = ['a', 'b', 'c', 'd', 'e', 'f', 'g'].join('\n');
  const lines = diff(before, before.replace('b', 'B'));
  expect(lines.filter(({ kind }) => kind !== 'same')).toEqual([
    { kind: 'removed', text: 'b', differsAt: 0 },
    { kind: 'added', text: 'B', differsAt: 0 },
  ]);
  expect(collapseUnchanged(lines).at(-1)).toBe(3);
  expect(diff('a\nb', 'b\nc').map(({ kind, text }) => `${kind} ${text}`)).toEqual(['removed a', 'same b', 'added c']);
});

test('finds two changes that are far apart, and replaces an unrelated long value', () => {
  const lines = Array.from({ length: 2_100 }, (_, i) => `line ${i}`);
  const changed = (after: string[]): number =>
    diff(lines.join('\n'), after.join('\n')).filter(({ kind }) => kind !== 'same').length;
  expect(changed(['first', ...lines.slice(1, -1), 'last'])).toBe(4);
  expect(changed(lines.map((line) => `other ${line}`))).toBe(4_200);
});

test('indents JSON for a diff only if that hides no change of style', () => {
  expect(comparableTexts('{"a": "x y"}', '{"a": 2}')).toEqual(['{\n  "a": "x y"\n}', '{\n  "a": 2\n}']);
  for (const after of ['{"a": 1}', '{"a": 2}', '{"a":2}\n'])
    expect(comparableTexts('{"a":1}', after)).toEqual(['{"a":1}', after]);
  expect(comparableTexts('a', '\xff')).toEqual([hexLines('a'), hexLines('\xff')]);
});

test('formats sizes, latencies and durations compactly', () => {
  expect([size(0), size(1_536), size(150 * 2 ** 20)]).toEqual(['0 B', '1.5 KiB', '150 MiB']);
  expect([time(0.0000052), time(0.0123), time(2)]).toEqual(['5 µs', '12.3 ms', '2 s']);
  expect([span(0), span(59), span(7_500), span(90_000)]).toEqual(['0 s', '59 s', '2 h 5 min', '1 d 1 h']);
});

test('marks control characters in a name', () => {
  expect(marked('é\n\x1b\u202e')).toBe('é\\n\\x1BU+202E');
});
