import { Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import { ClosedError } from '../common/errors.ts';
import { rejection } from '../testing/fake-client.ts';
import { FaultyCluster } from '../testing/faulty-cluster.ts';
import type { CallOptions } from './call-options.ts';

/** A client with one endpoint and an open write session. */
async function setup({ countsBytes = false } = {}) {
  const cluster = new FaultyCluster(['a:1']);
  cluster.countsBytes = countsBytes;
  const put = (n: number, call?: CallOptions) => cluster.client.kv.put('k', `value ${n}`, {}, call);
  const arrived = () => cluster.requests.flatMap(({ bytes }) => /value (\d)/.exec(String(bytes))?.[1] ?? []).join('');
  await cluster.clock.settle(put(0));
  return { ...cluster, put, arrived, first: cluster.connections[0]! };
}

test.each(['a write', 'a read', 'a watch', 'GOAWAY'])('keeps the order if %s replaces a connection', async (cause) => {
  const { clock, client, connections, first, put, arrived } = await setup();
  first.stall(14_000);
  const writes = [put(1)];
  if (cause === 'a watch') client.watch('k');
  if (cause === 'GOAWAY') first.events.onClosed('the server is going away', undefined);
  await clock.run(cause === 'a watch' ? 5_001 : 2_500);
  if (cause === 'a read') await clock.settle(client.kv.get('k', {}, { timeoutMs: 100 }));
  for (let n = 2; n < 6; n++, await clock.run(20)) writes.push(put(n));
  writes.push(writes[0]!.then(() => put(6)));
  expect([connections.length, first.isFinished]).toEqual([2, false]);
  await clock.settle(Promise.all(writes));
  expect([arrived(), first.isFinished]).toEqual(['0123456', cause !== 'GOAWAY']);
});

test('retries the writes of a silent connection in order, ahead of the waiting ones', async () => {
  const { clock, first, put, arrived } = await setup({ countsBytes: true });
  first.stall();
  const limit = { timeoutMs: 8_000 };
  const writes = [1, 2, 3].map((n) => put(n, limit));
  for (let n = 4; n < 9; n++, await clock.run(1_000)) writes.push(put(n, limit));
  await clock.settle(Promise.all(writes));
  expect(arrived()).toBe('012345678');
});

test('does not interrupt a large write that a slow link may still be sending', async () => {
  const { clock, client, first, put, requests } = await setup({ countsBytes: true });
  first.stall(12_000);
  await clock.settle(Promise.all([client.kv.put('k', Buffer.alloc(100_000)), put(1)]));
  await clock.run(12_000);
  expect(requests.filter(({ method }) => method === 'Put')).toHaveLength(3);
});

test('a call that times out ends the wait for a dead connection', async () => {
  const { clock, first, put, arrived } = await setup();
  first.stall();
  void put(1);
  await clock.run(2_500);
  const error = await rejection(clock, put(2, { timeoutMs: 500 }));
  expect(error).toMatchObject({ status: Status.DEADLINE_EXCEEDED, sent: false });
  await clock.settle(put(3, { timeoutMs: 100 }));
  expect(arrived()).toBe('03');
});

test.each(['timeout', 'abort'])('one lost write fails only the first of the later ones, by %s', async (limit) => {
  const { clock, first, put } = await setup();
  const limited = (): CallOptions => {
    const abort = new AbortController();
    clock.after(2_000, () => abort.abort());
    return limit === 'abort' ? { signal: abort.signal } : { timeoutMs: 2_500 };
  };
  first.stall();
  void put(1);
  await clock.run(2_500);
  const outcomes = [];
  for (let n = 2; n < 6; n++) outcomes.push((await clock.outcome(put(n, limited()))).status);
  expect(outcomes.slice(1)).toEqual(['fulfilled', 'fulfilled', 'fulfilled']);
});

test('the late end of a forgotten write does not end a later wait', async () => {
  const { clock, connections, first, put, arrived } = await setup();
  first.stall(9_000);
  void put(1);
  await clock.run(2_500);
  await rejection(clock, put(2, { timeoutMs: 500 }));
  connections[1]!.stall(12_000);
  const older = put(3);
  await clock.run(2_500);
  await clock.settle(Promise.all([older, put(4)]));
  expect(arrived()).toBe('0134');
});

test('waiting writes outlast the keepalive of a dead connection', async () => {
  const { clock, first, put, arrived } = await setup();
  first.stall();
  const older = put(1);
  await clock.run(2_500);
  await clock.settle(Promise.all([older, put(2)]));
  expect(arrived()).toBe('012');
});

test.each(['is aborted', 'requires a leader', 'has its client closed'])(
  'a waiting write fails if it %s',
  async (cause) => {
    const { clock, client, faults, first, put, arrived } = await setup();
    faults.set('a:1', 'leaderless');
    void put(1);
    await clock.run(100);
    first.events.onClosed('the server is going away', undefined);
    const abort = new AbortController();
    clock.after(100, () => (cause === 'is aborted' ? abort.abort('enough') : client.close()));
    const call = { signal: abort.signal, requireLeader: cause === 'requires a leader' };
    const reason = {
      'is aborted': 'enough',
      'requires a leader': expect.objectContaining({ code: 'noLeader' }),
      'has its client closed': expect.any(ClosedError),
    }[cause];
    expect(await clock.settle(Promise.allSettled([put(2, call), put(3, call)]))).toMatchObject([
      { reason },
      { reason },
    ]);
    expect(arrived()).toBe('01');
  },
);
