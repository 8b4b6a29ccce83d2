/** Sinon fakes `process.nextTick` by default. This needs its own process, because Vitest restores the function. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../../support/root.ts';

test.each([false, true])('a member with thread: %s opens, closes and reopens without process.nextTick', (thread) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'quorate-next-tick-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const program = `
    import { writeSync } from 'node:fs';
    import { open } from 'quorate';
    process.nextTick = () => {};
    const options = ${JSON.stringify({ dataDir, thread })};
    const first = await open(options);
    await first.text.put('hello', 'world');
    await first.close();
    const second = await open(options);
    writeSync(1, await second.text.get('hello'));
    await second.close();`;

  const spawned = { cwd: root, encoding: 'utf8', timeout: 60_000, killSignal: 'SIGKILL' } as const;
  const result = spawnSync(process.execPath, ['--input-type=module', '-e', program], spawned);

  expect(result).toMatchObject({ status: 0, stdout: 'world' });
});
