import { compare, RpcError, StatusCode } from '@quorate/client';
import { MiniCluster } from '@quorate/client/testing';
import { expect, test } from 'vitest';
import { GroupKeys } from './keys.ts';
import { RoleLostError, StateWriter, savedStateOf } from './state-writer.ts';

const keys = new GroupKeys('g');

async function setUp() {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const { header } = await client.kv.put('role', '');
  const isActive = () => compare.createRevision('role', '=', header.revision);
  const writer = new StateWriter(client, keys, { slot: 0, key: 'role', token: header.revision, isActive });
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
  /** Returns the contents that a successor finds, whether there is a version, and its modification time. */
  const read = async () => {
    const [state, own] = await Promise.all([keys.state(0), keys.writer(0)].map((key) => client.kv.get(key)));
    const saved = savedStateOf(state!.kvs[0], own!.kvs[0]);
    return [saved.bytes?.toString(), saved.revision > 0, saved.writer?.modifiedMs];
  };
  return { cluster, clock: cluster.clock, client, writer, txns, delayNext, read };
}

test('ignores an attempt that arrives after its retry and a later save', async () => {
  const { cluster, clock, writer, delayNext } = await setUp();
  const deliver = delayNext();
  await clock.settle(writer.save('page 1'));
  await clock.settle(writer.save('page 2'));
  await deliver();
  expect(cluster.state[keys.state(0)]).toBe('page 2');
});

test('saves after a write that it has no response for', async () => {
  const { cluster, clock, client, writer } = await setUp();
  await client.kv.put(keys.state(0), 'page 1');
  await clock.settle(writer.save('page 2'));
  expect(cluster.state[keys.state(0)]).toBe('page 2');
});

test('stores the last of many concurrent saves, with at most two requests each', async () => {
  const { cluster, clock, writer, txns } = await setUp();
  await clock.settle(Promise.all(Array.from({ length: 50 }, (_, i) => writer.save(`page ${i + 1}`))));
  expect(cluster.state[keys.state(0)]).toBe('page 50');
  expect(txns().length).toBeLessThanOrEqual(100);
});

test('saves nothing once the role has a new holder', async () => {
  const { cluster, client, writer } = await setUp();
  await client.kv.delete('role');
  await client.kv.put('role', '');
  await expect(writer.save('page 1')).rejects.toBeInstanceOf(RoleLostError);
  expect(cluster.state[keys.state(0)]).toBeUndefined();
});

test('ignores an attempt that arrives after its retry and a deletion', async () => {
  const { clock, writer, delayNext, read } = await setUp();
  const deliver = delayNext();
  await clock.settle(writer.saveFile({ bytes: Buffer.from('1'), modifiedMs: 1 }, {}));
  await clock.settle(writer.saveFile({ bytes: undefined, modifiedMs: 1 }, {}));
  await deliver();
  expect(await read()).toEqual([undefined, true, 1]);
});

test('keeps the last contents of a deleted file, and counts a later save without a writer record', async () => {
  const { cluster, clock, client, writer, read } = await setUp();
  await clock.settle(writer.saveFile({ bytes: Buffer.from('1'), modifiedMs: 5 }, {}));
  await clock.settle(writer.saveFile({ bytes: undefined, modifiedMs: 5 }, {}));
  expect([cluster.state[keys.state(0)], await read()]).toEqual(['1', [undefined, true, 5]]);
  await client.kv.put(keys.state(0), '2');
  expect(await read()).toEqual(['2', true, undefined]);
});

test("reports a file's writer until another client changes the state", async () => {
  const { clock, client, writer, read } = await setUp();
  await clock.settle(writer.saveFile({ bytes: undefined, modifiedMs: 5 }, {}));
  expect(await read()).toEqual([undefined, true, 5]);
  await clock.settle(writer.saveFile({ bytes: Buffer.from('1'), modifiedMs: 6 }, {}));
  expect(await read()).toEqual(['1', true, 6]);
  await client.kv.put(keys.state(0), '2');
  expect(await read()).toEqual(['2', true, undefined]);
  await client.kv.delete(keys.state(0));
  expect(await read()).toEqual([undefined, false, undefined]);
});
