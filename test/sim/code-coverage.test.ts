import { runInThisContext } from 'node:vm';
import { expect, test } from 'vitest';
import { unitsOf, withProbes } from './code-coverage.ts';
import { takeHits } from './hits.ts';

test('probes tell which units ran, and do not change the result', () => {
  const text = `const sign = (n) => {
      if (n < 0) return 'minus';
      else if (n === 0) return 'zero';
      switch (n) { case 1: case 2: return n > 1 ? 'two' : 'one'; default: return 'many'; }
    };
    const unused = (list) => list.map((n) => ({ n: n ?? 'none' }));
    return sign(1);`;
  const source = `(() => {${text}})()`;

  expect(runInThisContext(`{${withProbes('sample.ts', source)}}`)).toBe('one');

  const hits = takeHits()['sample.ts']!;
  const missed = unitsOf(source).filter((_, i) => !hits.includes(i));
  expect(missed.map(({ kind, line, start, end }) => [kind, line, source.slice(start, end)])).toEqual([
    ['block', 2, "return 'minus';"],
    ['block', 3, "return 'zero';"],
    ['block', 4, "'two'"],
    ['block', 4, "return 'many';"],
    ['function', 6, "list.map((n) => ({ n: n ?? 'none' }))"],
    ['function', 6, "{ n: n ?? 'none' }"],
    ['block', 6, "'none'"],
  ]);
  expect(takeHits()['sample.ts']).toEqual([]);
});
