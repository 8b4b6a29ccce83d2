import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sleep } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Claim, claim } from './owner-sockets.ts';

let base: string;
beforeEach(async () => {
  base = await mkdtemp(join(tmpdir(), 'quorate-sockets-'));
});
afterEach(() => rm(base, { recursive: true }));

test('concurrent contenders each acquire the lock, one at a time', async () => {
  const place = join(base, 'sockets');
  let owners = 0;
  const own = async (): Promise<void> => {
    let mine: Claim | undefined;
    for (;;) {
      mine = await claim(place, nodeClock);
      if (mine !== undefined) break;
      await sleep(nodeClock, 1);
    }
    expect(++owners).toBe(1);
    await sleep(nodeClock, 1);
    owners--;
    await mine.release();
  };
  await Promise.all(Array.from({ length: 12 }, own));
  expect(await readdir(base)).toEqual([]);
});

test('works with a path that is too long for a socket address', async () => {
  const place = join(base, 'long'.repeat(25), 'sockets');
  await mkdir(place, { recursive: true });
  const first = await claim(place, nodeClock);
  expect(await claim(place, nodeClock)).toBeUndefined();
  await first?.release();
  await (await claim(place, nodeClock))?.release();
});

test('a stopped owner keeps the lock, even with a full backlog, and a dead one loses it', async () => {
  const program = `
    require('node:net').createServer().listen({ path: process.argv[1], backlog: 1 }, () => {
      console.log('listens');
      process.kill(process.pid, 'SIGSTOP');
    });
  `;
  const owner = spawn(process.execPath, ['-e', program, join(base, 'owner')]);
  await once(owner.stdout, 'data');
  for (let i = 0; i < 5; i++) expect(await claim(base, nodeClock)).toBeUndefined();
  owner.kill('SIGKILL');
  await once(owner, 'close');
  const mine = await claim(base, nodeClock);
  expect(await readdir(base)).toHaveLength(1);
  await mine?.release();
  await mkdir(base, { recursive: true });
});
