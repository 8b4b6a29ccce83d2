/** Feeds violations to the checks that hold while the history is forked. */
import { buckets } from '@quorate/backend';
import { KeyValue, Message, MessageType } from '@quorate/proto';
import { storeName } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimProcess } from '../../cluster/process.ts';
import { SimCluster } from '../../cluster/sim-cluster.ts';
import type { Endpoint } from '../../cluster/sim-network.ts';
import { Volume } from '../../cluster/volume.ts';
import { HistoryChecks } from './history-checks.ts';
import type { Replica } from './replica.ts';

const options = { seed: 1, size: 3, config: {} };

/** A replica that has applied `keys`, and follows `leader` at index 9. */
async function replicaWith(name: string, keys: readonly string[], leader = 1n): Promise<Replica> {
  const rows = keys.map((key, i) => KeyValue.encode(KeyValue.create({ key: Buffer.from(key), modRevision: i + 2 })));
  const volume = new Volume();
  const backend = await volume.backends.open(storeName);
  for (const [i, row] of rows.entries()) backend.put(buckets.key, String(i), row);
  await backend.commit().durable;
  await backend.close();
  const store = { read: () => ({ range: () => ({ rows }) }) };
  const state = { store, applyLoop: {}, members: { removedIds: () => [] } };
  const running = { isServing: true, appliedIndex: 9, leadership: { leader }, state };
  return { name, spec: { volume }, sim: { id: 1n, term: 2, running } } as unknown as Replica;
}

async function checksOf(replicas: readonly Replica[]) {
  const cluster = new SimCluster(options);
  const checks = new HistoryChecks(cluster, replicas);
  for (const replica of replicas) checks.created(replica);
  return { cluster, checks };
}

test.for([
  [1n, 'b and a serve different histories under one leader, at index 9'],
  [2n, undefined],
] as const)('compares two histories only under one leader (%s)', async ([leader, violation]) => {
  const replicas = [
    await replicaWith('a', ['fleet/1', 'fleet/3']),
    await replicaWith('b', ['fleet/2', 'fleet/3'], leader),
  ];
  expect((await checksOf(replicas)).checks.divergence()).toBe(violation);
});

test('reports the deletion of a last copy, unless it was moved or the operator destroyed it', async () => {
  const replicas = [await replicaWith('a', ['fleet/1', 'fleet/2']), await replicaWith('b', ['fleet/1', 'fleet/3'])];
  const [a, b] = replicas.map(({ spec }) => spec.volume) as [Volume, Volume];
  const { cluster, checks } = await checksOf(replicas);
  cluster.network.isForked = true;
  await cluster.simulate(async () => {
    void checks.watch();
    await cluster.scheduler.sleep(1);
  });

  await checks.destroyed(b);
  await a.backends.replace(storeName, 'any/folder/db');
  expect(await checks.lostWrites()).toEqual([]);
  await a.backends.remove('any/folder/db');
  expect(await checks.lostWrites()).toEqual(['the last copy of 2 committed writes was deleted, such as fleet/1 of a']);
});

test('assumes one history until a new leader lacks an entry', async () => {
  const { cluster, checks } = await checksOf([]);
  const mayDifferAfter = (from: bigint, index: number): boolean => {
    cluster.network.send(from, Message.create({ type: MessageType.MSG_APP, from, to: 9n, term: 2, index }), () => {});
    return checks.mayDiffer;
  };
  const results = [mayDifferAfter(1n, 9), mayDifferAfter(1n, 5), mayDifferAfter(2n, 9), mayDifferAfter(3n, 8)];
  expect(results).toEqual([false, false, false, true]);
});

test('reports a term that crosses from a clone to the original', async () => {
  const original = new SimCluster(options);
  const clone = new SimCluster({ ...options, neighbor: original });
  const endpoint = (memberId: bigint, home: string): Endpoint => {
    const handler = { rejectionOf() {}, receive() {} };
    const identity = { clusterId: 1n, memberId, incarnation: 1n };
    return { process: new SimProcess(original.scheduler), home, identity, handler, knows: () => true } as never;
  };
  original.network.connect(2n, endpoint(2n, 'b'));
  clone.network.connect(1n, endpoint(1n, 'clone-a'));

  clone.network.send(1n, Message.create({ type: MessageType.MSG_HEARTBEAT, from: 1n, to: 2n, term: 7 }), () => {});

  await expect(original.run(10)).rejects.toThrow('term 7 crosses between a fleet and its clone, from clone-a to b');
});
