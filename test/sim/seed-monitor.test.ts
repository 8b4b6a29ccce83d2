import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

const monitor = new URL('../dist/sim/seed-monitor.js', import.meta.url).href;
const cpuTime = new URL('../dist/support/cpu-time.js', import.meta.url).href;

function run(body: string) {
  const imports = `Promise.all([import('${monitor}'), import('${cpuTime}')])`;
  const source = `${imports}.then(([{ startSeedMonitor }, { cpuSeconds }]) => { ${body} })`;
  const { status, signal, stdout } = spawnSync(process.execPath, ['--eval', source], { encoding: 'utf8' });
  return { status, signal, stdout };
}

test('names the seed that loops forever, and kills the process', () => {
  expect(run('const announce = startSeedMonitor(0.5); announce(6); announce(7); for (;;);')).toEqual({
    status: null,
    signal: 'SIGKILL',
    stdout: 'seed 7 failed: it did not finish within 0.5 s of CPU time\n',
  });
});

test('lets a process exceed the limit while it is suspended, and then exit', () => {
  const body = 'const announce = startSeedMonitor(0.5); announce(7); announce(undefined); while (cpuSeconds() < 1.5);';
  expect(run(body)).toEqual({ status: 0, signal: null, stdout: '' });
});

test.each([
  ['an uncaught exception', "process.nextTick(() => { throw new Error('in a listener'); });"],
  ['a signal that it cannot handle', "process.kill(process.pid, 'SIGKILL');"],
])('names the current seed when the process dies of %s', (_cause, ending) => {
  const { status, stdout } = run(`const announce = startSeedMonitor(60); announce(6); announce(7); ${ending}`);
  expect(status).not.toBe(0);
  expect(stdout).toBe('seed 7 failed: the process crashed or was killed\n');
});
