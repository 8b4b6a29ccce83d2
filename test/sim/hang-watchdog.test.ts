import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';

const watchdog = new URL('../dist/sim/hang-watchdog.js', import.meta.url).href;
const cpuTime = new URL('../dist/support/cpu-time.js', import.meta.url).href;

function run(body: string) {
  const imports = `Promise.all([import('${watchdog}'), import('${cpuTime}')])`;
  const source = `${imports}.then(([{ startHangWatchdog }, { cpuSeconds }]) => { ${body} })`;
  const { status, signal, stdout } = spawnSync(process.execPath, ['--eval', source], { encoding: 'utf8' });
  return { status, signal, stdout };
}

test('names the seed that loops forever, and kills the process', () => {
  expect(run('const announce = startHangWatchdog(0.5); announce(6); announce(7); for (;;);')).toEqual({
    status: null,
    signal: 'SIGKILL',
    stdout: 'seed 7 failed: it did not finish within 0.5 s of CPU time\n',
  });
});

test('lets a process exceed the limit while it is suspended, and then exit', () => {
  const body = 'const announce = startHangWatchdog(0.5); announce(7); announce(undefined); while (cpuSeconds() < 1.5);';
  expect(run(body)).toEqual({ status: 0, signal: null, stdout: '' });
});
