/** An application embeds a member from the published package. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runModule } from '../support/cli/kvctl.ts';

test('a process reads what an earlier one wrote, with and without a thread, and exits after close', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'quorate-smoke-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const program = (thread: boolean): string => `
    import { open } from 'quorate';
    const db = await open(${JSON.stringify({ dataDir, thread })});
    await db.json.put('starts', ((await db.json.get('starts')) ?? 0) + 1);
    console.log(String(await db.json.get('starts')));
    await db.close();`;
  expect(await runModule(program(false))).toMatchObject({ code: 0, stdout: '1\n' });
  expect(await runModule(program(true))).toMatchObject({ code: 0, stdout: '2\n' });
});
