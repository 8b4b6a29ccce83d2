import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { expect, onTestFinished, test, vi } from 'vitest';
import { nodePlatform } from './node-platform.ts';
import { open, openOn } from './open.ts';
import type { Platform } from './replicas/platform.ts';

/** A platform on which the log can be recovered, but not continued. */
const overQuota: Platform = {
  ...nodePlatform,
  adaptMember(setup) {
    const { disk } = setup.runtime;
    const create = disk.create.bind(disk);
    disk.create = async (path) => {
      const file = await create(path);
      file.writeAndSync = () => Promise.reject(Object.assign(new Error('unknown error'), { errno: -122 }));
      return file;
    };
    return setup;
  },
};

test('open rejects instead of waiting if the disk is full after recovery, and can be repeated', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'quorate-full-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const options = { dataDir, logger: silentLogger, onFatal: vi.fn() };
  const first = await open(options);
  await first.text.put('key', 'value');
  await first.close();
  await expect(openOn(overQuota, options)).rejects.toMatchObject({
    code: 'EDQUOT',
    message: expect.stringContaining('disk quota exceeded: open() needs up to'),
  });
  const second = await open(options);
  const value = await second.text.get('key');
  await second.close();
  expect([value, options.onFatal.mock.calls]).toEqual(['value', []]);
});
