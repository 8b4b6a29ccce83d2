/** Tests a client whose only endpoint is a TCP balancer, which keeps its connection to a faulty member open. */
import { Client } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { IsolatableCluster } from '../../support/cluster/isolatable-cluster.ts';
import { TcpBalancer } from '../../support/network/tcp-balancer.ts';

test('clients behind one balancer move their watch and their calls off an isolated member', async () => {
  const cluster = await IsolatableCluster.start();
  onTestFinished(() => cluster.close());
  const members = await cluster.followersFirst();
  const [victim, ...healthy] = members.map(({ endpoint }) => endpoint);
  const balancer = await TcpBalancer.to([victim!]);
  // The watch has a client of its own, so that no stalled call reveals the fault to it.
  const watcher = new Client({ endpoints: [balancer.endpoint] });
  const caller = new Client({ endpoints: [balancer.endpoint] });
  const direct = new Client({ endpoints: healthy });
  onTestFinished(() => {
    for (const resource of [watcher, caller, direct, balancer]) resource.close();
  });
  await caller.text.put('flag', 'old');
  expect(await watcher.text.get('flag')).toBe('old');
  const changes = watcher.text.watch('flag');
  await changes.created;

  cluster.isolate(members[0]!);
  // The next connection reaches the isolated member again.
  balancer.offer([victim!, ...healthy]);
  await direct.text.put('flag', 'new');

  const call = { timeoutMs: 60_000 };
  const [change, read] = await Promise.all([
    changes.next(),
    caller.text.get('flag', call),
    caller.kv.put('written', 'once', {}, call),
  ]);
  expect(change.value).toMatchObject({ key: 'flag', value: 'new' });
  expect(read).toBe('new');
  expect((await direct.kv.get('written')).kvs).toMatchObject([{ version: 1 }]);
});
