import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { StorageError } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { acquireDataDir } from '@quorate/runtime';
import { StartError } from '@quorate/server';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { BackupError } from '../backup-error.ts';
import { backupFileStatus } from './backup-status.ts';
import { stageDirectory } from './staged-directory.ts';

const isRoot = process.geteuid?.() === 0;

let root: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'quorate-offline-'));
});
afterEach(() => rmSync(root, { recursive: true }));

/** Lists all paths under `root`, relative to it. */
const tree = (): string[] => (readdirSync(root, { recursive: true }) as string[]).sort();

function fill(staging: string): void {
  mkdirSync(join(staging, 'wal'));
  writeFileSync(join(staging, 'wal', 'segment'), '');
  writeFileSync(join(staging, 'db'), '');
  writeFileSync(join(staging, 'zz'), '');
}

describe('staged directory', { timeout: 60_000 }, () => {
  test('appears at its target only when published, with all its files', async () => {
    const built = await stageDirectory(join(root, 'deep', 'm1'), 'data-dir');
    fill(built.staging);
    expect(tree()).not.toContain('deep/m1');
    expect(statSync(built.staging).mode & 0o777).toBe(0o700);
    await built.publish('db');
    expect(tree()).toEqual(['deep', 'deep/m1', 'deep/m1/db', 'deep/m1/wal', 'deep/m1/wal/segment', 'deep/m1/zz']);
  });

  test('gives a new target and its new parents to the owner of the directory that contains them', async () => {
    if (isRoot) chownSync(root, 1234, 1235);
    const { uid, gid } = statSync(root);
    const built = await stageDirectory(join(root, 'very', 'deep', 'm1'), 'data-dir');
    fill(built.staging);
    await built.publish('db');
    expect(tree().map((path) => statSync(join(root, path)))).toMatchObject(Array(7).fill({ uid, gid }));
  });

  test.each(['~/m1', 'a/$DATA'])('rejects the unexpanded path %s, and creates nothing', async (path) => {
    await expect(stageDirectory(join(root, path), 'data-dir')).rejects.toThrow('was not expanded');
    expect(tree()).toEqual([]);
  });

  test('keeps an existing empty target, which may be a mount point, and gives the files to its owner', async () => {
    const target = join(root, 'm1');
    mkdirSync(target);
    if (isRoot) chownSync(target, 1234, 1235);
    const { ino, uid, gid } = statSync(target);
    const built = await stageDirectory(target, 'data-dir');
    fill(built.staging);
    expect(tree()).toContain('m1/restoring/db');
    await built.publish('db');
    expect(tree()).toEqual(['m1', 'm1/db', 'm1/wal', 'm1/wal/segment', 'm1/zz']);
    expect(statSync(target).ino).toBe(ino);
    for (const path of tree()) expect(statSync(join(root, path))).toMatchObject({ uid, gid });
  });

  test('treats a new volume with only lost+found as empty', async () => {
    mkdirSync(join(root, 'lost+found'));
    const built = await stageDirectory(root, 'data-dir');
    fill(built.staging);
    await built.publish('db');
    expect(tree()).toEqual(['db', 'lost+found', 'wal', 'wal/segment', 'zz']);
  });

  test('treats a directory with only macOS metadata as empty', async () => {
    for (const name of ['.DS_Store', '._db']) writeFileSync(join(root, name), '');
    const built = await stageDirectory(root, 'data-dir');
    fill(built.staging);
    await built.publish('db');
    expect(tree()).toEqual(['.DS_Store', '._db', 'db', 'wal', 'wal/segment', 'zz']);
  });

  test.each(['absent', 'empty'])('publishes through a symbolic link to an %s target', async (kind) => {
    mkdirSync(join(root, 'disk'));
    symlinkSync('disk', join(root, 'link'));
    const built = await stageDirectory(kind === 'empty' ? join(root, 'link') : join(root, 'link', 'm1'), 'data-dir');
    fill(built.staging);
    await built.publish('db');
    const place = kind === 'empty' ? 'disk' : 'disk/m1';
    expect(tree()).toEqual(expect.arrayContaining([`${place}/db`, `${place}/wal/segment`]));
  });

  test('fails early on a file system that cannot sync directories', async () => {
    await expect(stageDirectory('/proc/self/m1', 'data-dir')).rejects.toThrow('cannot sync directories');
  });

  test('rejects a target that a member has locked', async () => {
    const owned = await acquireDataDir(join(root, 'm1'), nodeClock);
    await expect(stageDirectory(owned.path, 'data-dir')).rejects.toThrow('in use by this process');
    await owned.release();
  });

  test.each(['absent', 'empty'])('leaves an %s target unchanged when discarded', async (kind) => {
    const target = join(root, 'm1');
    if (kind === 'empty') mkdirSync(target);
    const before = tree();
    const built = await stageDirectory(target, 'data-dir');
    fill(built.staging);
    await built.discard();
    expect(tree()).toEqual(before);
  });

  test('rejects a non-empty target, and one that another restore is building', async () => {
    const target = join(root, 'm1');
    mkdirSync(target);
    writeFileSync(join(target, 'x'), '');
    const message = `data-dir "${target}" not empty or could not be read`;
    await expect(stageDirectory(target, 'data-dir')).rejects.toThrow(new StartError(message));
    await expect(stageDirectory(join(target, 'x'), 'data-dir')).rejects.toThrow(StartError);
    await stageDirectory(join(root, 'm2'), 'data-dir');
    const before = tree();
    await expect(stageDirectory(join(root, 'm2'), 'data-dir')).rejects.toThrow('another restore is running');
    expect(tree()).toEqual(before);
  });

  test('does not overwrite a target that appeared during the build', async () => {
    const target = join(root, 'm1');
    const built = await stageDirectory(target, 'data-dir');
    fill(built.staging);
    mkdirSync(target);
    writeFileSync(join(target, 'theirs'), '');
    await expect(built.publish('db')).rejects.toThrow(StorageError);
    expect(tree()).toContain('m1/theirs');
    expect(tree()).not.toContain('m1/db');
  });

  test('neither publishes into nor cleans up a directory that replaced the locked target', async () => {
    const target = join(root, 'm1');
    mkdirSync(target);
    const built = await stageDirectory(target, 'data-dir');
    fill(built.staging);
    renameSync(target, join(root, 'moved'));
    // Another restore is staging its files at the same path.
    mkdirSync(built.staging, { recursive: true });
    writeFileSync(join(built.staging, 'theirs'), '');
    await expect(built.publish('db')).rejects.toThrow('moved, replaced or mounted over');
    await built.discard();
    expect(tree()).toEqual(['m1', 'm1/restoring', 'm1/restoring/theirs', 'moved']);
  });

  test('keeps published files when it is discarded afterwards', async () => {
    const built = await stageDirectory(root, 'data-dir');
    fill(built.staging);
    await built.publish('db');
    await built.discard();
    expect(tree()).toEqual(['db', 'wal', 'wal/segment', 'zz']);
  });
});

test('reports a missing backup file with etcd’s message', async () => {
  const message = `open ${root}/x: no such file or directory`;
  await expect(backupFileStatus(join(root, 'x'))).rejects.toThrow(new BackupError(message));
});
