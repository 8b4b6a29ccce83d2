import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { optional } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { nodeFileCalls } from './file-calls.ts';

const canMount = optional('mount as root', spawnSync('unshare', ['--mount', 'mount', '--version']).status === 0);

test('mkdir reports a full disk as ENOSPC', canMount, async () => {
  const volume = mkdtempSync(join(tmpdir(), 'quorate-volume-'));
  // The root directory takes the only inode.
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'nr_inodes=1', 'tmpfs', volume]);
  onTestFinished(() => {
    execFileSync('umount', [volume]);
    rmSync(volume, { recursive: true });
  });
  await expect(nodeFileCalls.mkdir(join(volume, 'a', 'b'), 0o700)).rejects.toMatchObject({ code: 'ENOSPC' });
});
