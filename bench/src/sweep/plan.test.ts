import { expect, test } from 'vitest';
import { plan, type Selection } from './plan.ts';
import type { Suite } from './suite.ts';

function suite(name: string, rowNames: string[], setups: Pick<Suite, 'defaultSetups' | 'optionalSetups'>): Suite {
  return { name, peer: 'sqlite', ...setups, open: async () => {}, rows: rowNames.map((name) => ({ name, call() {} })) };
}

const suites = [
  suite('embedded', ['get', 'put'], { defaultSetups: ['owner', 'second'], optionalSetups: ['lmdb'] }),
  suite('gateway', ['get'], { defaultSetups: ['kvd'], optionalSetups: [] }),
];

function selected(selection: Omit<Selection, 'keyCount'>): unknown[] {
  return plan(suites, { keyCount: 1, ...selection }).map((job) => [job.suite.name, job.rowNames, job.setups]);
}

test('opens only the suites that have a selected row', () => {
  expect(selected({ includes: (title) => title === 'embedded: put' })).toEqual([
    ['embedded', ['put'], ['owner', 'second']],
  ]);
});

test('gives each suite the selected setups that it has, including optional ones', () => {
  expect(selected({ includes: () => true, setups: ['lmdb', 'second'] })).toEqual([
    ['embedded', ['get', 'put'], ['second', 'lmdb']],
  ]);
});
