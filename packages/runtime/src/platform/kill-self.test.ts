import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { killSelf } from './kill-self.ts';

/** Ignores the SIGKILL, as Linux does for PID 1, and replaces abort to avoid a core dump. */
const asPid1 = `
  const { kill } = process;
  process.kill = () => {};
  process.abort = () => {
    console.log('abort');
    kill(process.pid, 'SIGKILL');
  };`;

test.each([
  ['kills the process', '', { status: null, signal: 'SIGKILL', stdout: 'before\n' }],
  ['exits with 137 as PID 1', asPid1, { status: 137, signal: null, stdout: 'before\n' }],
  [
    'aborts as PID 1 if process.reallyExit is missing',
    `${asPid1} delete process.reallyExit;`,
    { status: null, signal: 'SIGKILL', stdout: 'before\nabort\n' },
  ],
])('%s, without running exit handlers or returning', (_title, setup, expected) => {
  const program = `
    ${setup}
    process.on('exit', () => console.log('exit handler ran'));
    console.log('before');
    (${killSelf.toString()})();
    console.log('after');
  `;
  expect(spawnSync(process.execPath, ['-e', program], { encoding: 'utf8', timeout: 20_000 })).toMatchObject(expected);
});
