/** Runs the manual's recovery commands after an attempt that fails, and again after they have succeeded. */
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs, optional } from '@quorate/base/testing';
import { chownTree } from '@quorate/runtime';
import { open, type Quorate } from 'quorate';
import { describe, expect, onTestFinished, test } from 'vitest';
import { runCommand } from '../../support/cli/kvctl.ts';
import { silent } from '../../support/fleet/fleet.ts';
import { root } from '../../support/root.ts';
import { recoveryCommands } from '../../support/storage/recovery-commands.ts';

type Layout = 'a symbolic link' | 'a mount point';

const canMount = spawnSync('unshare', ['--mount', 'true']).status === 0;
const needsCoreutils = needs('GNU coreutils', spawnSync('stat', ['-c', '%u', '.']).status === 0);
/** Root repairs the directory of a service user. */
const ownerId = process.getuid!() || 12_345;
const failure = { code: expect.toSatisfy((code) => code > 0), stderr: expect.stringMatching(/\w/) };

async function withStore<T>(dataDir: string, use: (db: Quorate) => Promise<T>): Promise<T> {
  const db = await open({ dataDir, logger: silent, tuning: { walSegmentBytes: 262_144 } });
  return use(db).finally(() => db.close());
}

const valueIn = (dataDir: string): Promise<string | undefined> => withStore(dataDir, (db) => db.text.get('key'));

/** Creates a store in `real`, which the commands know as `data`. */
async function prepare(layout: Layout) {
  const home = fs.mkdtempSync(join(tmpdir(), 'quorate-recovery-'));
  onTestFinished(() => fs.rmSync(home, { recursive: true }));
  const real = join(home, 'real');
  await withStore(real, async (db) => {
    await db.text.put('key', 'backed up');
    await db.backup(join(home, 'backup.db'));
    await db.text.put('key', 'latest');
  });
  fs.mkdirSync(join(real, 'lost+found'));
  await chownTree({ uid: ownerId, gid: ownerId }, real);
  if (layout === 'a symbolic link') fs.symlinkSync('real', join(home, 'data'));
  else fs.mkdirSync(join(home, 'data'));
  const run = (script: string) =>
    layout === 'a symbolic link'
      ? runCommand('sh', ['-c', `cd "${home}" || exit\n${script}`])
      : runCommand('unshare', ['--mount', 'sh', '-c', `cd "${home}" && mount --bind real data || exit\n${script}`]);
  const files = (): string[] => fs.readdirSync(real, { recursive: true, encoding: 'utf8' }).sort();
  return { home, real, run, files };
}

test('Restore a backup keeps the path and the owner of a separate WAL directory', needsCoreutils, async () => {
  const { home, run } = await prepare('a symbolic link');
  const script = recoveryCommands('Restore a backup', 'data').script.replace('restore backup.db', '$& --wal-dir wal');
  await run('mv data/wal .');
  expect(await run(script)).toMatchObject(failure);
  expect(await run(`mkdir wal.old && mv wal/* wal.old\n${script}`)).toMatchObject({ code: 0 });
  const wal = join(home, 'wal');
  expect(fs.readdirSync(wal).map((name) => fs.statSync(join(wal, name)).uid)).toEqual([ownerId]);
});

test('Reset the root password opens a member that has a separate WAL directory', needsCoreutils, async () => {
  const { home, real, run } = await prepare('a symbolic link');
  const section = fs.readFileSync(join(root, 'docs', 'recovery.md'), 'utf8').split('## Reset the root password')[1]!;
  const [, link, unlink] = /run `(.+?)` before the script, and `(.+?)` after it/.exec(
    section.replaceAll('DIR', 'data'),
  )!;
  await run('mv data/wal .');
  await expect(valueIn(real)).rejects.toThrow('no write-ahead log');

  expect(await run(link!.replace('WAL', join(home, 'wal')))).toMatchObject({ code: 0 });
  await withStore(real, (db) => db.text.put('key', 'written through the link'));
  expect(await run(`${unlink} && mv wal data`)).toMatchObject({ code: 0 });
  expect(await valueIn(real)).toBe('written through the link');
});

for (const layout of ['a symbolic link', 'a mount point'] as const) {
  describe(
    `on ${layout}`,
    layout === 'a symbolic link' ? needsCoreutils : optional('unshare as root', canMount),
    () => {
      test.for([
        ['Replay the WAL', 'touch data/db.damaged', 'rm data/db.damaged', 'latest', 'db.damaged'],
        ['Restore the store', 'mv data/db . && head -c 100 db >data/db', 'cat db >data/db', 'latest', 'old/db'],
        ['Restore a backup', 'mv backup.db b', 'mv b backup.db && mkdir data/new.restoring', 'backed up', 'old/db'],
        ['Replace the member', 'mkdir data/old && touch data/old/db', 'rm -r data/old', undefined, 'old/db'],
      ] as const)('%s succeeds at the second attempt, and a third changes nothing', async (row) => {
        const [procedure, obstruct, correct, value, kept] = row;
        const { real, run, files } = await prepare(layout);
        const { script } = recoveryCommands(procedure, 'data');
        const oldStore = fs.readFileSync(join(real, 'db'));
        await run(obstruct);
        const before = files();
        expect(await run(script)).toMatchObject(failure);
        expect(files()).toEqual(before);

        await run(correct);
        expect(await run(script)).toMatchObject({ code: 0 });
        const live = files().filter((name) => !name.startsWith('old'));
        expect(live).toContain('lost+found');
        expect(live.filter((name) => fs.statSync(join(real, name)).uid !== ownerId)).toEqual([]);
        await withStore(real, async (db) => {
          expect(await db.text.get('key')).toBe(value);
          await db.text.put('key', 'repaired');
        });

        expect(await run(script)).toMatchObject(failure);
        expect(await valueIn(real)).toBe('repaired');
        expect(fs.readFileSync(join(real, kept)).equals(oldStore)).toBe(true);
      });

      test.for([
        ['A member has diverged', 'troubleshooting.md'],
        ['Set-aside data', 'fleet-operations.md'],
      ] as const)('%s starts kvd only on a complete, new copy', async ([heading, page]) => {
        const { home, run } = await prepare(layout);
        // This kvd prints its data directory.
        const inspect = (path: string) => run(`kvd() { echo "$2"; }\n${recoveryCommands(heading, path, page).script}`);
        expect(await inspect('mistyped')).toMatchObject({ ...failure, stdout: '' });
        for (let attempt = 0; attempt < 2; attempt++) {
          const { code, stdout } = await inspect('data');
          expect(code).toBe(0);
          await withStore(join(home, stdout.trim().split('\n').at(-1)!), async (db) => {
            expect(await db.text.get('key')).toBe('latest');
            await db.text.put('key', 'only in this copy');
          });
        }
      });
    },
  );
}
