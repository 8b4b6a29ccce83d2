import { expect, test } from 'vitest';
import { fromText } from '../text/bytes.ts';
import { box, displayWidth } from './box.ts';

test('centers uppercase headers and right-aligns cells', () => {
  const rows = [
    ['1', 'yes'],
    ['22222222', 'no'],
  ];
  expect(box({ header: ['id', 'is_leader'], rows })).toBe(
    [
      '+----------+-----------+',
      '|    ID    | IS LEADER |',
      '+----------+-----------+',
      '|        1 |       yes |',
      '| 22222222 |        no |',
      '+----------+-----------+',
      '',
    ].join('\n'),
  );
});

test('puts the odd padding space to the right of a header', () => {
  expect(box({ header: ['abc'], rows: [['123456']] }).split('\n')[1]).toBe('|  ABC   |');
});

test('draws only the header if there are no rows', () => {
  expect(box({ header: ['id'], rows: [] })).toBe('+----+\n| ID |\n+----+\n+----+\n');
});

test('wraps a long cell between words at 30 columns', () => {
  const cell = 'memberID:13195394291058371180 alarm:NOSPACE ';
  expect(
    box({ header: ['errors'], rows: [[cell]] })
      .split('\n')
      .slice(1, 5),
  ).toEqual([
    '|             ERRORS             |',
    '+--------------------------------+',
    '|  memberID:13195394291058371180 |',
    '|                 alarm:NOSPACE  |',
  ]);
});

test('balances line lengths instead of filling greedily', () => {
  const words = [20, 9, 18, 30, 1].map((length) => 'x'.repeat(length)).join(' ');
  const lines = box({ header: ['x'], rows: [[words]] })
    .split('\n')
    .slice(3, -2);
  expect(
    lines.map((line) =>
      line
        .replace(/[^x ]/g, '')
        .trim()
        .split(' ')
        .map((word) => word.length),
    ),
  ).toEqual([[20], [9, 18], [30], [1]]);
});

test('widens the column for a word longer than the limit', () => {
  const url = `http://${'x'.repeat(40)}`;
  expect(box({ header: ['url'], rows: [[url]] })).toContain(`| ${url} |`);
});

test('measures text in terminal columns', () => {
  expect(displayWidth(fromText('日本'))).toBe(4);
  expect(displayWidth(fromText('e\u0301'))).toBe(1);
  expect(displayWidth(fromText('é😀'))).toBe(3);
  expect(displayWidth(fromText('⭐'))).toBe(2);
});
