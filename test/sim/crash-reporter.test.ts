import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

const reporter = new URL('../dist/sim/crash-reporter.js', import.meta.url).href;

function run(ending: string) {
  const body = `const announce = startCrashReporter(); announce('6'); announce('7'); ${ending}`;
  const source = `import('${reporter}').then(({ startCrashReporter }) => { ${body} })`;
  const { status, stdout } = spawnSync(process.execPath, ['--eval', source], { encoding: 'utf8' });
  return { isSuccess: status === 0, stdout };
}

test.each([
  ['an uncaught exception', "process.nextTick(() => { throw new Error('in a listener'); });"],
  ['a signal that it cannot handle', "process.kill(process.pid, 'SIGKILL');"],
])('names the current seed when the process dies of %s', (_cause, ending) => {
  expect(run(ending)).toEqual({ isSuccess: false, stdout: 'seed 7 failed: the process crashed or was killed\n' });
});

test('lets the process exit silently after its last seed', () => {
  expect(run('announce(undefined);')).toEqual({ isSuccess: true, stdout: '' });
});
