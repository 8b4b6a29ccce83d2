/** A file system that cannot lock a directory, such as some network file systems. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nodeClock } from '@quorate/base/node';
import { acquireDataDir } from '@quorate/runtime';
import { describe, expect, onTestFinished, test, vi } from 'vitest';

const flock = vi.hoisted(() => vi.fn());
vi.mock('@quorate/base/libc', () => ({ libcFunction: async () => flock }));

function directoryWhereFlockFails(code: string): string {
  flock.mockImplementation(() => {
    throw Object.assign(new Error(`${code}: flock failed`), { code });
  });
  const path = mkdtempSync(join(tmpdir(), 'quorate-flock-'));
  onTestFinished(() => rmSync(path, { recursive: true }));
  return path;
}

describe.runIf(process.platform === 'linux')('if flock fails', () => {
  test.each(['ENOLCK', 'EBADF'])('with %s, the socket alone locks the directory', async (code) => {
    const path = directoryWhereFlockFails(code);
    const owner = await acquireDataDir(path, nodeClock);
    await expect(acquireDataDir(path, nodeClock)).rejects.toThrow('in use by this process');
    await owner.release();
  });

  test('for lack of memory, the lock fails', async () => {
    await expect(acquireDataDir(directoryWhereFlockFails('ENOMEM'), nodeClock)).rejects.toThrow('ENOMEM');
  });
});
