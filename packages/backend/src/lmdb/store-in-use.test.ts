import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { isStoreInUse } from './store-in-use.ts';

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-in-use-'));
});
afterEach(() => rm(directory, { recursive: true }));

test('reports a store as in use while another process has it open', async () => {
  const path = join(directory, 'db');
  expect(await isStoreInUse(path)).toBe(false);
  const program = `
    import { open } from 'lmdb';
    const store = open({ path: process.argv[1], noSubdir: true, overlappingSync: false });
    await store.put('a', 1);
    console.log('open');
    setInterval(() => {}, 1000);
  `;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program, path], { cwd: import.meta.dirname });
  await once(child.stdout, 'data');
  expect(await isStoreInUse(path)).toBe(true);
  child.kill('SIGKILL');
  await once(child, 'close');
  expect(await isStoreInUse(path)).toBe(false);
  await rm(`${path}-lock`);
  expect(await isStoreInUse(path)).toBeUndefined();
});
