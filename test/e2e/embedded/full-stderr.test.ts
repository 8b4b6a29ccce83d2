/** Checks that no warning ends a process whose standard error is a file on a full disk. */
import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, openSync } from 'node:fs';
import { optional } from '@quorate/base/testing';
import { describe, expect, test } from 'vitest';
import { kvctlProgram } from '../../support/servers/kvd-process.ts';

function runWithFullStderr(args: readonly string[]): { status: number | null; stdout: string } {
  const full = openSync('/dev/full', 'w');
  const { status, stdout } = spawnSync(process.execPath, args, {
    cwd: import.meta.dirname,
    stdio: ['ignore', 'pipe', full],
    encoding: 'utf8',
    timeout: 60_000,
  });
  closeSync(full);
  return { status, stdout };
}

function runProgram(source: string): ReturnType<typeof runWithFullStderr> {
  return runWithFullStderr(['--input-type=module', '-e', source]);
}

describe('with standard error on a full disk', optional('/dev/full', existsSync('/dev/full')), () => {
  test.each([
    ['a client', `import { warn } from '@quorate/client/internal';`],
    ['a member', `import { warningLogger } from '@quorate/runtime'; const { warn } = warningLogger;`],
  ])('the warnings of %s reach their listeners, and leave no error listener', (_, imports) => {
    const source = `
      import { setImmediate } from 'node:timers/promises';
      ${imports}
      process.on('warning', ({ name, message }) => console.log(name, message));
      for (const text of ['one', 'two', 'three']) {
        warn(text);
        await setImmediate();
      }
      console.log(process.stderr.listenerCount('error'));`;
    const stdout = 'QuorateWarning one\nQuorateWarning two\nQuorateWarning three\n0\n';
    expect(runProgram(source)).toEqual({ status: 0, stdout });
  });

  test('a warning in a worker thread does not end the process', () => {
    const source = `
      import { startWorkerThread } from '@quorate/runtime';
      const program = { source: 'process.emitWarning("from the thread")' };
      startWorkerThread({ name: 'test', program, receive() {}, exited: ({ message }) => console.log(message) });`;
    expect(runProgram(source)).toEqual({ status: 0, stdout: 'it exited with code 0\n' });
  });

  test('kvctl keeps the exit code of its command', () => {
    expect(runWithFullStderr([kvctlProgram, 'role', 'get'])).toEqual({ status: 128, stdout: '' });
  });
});
