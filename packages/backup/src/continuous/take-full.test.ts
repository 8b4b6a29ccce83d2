import type { SnapshotResponse } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { TestBackup } from '../testing/test-backup.ts';

test('discards a snapshot that is older than the read before it, as a balancer can deliver', async () => {
  const backup = new TestBackup();
  const { cluster } = backup;
  cluster.write([{ key: 'a', value: 'old' }]);
  const stale: SnapshotResponse[] = [];
  for await (const piece of cluster.maintenance.snapshot()) stale.push(piece);
  cluster.write([{ key: 'b', value: 'missed' }]);
  cluster.write([{ key: 'a', value: 'new' }]);
  vi.spyOn(cluster.maintenance, 'snapshot').mockImplementationOnce(async function* () {
    yield* stale;
  });
  await backup.once();
  expect(await backup.restored()).toMatchObject({ revision: 4, kvs: cluster.stateAt(4), warnings: [] });
});

test('does not let the client retry a download, which would skip the read', async () => {
  const backup = new TestBackup();
  const snapshot = vi.spyOn(backup.cluster.maintenance, 'snapshot');
  await backup.once();
  expect(snapshot.mock.calls).toEqual([[expect.objectContaining({ endpoint: 'a:1', retry: 'never' })]]);
});
