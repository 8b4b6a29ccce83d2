import { Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { Client } from '../client.ts';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { ClosedError } from './errors.ts';

const refused = [
  ['a value', (client: Client) => client.json.get('')],
  ['a transaction', (client: Client) => client.kv.txn({ success: [op.put('', '')] })],
  ['a lease', (client: Client) => client.lease.revoke(7n)],
  ['a raw RPC', (client: Client) => client.rpc.maintenance.defragment({})],
] as const;

test.each(refused)('the stack trace of a rejected call for %s includes the caller', async (_name, call) => {
  const cluster = new MiniCluster();
  async function saveOrder(): Promise<void> {
    await call(cluster.client());
  }
  const outcome = await cluster.clock.outcome(saveOrder());
  expect(outcome).toMatchObject({ reason: { stack: expect.stringMatching(/saveOrder .*caller-stack\.test\.ts/) } });
});

test('the stack traces of connection errors and rejected watches include the caller', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  cluster.fault = () => 'after';
  async function save(): Promise<void> {
    await client.text.put('a', '1');
  }
  const outcome = await cluster.clock.outcome(save());
  expect(outcome).toMatchObject({
    reason: { status: Status.UNAVAILABLE, stack: expect.stringMatching(/\bsave .*caller-stack/) },
  });
  cluster.compact();
  async function follow(): Promise<void> {
    for await (const _update of client.watch('a', { startRevision: 1 })) expect.unreachable();
  }
  expect(await cluster.clock.outcome(follow())).toMatchObject({
    reason: { code: 'compacted', stack: expect.stringMatching(/\bfollow .*caller-stack/) },
  });
});

test('an application error keeps its stack trace', async () => {
  const client = new MiniCluster().client();
  const reason = new Error('enough');
  const { stack } = reason;
  await expect(client.kv.get('a', {}, { signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
  expect(reason.stack).toBe(stack);
  client.close();
  await expect(client.kv.get('a')).rejects.toBeInstanceOf(ClosedError);
});
