import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { GcTuner, heapFlags } from './gc-tuning.ts';

const megabyte = 1024 * 1024;

test('raises the growth limit of a small heap and restores the default for a large one', () => {
  let usedBytes = 20 * megabyte;
  const set: string[] = [];
  const flags = { small: ['grow'], large: ['as usual'] };
  const tuner = new GcTuner({ usedBytes: () => usedBytes, setFlags: (given) => set.push(...given) }, flags);
  tuner.check();
  expect(set).toEqual(['grow']);
  usedBytes = 255 * megabyte;
  tuner.check();
  expect(set).toEqual(['grow']);
  usedBytes = 256 * megabyte;
  tuner.check();
  tuner.check();
  expect(set).toEqual(['grow', 'as usual']);
  usedBytes = 60 * megabyte;
  tuner.check();
  expect(set).toEqual(['grow', 'as usual', 'grow']);
});

test('this Node.js version recognizes every V8 flag that kvd sets', () => {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' });
  const { small, large } = heapFlags(process.versions.v8);
  for (const flag of [...small, ...large]) {
    expect(known).toContain(`\n  --${flag.replace(/^--(?:no-)?|=.*/g, '')} `);
  }
});
