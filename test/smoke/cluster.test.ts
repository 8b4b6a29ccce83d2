/** Three kvd processes form a cluster that needs a quorum for writes. */
import { expect, onTestFinished, test } from 'vitest';
import { RawClient } from '../support/clients/raw-client.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../support/servers/kvd-process.ts';

test('writes continue with one member down, stop with two, and survive the outage', async () => {
  const cluster = await KvdCluster.start(3);
  onTestFinished(() => cluster.close());
  const [a, b, c] = cluster.members as [KvdProcess, KvdProcess, KvdProcess];
  const client = new RawClient(a.endpoint);
  await client.put('one', '1');
  await c.kill('SIGKILL');
  await waitFor('a write with one member down', 30_000, () => client.put('two', '2', 3_000).catch(() => undefined));
  await b.kill('SIGKILL');
  await expect(client.put('three', '3', 1_500)).rejects.toThrow();
  const stale = await client.range({ key: Buffer.from('two'), serializable: true });
  expect(stale.kvs[0]?.value.toString()).toBe('2');
  b.start();
  c.start();
  await cluster.healthy();
  for (const member of cluster.members) {
    const reader = new RawClient(member.endpoint);
    const { kvs } = await reader.range({ key: Buffer.from('two') });
    expect(kvs[0]?.value.toString()).toBe('2');
    reader.close();
  }
  client.close();
});
