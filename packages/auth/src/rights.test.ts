import { prefixEnd } from '@quorate/base';
import { Permission, PermissionType } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { KeySet, mergeRights } from './rights.ts';

const grant = (key: string, rangeEnd = '', permType: number = PermissionType.READ): Permission =>
  Permission.create({ permType, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) });

test.each([
  { grants: [], asked: ['a', ''], isCovered: false },
  { grants: [['a', '']], asked: ['a', ''], isCovered: true },
  { grants: [['a', '']], asked: ['a\0', ''], isCovered: false },
  { grants: [['a', '']], asked: ['a', 'b'], isCovered: false },
  { grants: [['/app/', prefixEnd('/app/')!]], asked: ['/app/x', ''], isCovered: true },
  { grants: [['/app/', prefixEnd('/app/')!]], asked: ['/apple', ''], isCovered: false },
  { grants: [['/app/', prefixEnd('/app/')!]], asked: ['/app/', prefixEnd('/app/')!], isCovered: true },
  { grants: [['/app/', prefixEnd('/app/')!]], asked: ['/app/', '\0'], isCovered: false },
  { grants: [['b', '\0']], asked: ['c', '\0'], isCovered: true },
  { grants: [['b', '\0']], asked: ['a', '\0'], isCovered: false },
  { grants: [['\0', '\0']], asked: ['\0', '\0'], isCovered: true },
  // Adjacent grants merge, but gaps are not covered.
  {
    grants: [
      ['a', 'b'],
      ['b', 'c'],
    ],
    asked: ['a', 'c'],
    isCovered: true,
  },
  {
    grants: [
      ['a', 'b'],
      ['c', 'd'],
    ],
    asked: ['a', 'd'],
    isCovered: false,
  },
  {
    grants: [
      ['a', 'z'],
      ['b', 'c'],
    ],
    asked: ['c', 'z'],
    isCovered: true,
  },
] as const)('$grants cover $asked: $isCovered', ({ grants, asked: [start, end], isCovered }) => {
  expect(new KeySet(grants.map(([key, rangeEnd]) => grant(key, rangeEnd))).covers(start, end)).toBe(isCovered);
});

test('a range is covered if and only if every key in it is granted', () => {
  const letters = [...'abcdef'];
  const anyLetter = fc.constantFrom(...letters);
  const anyRange = fc.tuple(anyLetter, fc.constantFrom('', '\0', ...letters, 'g'));
  const has = ([start, end]: readonly [string, string], key: string): boolean =>
    end === '' ? key === start : key >= start && (end === '\0' || key < end);
  fc.assert(
    fc.property(fc.array(anyRange, { maxLength: 5 }), anyRange, (grants, asked) => {
      // There are more keys between any two letters and after the last one.
      const keys = [...letters, 'g'].flatMap((letter) => [letter, `${letter}1`]);
      const wanted = keys.filter((key) => has(asked, key));
      fc.pre(wanted.length > 0);
      const isGranted = wanted.every((key) => grants.some((one) => has(one, key)));
      const set = new KeySet(
        grants.filter(([start, end]) => end === '' || end === '\0' || end > start).map(([a, b]) => grant(a, b)),
      );
      expect(set.covers(...asked)).toBe(isGranted);
    }),
  );
});

test('a permission grants read, write or both, and an unknown type grants neither', () => {
  const { READ, WRITE, READWRITE } = PermissionType;
  const rights = mergeRights(
    ['r'],
    [grant('a', '', READ), grant('b', '', WRITE), grant('c', '', READWRITE), grant('d', '', 9)],
  );
  expect(['a', 'b', 'c', 'd'].map((key) => [rights.read.covers(key, ''), rights.write.covers(key, '')])).toEqual([
    [true, false],
    [false, true],
    [true, true],
    [false, false],
  ]);
});
