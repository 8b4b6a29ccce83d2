import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { sleep } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { tryLock } from './data-dir.ts';
import { ownerPlatform } from './owner-platform.ts';
import { type Claim, claim } from './owner-sockets.ts';

let base: string;
beforeEach(async () => {
  // The temporary directory of macOS is too long for socket addresses.
  base = await mkdtemp('/tmp/quorate-sockets-');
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

test('locks a directory whose path is too long for a socket address', async () => {
  const place = join(base, 'long'.repeat(25));
  await mkdir(place);
  const first = await tryLock(place, nodeClock);
  expect(first).toBeDefined();
  expect(await tryLock(place, nodeClock)).toBeUndefined();
  await first?.release();
  const second = await tryLock(place, nodeClock);
  expect(second).toBeDefined();
  await second?.release();
});

test('foreign files in the lock folder are not owners', async () => {
  const place = join(base, 'sockets');
  await mkdir(join(place, 'folder'), { recursive: true });
  // A connection to these fails with other errors than a dead socket's, depending on the platform and the user.
  for (const name of ['held~', '.DS_Store', 'long'.repeat(50)]) await writeFile(join(place, name), '', { mode: 0o400 });
  await symlink('loop', join(place, 'loop'));
  const mine = await claim(place, nodeClock);
  expect([mine?.name, await claim(place, nodeClock)]).toEqual([expect.any(String), undefined]);
  await mine?.release();
});

/** Holds a directory like an owner, but with a backlog of one connection, and stops. */
const stoppedOwner = `
  const fs = require('node:fs');
  const [directory, flags] = [process.argv[1], Number(process.argv[2])];
  if (flags !== 0) fs.openSync(directory, flags);
  const record = { pid: process.pid, bootId: '', startTicks: '', host: 'h', socket: 'owner' };
  fs.writeFileSync(directory + '/lock', JSON.stringify({ ...record, hasSystemLock: flags !== 0 || undefined }));
  fs.mkdirSync(directory + '/lock.tmp');
  require('node:net').createServer().listen({ path: directory + '/lock.tmp/owner', backlog: 1 }, () => {
    fs.writeSync(1, 'listens');
    process.kill(process.pid, 'SIGSTOP');
  });
`;

test.each([
  ['this release', ownerPlatform().exclusiveOpen?.flags ?? 0],
  ['an older release', 0],
])('a stopped owner of %s keeps the lock, even with a full backlog, and a dead one loses it', async (_name, flags) => {
  const owner = spawn(process.execPath, ['-e', stoppedOwner, base, String(flags)]);
  onTestFinished(() => void owner.kill('SIGKILL'));
  await once(owner.stdout, 'data');
  for (let i = 0; i < 5; i++) expect(await tryLock(base, nodeClock)).toBeUndefined();
  owner.kill('SIGKILL');
  await once(owner, 'close');
  const mine = await tryLock(base, nodeClock);
  expect(mine).toBeDefined();
  expect(await readdir(join(base, 'lock.tmp'))).not.toContain('owner');
  await mine?.release();
});
