import { mkdirSync, mkdtempSync, readdirSync, realpathSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { platform, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { DirectoryReplacedError, PinnedDirectory } from './pinned-directory.ts';

const onLinux = test.runIf(platform() === 'linux');

function pin() {
  const parent = realpathSync(mkdtempSync(join(tmpdir(), 'pinned-')));
  const [path, moved] = [join(parent, 'data'), join(parent, 'moved')];
  mkdirSync(path);
  const pinned = new PinnedDirectory(path);
  onTestFinished(() => {
    pinned.close();
    rmSync(parent, { recursive: true });
  });
  const replace = (): void => {
    renameSync(path, moved);
    mkdirSync(path);
  };
  return { pinned, path, moved, replace };
}

test('rejects operations once the path names another directory, until it is restored', async () => {
  const { pinned, path, moved, replace } = pin();
  replace();
  expect(pinned.status()).toBe('replaced');
  await expect(pinned.use((root) => writeFile(join(root, 'a'), ''))).rejects.toThrow(DirectoryReplacedError);
  expect(() => pinned.useSync((root) => writeFileSync(join(root, 'a'), ''))).toThrow(path);
  expect([readdirSync(path), readdirSync(moved)]).toEqual([[], []]);

  renameSync(moved, path);
  await pinned.use((root) => writeFile(join(root, 'a'), ''));
  expect([pinned.status(), readdirSync(path)]).toEqual(['intact', ['a']]);
});

onLinux('a replacement during an operation does not redirect it', async () => {
  const { pinned, path, moved, replace } = pin();
  await pinned.use(async (root) => {
    replace();
    await writeFile(join(root, 'a'), '');
  });
  expect([readdirSync(path), readdirSync(moved)]).toEqual([[], ['a']]);
});

onLinux('creates nothing in a new directory at the path of a deleted one', async () => {
  const { pinned, path } = pin();
  rmSync(path, { recursive: true });
  mkdirSync(path);
  expect(pinned.status()).toBe('deleted');
  await expect(pinned.use((root) => writeFile(join(root, 'a'), ''))).rejects.toMatchObject({ code: 'ENOENT' });
  expect(readdirSync(path)).toEqual([]);
});

test('errors name the real path', async () => {
  const { pinned, path } = pin();
  await expect(pinned.use((root) => readFile(join(root, 'absent')))).rejects.toMatchObject({
    path: join(path, 'absent'),
    message: expect.stringContaining(join(path, 'absent')),
  });
});

test('close lets a running operation finish and rejects new ones', async () => {
  const { pinned, path } = pin();
  await pinned.use(async (root) => {
    pinned.close();
    await writeFile(join(root, 'a'), '');
  });
  expect(readdirSync(path)).toEqual(['a']);
  await expect(pinned.use(async () => {})).rejects.toThrow('used after close');
});
