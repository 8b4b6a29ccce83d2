/** Checks the stages of `npm run test:crash`, and that its report claims only what ran. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { describeStage } from '../crash/harness/report.ts';
import { stages } from '../crash/harness/stages.ts';
import { root } from '../support/root.ts';

const stage = { file: 'wal.test.ts', title: 'WAL', checks: 'nothing is lost', isDeterministic: true };
const passed = [
  { name: 'creation', faults: { crashes: 1_000 } },
  { name: 'rotation', faults: { crashes: 2, kills: 3 } },
];

test.each(stages)('$file counts its faults', ({ file }) => {
  expect(readFileSync(join(root, file), 'utf8')).toContain('countFault(');
});

test('sums the faults of all tests', () => {
  expect(describeStage(stage, { testCount: 2, passed, failures: [] }, 'run').split('\n')).toEqual([
    'PASS WAL',
    '  injected: crashes (1,002), kills (3)',
    '  checked:  nothing is lost',
  ]);
});

test('does not claim the checks of tests that did not run', () => {
  expect(describeStage(stage, { testCount: 3, passed, failures: [] }, 'run')).toMatch(
    /checked: +only creation; rotation$/,
  );
});

test('prints the cause and the replay command of each failure', () => {
  const failures = [
    { test: "a member's log (torn)", error: { message: 'Counterexample: [7]', cause: { message: 'entry 3 is lost' } } },
    { error: { message: 'a hook failed' } },
  ];
  expect(describeStage(stage, { testCount: 3, passed, failures }, 'SEED=5 run').split('\n')).toEqual([
    'FAIL WAL',
    "  failed: a member's log (torn)",
    '    Counterexample: [7]',
    '    entry 3 is lost',
    "  replay: SEED=5 run -- wal.test.ts -t 'a member.s log \\(torn\\)'",
    '  failed: wal.test.ts',
    '    a hook failed',
    '  replay: SEED=5 run -- wal.test.ts',
  ]);
});
