import { compare, RpcError, StatusCode } from '@quorate/client';
import { MiniCluster } from '@quorate/client/testing';
import { expect, test } from 'vitest';
import { RoleLostError, StateWriter } from './state-writer.ts';

async function setUp() {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const { header } = await client.kv.put('role', '');
  const isActive = () => compare.createRevision('role', '=', header.revision);
  const writer = new StateWriter(client, 'state', { key: 'role', token: header.revision, isActive });
  const txns = () => cluster.network.seen.filter(({ path }) => path.endsWith('/Txn'));
  /** Resets the connection of the next transaction, and returns a function that delivers it. */
  const delayNext = (): (() => unknown) => {
    const index = txns().length;
    cluster.beforeCall = () => {
      if (txns().length === index + 1)
        throw new RpcError({ status: StatusCode.UNAVAILABLE, details: 'connection reset', endpoint: '', sent: true });
    };
    return () => {
      const { endpoint, path, request } = txns()[index]!;
      cluster.beforeCall = () => {};
      return cluster.network.serveUnary(endpoint, path, request);
    };
  };
  return { cluster, clock: cluster.clock, client, writer, txns, delayNext };
}

test('ignores an attempt that arrives after its retry and a later save', async () => {
  const { cluster, clock, writer, delayNext } = await setUp();
  const deliver = delayNext();
  await clock.settle(writer.save('page 1'));
  await clock.settle(writer.save('page 2'));
  await deliver();
  expect(cluster.state['state']).toBe('page 2');
});

test('saves after a write that it has no response for', async () => {
  const { cluster, clock, client, writer } = await setUp();
  await client.kv.put('state', 'page 1');
  await clock.settle(writer.save('page 2'));
  expect(cluster.state['state']).toBe('page 2');
});

test('stores the last of many concurrent saves, with at most two requests each', async () => {
  const { cluster, clock, writer, txns } = await setUp();
  await clock.settle(Promise.all(Array.from({ length: 50 }, (_, i) => writer.save(`page ${i + 1}`))));
  expect(cluster.state['state']).toBe('page 50');
  expect(txns().length).toBeLessThanOrEqual(100);
});

test('saves nothing once the role has a new holder', async () => {
  const { cluster, client, writer } = await setUp();
  await client.kv.delete('role');
  await client.kv.put('role', '');
  await expect(writer.save('page 1')).rejects.toBeInstanceOf(RoleLostError);
  expect(cluster.state['state']).toBeUndefined();
});
