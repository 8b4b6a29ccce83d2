import { RpcError, StatusCode } from '@quorate/client';
import { MiniCluster } from '@quorate/client/testing';
import { expect, test, vi } from 'vitest';
import { deletePrefix } from './delete-prefix.ts';

/** Stores 20 keys under `p/`, on a member that rejects deletes of more than `keysMax` keys. */
function setUp(keysMax: number) {
  const cluster = new MiniCluster();
  for (const key of ['p', 'p0', ...Array.from({ length: 20 }, (_, i) => `p/${i}`)]) cluster.put(key, '');
  const db = cluster.client();
  const { kv } = db;
  const remove = kv.delete.bind(kv);
  const parts: number[] = [];
  vi.spyOn(kv, 'delete').mockImplementation(async (key, range) => {
    const { count } = await kv.get(key, range);
    if (count > keysMax)
      throw new RpcError({ status: StatusCode.RESOURCE_EXHAUSTED, details: 'too large', endpoint: '', sent: true });
    parts.push(count);
    return remove(key, range);
  });
  return { cluster, parts, deleted: cluster.clock.settle(deletePrefix(db, 'p/')) };
}

test.for([
  { keysMax: 20, parts: [20] },
  { keysMax: 6, parts: [5, 5, 5, 5] },
])('deletes exactly the prefix from a member that accepts $keysMax keys', async ({ keysMax, parts: expected }) => {
  const { cluster, parts, deleted } = setUp(keysMax);
  expect([await deleted, parts, Object.keys(cluster.state)]).toEqual([20, expected, ['p', 'p0']]);
});

test('gives up if a single key is rejected', async () => {
  await expect(setUp(0).deleted).rejects.toMatchObject({ status: StatusCode.RESOURCE_EXHAUSTED });
});
