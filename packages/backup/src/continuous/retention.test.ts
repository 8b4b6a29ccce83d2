import { SeededRandom } from '@quorate/base';
import { expect, test } from 'vitest';
import { TestBackup, writeFile } from '../testing/test-backup.ts';
import { listSeries } from './catalog.ts';
import { verifyBackup } from './verify.ts';

/** Takes full backups at revisions 2 to 5, ten seconds apart, which all expire in the end. */
async function withExpiredFulls(): Promise<TestBackup> {
  const backup = new TestBackup({ fullEveryMs: 1, keepMs: 60_000, limits: { sizeBytes: 1, ageMs: 3_600_000 } });
  for (const value of ['1', '2', '3', '4']) {
    backup.cluster.write([{ key: 'k', value }]);
    await backup.once();
    backup.clock.advance(10_000);
  }
  backup.clock.advance(60_000);
  backup.cluster.write([{ key: 'k', value: '5' }]);
  return backup;
}

const fullsOf = async ({ disk }: TestBackup) => (await listSeries(disk)).flatMap(({ fulls }) => fulls);

test('expired files are deleted before a new full backup needs their space', async () => {
  const backup = await withExpiredFulls();
  const { disk } = backup;
  const create = disk.create.bind(disk);
  disk.create = async (name) => {
    if ((await fullsOf(backup)).length >= 4) throw Object.assign(new Error('no space'), { code: 'ENOSPC' });
    return create(name);
  };
  await backup.once();
  expect(await fullsOf(backup)).toMatchObject([{ revision: 5 }, { revision: 6 }]);
});

test('the last intact full backup is not deleted in favor of a corrupt one', async () => {
  const backup = await withExpiredFulls();
  await writeFile(backup.disk, (await fullsOf(backup)).at(-1)!.name, Buffer.alloc(100));
  await backup.once();
  expect(await fullsOf(backup)).toMatchObject([{ revision: 4 }, { revision: 5 }, { revision: 6 }]);
  expect(await backup.restored({ series: 1, revision: 5 })).toMatchObject({ kvs: backup.cluster.stateAt(5) });
});

test('a power failure during the deletion leaves no gap', async () => {
  for (let seed = 1; seed <= 12; seed++) {
    const backup = await withExpiredFulls();
    const { disk } = backup;
    const remove = disk.remove.bind(disk);
    let left = 1 + (seed % 6);
    disk.remove = async (name) => {
      await remove(name);
      if (name.endsWith('.part') || --left > 0) return;
      disk.crash(new SeededRandom(seed));
      throw new Error('power failure');
    };
    await expect(backup.once()).rejects.toThrow('power failure');
    expect((await verifyBackup(disk)).problems, `seed ${seed}`).toEqual([]);
  }
});
