import { expect, test, vi } from 'vitest';
import { MiniCluster } from '../testing/mini-cluster.ts';

function setUp() {
  const cluster = new MiniCluster();
  const client = cluster.client();
  for (const key of ['k/1', 'k/2', 'k/3']) cluster.put(key, '');
  return { cluster, client, get: vi.spyOn(client.kv, 'get') };
}

test('a reader that does not wait between pages sends no extra request', async () => {
  const { cluster, client, get } = setUp();
  await client.text.map('k/', { pageKeys: 1 });
  await cluster.clock.run(60_000);
  expect(get).toHaveBeenCalledTimes(3);
});

test('the last page of a scan with a limit holds nothing', async () => {
  const { cluster, client, get } = setUp();
  await client.text.scan('k/', { limit: 2 }).next();
  await cluster.clock.run(60_000);
  expect(get).toHaveBeenCalledOnce();
});

test.for(['return', 'close', 'an hour'])('a hold ends after %s', async (end) => {
  const { cluster, client, get } = setUp();
  const scan = client.text.scan('k/', { pageKeys: 1 });
  await scan.next();
  await cluster.clock.run(5_000);
  expect(get).toHaveBeenCalledTimes(3);
  if (end === 'return') await scan.return();
  else if (end === 'close') client.close();
  else cluster.clock.skip(3_600_000);
  await cluster.clock.run(5_000);
  get.mockClear();
  await cluster.clock.run(60_000);
  expect(get).not.toHaveBeenCalled();
});
