/** Tests that clients notice a wipe of real members, although the new cluster has the same ID and a higher revision. */
import { rmSync } from 'node:fs';
import { Client, grpcTransport, StoreReplacedError } from 'quorate/client';
import { expect, onTestFinished, test } from 'vitest';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

function connect(options: ConstructorParameters<typeof Client>[0]): Client {
  const client = new Client(options);
  onTestFinished(() => client.close());
  return client;
}

/** Follows `k/` with both a map and a watch. */
async function follow(client: Client) {
  const map = await client.text.follow('k/', { onProblem: () => {} });
  const watcher = client.watch('k/', { prefix: true });
  const reader = { map, values: [] as string[], error: undefined as unknown };
  const read = async (): Promise<void> => {
    for await (const update of watcher)
      if (update.kind === 'events') reader.values.push(...update.events.map(({ kv }) => kv.value.toString()));
  };
  read().catch((error: unknown) => {
    reader.error = error;
  });
  await watcher.created;
  return reader;
}

test('a watch survives a restart but fails after a wipe, and a map reloads, on both transports', async () => {
  const cluster = await KvdCluster.start(3);
  onTestFinished(() => cluster.close());
  const [watched, ...others] = cluster.members;
  const endpoints = [watched!.endpoint];
  const clients = [connect({ endpoints }), connect({ endpoints, transport: grpcTransport() })];
  const readers = await Promise.all(clients.map(follow));
  const until = (what: string, isDone: (reader: (typeof readers)[number]) => boolean) =>
    waitFor(what, 60_000, async () => readers.every(isDone) || undefined);
  const writeElsewhere = async (value: string) =>
    (await connect({ endpoints: others.map(({ endpoint }) => endpoint) }).kv.put('k/a', value)).header;

  await watched!.kill('SIGTERM');
  const before = await writeElsewhere('old');
  watched!.start();
  await until('the old value', ({ map, values }) => map.has('k/a') && values.length > 0);

  await Promise.all(cluster.members.map((member) => member.kill('SIGKILL')));
  for (const { options } of cluster.members) rmSync(options.directory, { recursive: true });
  // The readers' member starts last, so they never see a lower revision.
  for (const member of others) member.start();
  await Promise.all(others.map((member) => member.healthy()));
  expect(await writeElsewhere('new')).toMatchObject({ clusterId: before.clusterId, revision: before.revision });
  await writeElsewhere('newer');
  watched!.start();
  await until('the new value', ({ map, error }) => map.get('k/a') === 'newer' && error !== undefined);

  for (const reader of readers)
    expect(reader).toMatchObject({ values: ['old'], error: expect.any(StoreReplacedError) });
});
