import { expect, test } from 'vitest';
import { TestBackup } from '../testing/test-backup.ts';
import { listSeries, totalBytes } from './catalog.ts';
import { listContents } from './contents.ts';

test('counts a change file that starts before the first full backup', async () => {
  const backup = new TestBackup();
  const { cluster, clock, disk } = backup;
  const { snapshot } = cluster.maintenance;
  cluster.maintenance.snapshot = (call) => {
    cluster.write([{ key: 'k', value: 'before the snapshot' }]);
    return snapshot(call);
  };
  backup.start();
  await clock.run(5_000);
  cluster.write([{ key: 'k', value: 'after the snapshot' }]);
  await clock.run(5_000);
  await backup.stop();
  const { fulls, changes } = (await listSeries(disk))[0]!;
  expect([fulls, changes]).toMatchObject([[{ revision: 2 }], [{ revision: 2 }]]);
  expect((await listContents(disk)).parts).toMatchObject([{ changesBytes: await totalBytes(disk, changes) }]);
});
