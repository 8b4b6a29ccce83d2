/** An application's child processes inherit no file of its store, whichever process or thread has opened it. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';

test.for([false, true])('after open, a takeover and a defragmentation, with thread: %s', async (thread) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'quorate-children-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const descriptorsOfChild = (): string => execFileSync('ls', ['-l', '/proc/self/fd'], { encoding: 'utf8' });
  const owner = await open({ dataDir, shared: true, thread });
  const successor = await open({ dataDir, shared: true, thread });
  await owner.text.put('key', 'private');
  expect(descriptorsOfChild(), 'after open').not.toContain(dataDir);
  await owner.close();
  expect(await successor.text.get('key')).toBe('private');
  expect(descriptorsOfChild(), 'after the takeover').not.toContain(dataDir);
  await successor.maintenance.defragment();
  expect(descriptorsOfChild(), 'after the defragmentation').not.toContain(dataDir);
  await successor.close();
});
