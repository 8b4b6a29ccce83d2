import {
  KvError,
  leaseService,
  MemberListResponse,
  PutRequest,
  PutResponse,
  RangeResponse,
  ResponseHeader,
  Status,
  StatusResponse,
} from '@quorate/proto';
import { describe, expect, test, vi } from 'vitest';
import { RpcError } from './common/errors.ts';
import { fakeClient, rejection } from './testing/fake-client.ts';
import { LazyChannel } from './transport/lazy-channel.ts';

const header = ResponseHeader.create({ revision: 7 });
const encodedPut = PutResponse.encode(PutResponse.create({ header }));
const encodedRange = RangeResponse.encode(RangeResponse.create({ header, count: 1 }));
const dropped = { status: Status.UNAVAILABLE, details: 'Connection dropped' } as const;

describe('unary calls', () => {
  test('sends an encoded request and returns the decoded response', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', encodedPut);
    const result = await clock.outcome(client.kv.put('k', 'v', { prevKv: true }));
    expect(result).toMatchObject({ value: { header: { revision: 7 }, prevKv: undefined } });
    expect(network.seen[0]!.path).toBe('/etcdserverpb.KV/Put');
    expect(PutRequest.decode(network.seen[0]!.request)).toMatchObject({ key: Buffer.from('k'), prevKv: true });
  });

  test('kv.get and rpc.kv.range send the same request', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', encodedPut);
    await clock.outcome(client.kv.put('k', 'v'));
    await clock.outcome(client.rpc.kv.put({ key: Buffer.from('k'), value: Buffer.from('v') }));
    expect(network.seen[1]!.request).toEqual(network.seen[0]!.request);
  });

  test('an overridden client method intercepts all calls', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', encodedRange);
    const unary = vi.spyOn(client, 'unary');
    await clock.outcome(
      Promise.all([client.kv.get('k'), client.namespace('a/').text.get('k'), client.rpc.kv.range({})]),
    );
    expect(unary).toHaveBeenCalledTimes(3);
  });

  test('retries on another member when a learner rejects a call, and reports the error if there is none', async () => {
    const refused = { status: Status.UNAVAILABLE, details: 'etcdserver: rpc not supported for learner' } as const;
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1']);
    network.behavior.set('a:1', refused).set('b:1', encodedPut);
    expect(await clock.outcome(client.kv.put('k', 'v'))).toMatchObject({ value: { header: { revision: 7 } } });
    expect(at()).toEqual(['a:1', 'b:1']);
    const alone = fakeClient(['a:1']);
    alone.network.behavior.set('a:1', refused);
    expect(await rejection(alone.clock, alone.client.kv.put('k', 'v'))).toMatchObject({ code: 'learner' });
    expect(alone.at()).toEqual(['a:1']);
  });

  test('sends the hasleader metadata only with requireLeader', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', encodedRange);
    await clock.outcome(client.kv.get('k', {}, { requireLeader: true }));
    await clock.outcome(client.kv.get('k'));
    expect(network.seen.map((seen) => seen.attempt.metadata)).toEqual([{ hasleader: 'true' }, {}]);
  });

  test('passes the remaining timeout to the transport', async () => {
    const { clock, network, client } = fakeClient(['a:1'], { timeoutMs: 900 });
    network.behavior.set('a:1', encodedRange);
    await clock.outcome(client.kv.get('k'));
    await clock.outcome(client.kv.get('k', {}, { timeoutMs: 100 }));
    expect(network.seen.map((seen) => seen.attempt.timeoutMs)).toEqual([900, 100]);
  });

  test('converts an etcd error to a KvError with the transport error as its cause', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', {
      status: Status.OUT_OF_RANGE,
      details: 'etcdserver: mvcc: required revision has been compacted',
    });
    const error = await rejection(clock, client.kv.get('k', { revision: 1 }));
    expect(error).toBeInstanceOf(KvError);
    expect(error).toMatchObject({ code: 'compacted', cause: { endpoint: 'a:1', status: Status.OUT_OF_RANGE } });
  });

  test('rejects an oversized request before sending it', async () => {
    const { clock, network, client } = fakeClient(['a:1'], { requestBytesMax: 10 });
    const error = await rejection(clock, client.kv.put('k', 'x'.repeat(10)));
    expect(error).toMatchObject({
      status: Status.RESOURCE_EXHAUSTED,
      sent: false,
      message: 'trying to send message larger than max (15 vs. 10)',
    });
    expect(network.dialed).toEqual([]);
  });
});

describe('endpoints', () => {
  test('balances calls round robin across endpoints', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1', 'c:1']);
    for (const endpoint of client.endpoints) network.behavior.set(endpoint, encodedRange);
    for (let i = 0; i < 6; i += 1) await clock.outcome(client.kv.get('k'));
    expect(at()).toEqual(['a:1', 'b:1', 'c:1', 'a:1', 'b:1', 'c:1']);
    expect(network.dialed).toEqual(['a:1', 'b:1', 'c:1']);
  });

  test('skips endpoints that refuse connections, even for writes, and retries them later', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1']);
    network.behavior.set('b:1', encodedPut);
    for (let i = 0; i < 3; i += 1) await clock.outcome(client.kv.put('k', 'v'));
    expect(at()).toEqual(['b:1', 'b:1', 'b:1']);
    expect(network.dialed).toEqual(['a:1', 'b:1']);
    network.behavior.set('a:1', encodedPut);
    clock.skip(100);
    for (let i = 0; i < 2; i += 1) await clock.outcome(client.kv.put('k', 'v'));
    expect(at().slice(3).sort()).toEqual(['a:1', 'b:1']);
  });

  test('an unresponsive endpoint delays no call while another one is connected', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1'], { dialTimeoutMs: 200 });
    network.behavior.set('a:1', 'blackhole').set('b:1', encodedPut);
    const result = await clock.outcome(client.kv.put('k', 'v', {}, { timeoutMs: 1_000 }));
    expect(result.status).toBe('fulfilled');
    expect(at()).toEqual(['b:1']);
    expect(clock.nowMs()).toBe(0);
  });

  test('concurrent failures on an endpoint count as one for its backoff', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1']);
    network.behavior.set('a:1', dropped).set('b:1', encodedRange);
    await clock.outcome(Promise.all(Array.from({ length: 200 }, () => client.kv.get('k'))));
    network.behavior.set('a:1', encodedRange);
    clock.skip(50);
    const before = at().length;
    for (let i = 0; i < 2; i += 1) await clock.outcome(client.kv.get('k'));
    expect(at().slice(before).sort()).toEqual(['a:1', 'b:1']);
  });

  test('sends a call only to the given endpoint, even if it is not in the list', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1']);
    for (const endpoint of ['a:1', 'b:1', 'c:1']) network.behavior.set(endpoint, Buffer.alloc(0));
    await clock.outcome(client.maintenance.status('b:1'));
    await clock.outcome(client.maintenance.status('c:1'));
    await clock.outcome(client.maintenance.status('c:1'));
    expect(at()).toEqual(['b:1', 'c:1', 'c:1']);
    expect(network.dialed).toEqual(['b:1', 'c:1']);
    client.close();
    expect(network.closed.sort()).toEqual(['b:1', 'c:1']);
  });

  test('rejects an empty endpoint list and a malformed endpoint', () => {
    expect(() => fakeClient([])).toThrow('etcdclient: no available endpoints');
    expect(() => fakeClient(['nowhere'])).toThrow('invalid endpoint "nowhere": expected host:port');
  });
});

describe('retries', () => {
  test('retries a read on another endpoint when the connection breaks', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1']);
    network.behavior.set('a:1', dropped).set('b:1', encodedRange);
    expect(await clock.outcome(client.kv.get('k'))).toMatchObject({ value: { count: 1 } });
    expect(at()).toEqual(['a:1', 'b:1']);
  });

  test('does not retry a write when the connection breaks, and reports it as sent', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1']);
    network.behavior.set('a:1', dropped).set('b:1', encodedPut);
    const error = await rejection(clock, client.kv.put('k', 'v'));
    expect(error).toBeInstanceOf(RpcError);
    expect(error).toMatchObject({ sent: true, status: Status.UNAVAILABLE, endpoint: 'a:1' });
    expect(at()).toEqual(['a:1']);
  });

  test('retries a sent write with retry "always"', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1']);
    network.behavior.set('a:1', dropped).set('b:1', encodedPut);
    expect(await clock.outcome(client.kv.put('k', 'v', {}, { retry: 'always' }))).toMatchObject({
      status: 'fulfilled',
    });
    expect(at()).toEqual(['a:1', 'b:1']);
  });

  test('makes one attempt with retry "never", even if the connection is refused', async () => {
    const { clock, client } = fakeClient(['a:1']);
    expect(await rejection(clock, client.kv.get('k', {}, { retry: 'never' }))).toMatchObject({ sent: false });
  });

  test('backs off up to three seconds between attempts until the call times out', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    const error = await rejection(clock, client.kv.get('k', {}, { timeoutMs: 20_000 }));
    expect(error).toMatchObject({
      status: Status.DEADLINE_EXCEEDED,
      details: 'context deadline exceeded',
      message: 'context deadline exceeded: a:1: connect ECONNREFUSED a:1',
      sent: false,
      cause: { message: 'connect ECONNREFUSED a:1' },
    });
    expect(clock.nowMs()).toBe(20_000);
    expect(network.dialed.length).toBeGreaterThan(10);
    expect(network.dialed.length).toBeLessThan(25);
  });

  test('a timeout error reports which members are reachable and that none has a leader', async () => {
    const { clock, network, client } = fakeClient(['a:1', 'b:1']);
    network.behavior.set('a:1', StatusResponse.encode(StatusResponse.create({ header, leader: 0n })));
    network.dropsRequest = (path) => path.endsWith('/Put');
    const put = (): Promise<unknown> => client.kv.put('k', 'v', {}, { timeoutMs: 1_000 }).catch((error) => error);
    const both = await clock.outcome(Promise.all([put(), put()]));
    for (const error of (both as PromiseFulfilledResult<unknown[]>).value) {
      expect(error).toBeInstanceOf(RpcError);
      expect(error).toMatchObject({
        status: Status.DEADLINE_EXCEEDED,
        details: 'context deadline exceeded',
        message:
          'context deadline exceeded: the cluster has no leader; a:1 is reachable but has no leader, ' +
          'b:1 is unreachable (connect ECONNREFUSED b:1)',
        sent: true,
      });
    }
    expect(clock.nowMs()).toBeLessThanOrEqual(1_100);
    expect(network.seen.filter(({ path }) => path.endsWith('/Status'))).toHaveLength(1);
  });

  test('a call without a timeout fails with the reason after ten seconds without a reachable member', async () => {
    const { clock, client } = fakeClient(['a:1']);
    const error = await rejection(clock, client.kv.get('k'));
    expect(error).toMatchObject({
      status: Status.UNAVAILABLE,
      sent: false,
      endpoint: 'a:1',
      message: 'connect ECONNREFUSED a:1',
    });
    expect(clock.nowMs()).toBe(10_000);
  });

  test('accepts a timeout given as a string, as from an environment variable', async () => {
    const timeoutMs = '3000' as unknown as number;
    for (const [options, call] of [
      [{ timeoutMs }, {}],
      [{}, { timeoutMs }],
    ]) {
      const { clock, client } = fakeClient(['a:1'], options);
      expect(await rejection(clock, client.kv.get('k', {}, call))).toMatchObject({ status: Status.DEADLINE_EXCEEDED });
      expect(clock.nowMs()).toBe(3_000);
    }
  });

  test('reports a client-side error such as an invalid certificate', async () => {
    const transport = (): never => {
      throw new Error('key values mismatch');
    };
    const { clock, client } = fakeClient(['a:1'], { transport: () => new LazyChannel(async () => transport()) });
    expect(await rejection(clock, client.kv.get('k'))).toMatchObject({ message: 'key values mismatch' });
    const late = await rejection(clock, client.kv.get('k', {}, { timeoutMs: 500 }));
    expect(late).toMatchObject({ message: 'context deadline exceeded: a:1: key values mismatch' });
  });

  test('a call with an infinite timeout survives a long outage', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    clock.after(60_000, () => network.behavior.set('a:1', encodedRange));
    const patient = client.kv.get('k', {}, { timeoutMs: Number.POSITIVE_INFINITY });
    expect(await clock.outcome(patient)).toMatchObject({ value: { count: 1 } });
  });

  test('a read without a quorum waits for a leader', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', { status: Status.UNAVAILABLE, details: 'etcdserver: no leader' });
    clock.after(700, () => network.behavior.set('a:1', encodedRange));
    expect(await clock.outcome(client.kv.get('k', {}, { timeoutMs: 5_000 }))).toMatchObject({ value: { count: 1 } });
  });
});

test('backs off between retries of a read on a given endpoint', async () => {
  const { clock, network, client } = fakeClient(['a:1']);
  network.behavior.set('a:1', { status: Status.UNAVAILABLE, details: 'etcdserver: no leader' });
  const error = await rejection(clock, client.kv.get('k', {}, { endpoint: 'a:1', timeoutMs: 5_000 }));
  expect(error).toMatchObject({ status: Status.DEADLINE_EXCEEDED, cause: { details: 'etcdserver: no leader' } });
  expect(clock.nowMs()).toBe(5_000);
  expect(network.seen.length).toBeLessThan(15);
});

describe('cancellation', () => {
  test('does not send a call whose signal is already aborted', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    const reason = new Error('enough');
    expect(await rejection(clock, client.kv.get('k', {}, { signal: AbortSignal.abort(reason) }))).toBe(reason);
    expect(network.dialed).toEqual([]);
  });

  test('the signal interrupts the backoff between attempts', async () => {
    const { clock, client } = fakeClient(['a:1']);
    const abort = new AbortController();
    clock.after(120, () => abort.abort(new Error('enough')));
    const error = await rejection(clock, client.kv.get('k', {}, { signal: abort.signal }));
    expect(error).toMatchObject({ message: 'enough' });
    expect(clock.nowMs()).toBe(120);
  });

  test('a closed client rejects calls', async () => {
    const { clock, client } = fakeClient(['a:1']);
    client.close();
    expect(await rejection(clock, client.kv.get('k'))).toMatchObject({ message: 'the client is closed', sent: false });
  });
});

describe('streams', () => {
  async function collect(stream: AsyncIterable<{ remainingBytes: number }>): Promise<number[]> {
    const numbers: number[] = [];
    for await (const message of stream) numbers.push(message.remainingBytes);
    return numbers;
  }

  test('delivers stream messages decoded and in order', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', Buffer.from([3, 2, 1]));
    expect(await clock.outcome(collect(client.maintenance.snapshot()))).toMatchObject({ value: [3, 2, 1] });
  });

  test('retries a stream that failed to open on another endpoint', async () => {
    const { clock, network, client, at } = fakeClient(['a:1', 'b:1', 'c:1']);
    network.behavior.set('b:1', dropped).set('c:1', Buffer.from([1]));
    expect(await clock.outcome(collect(client.maintenance.snapshot()))).toMatchObject({ value: [1] });
    expect(at()).toEqual(['b:1', 'c:1']);
  });
});

describe('bidirectional streams', () => {
  const { leaseKeepAlive } = leaseService.methods;

  test('balances bidirectional streams across endpoints and avoids one whose connection broke', async () => {
    const { clock, network, client } = fakeClient(['a:1', 'b:1']);
    for (const endpoint of client.endpoints) network.behavior.set(endpoint, encodedRange);
    network.serveStream = (stream) => {
      if (stream.endpoint === 'a:1') stream.fail(Status.UNAVAILABLE, 'Connection dropped');
    };
    const first = await client.bidiStream(leaseKeepAlive);
    expect(first.endpoint).toBe('a:1');
    expect(await rejection(clock, first.responses.next())).toMatchObject({ sent: true, message: 'Connection dropped' });
    const others = [await client.bidiStream(leaseKeepAlive), await client.bidiStream(leaseKeepAlive)];
    expect(others.map(({ endpoint }) => endpoint)).toEqual(['b:1', 'b:1']);
  });

  test('backs off from an endpoint when a stream is canceled with a failure', async () => {
    const { network, client } = fakeClient(['a:1', 'b:1']);
    for (const endpoint of client.endpoints) network.behavior.set(endpoint, encodedRange);
    (await client.bidiStream(leaseKeepAlive)).cancel(new Error('too slow'));
    expect(network.openStreams.size).toBe(0);
    const others = [await client.bidiStream(leaseKeepAlive), await client.bidiStream(leaseKeepAlive)];
    expect(others.map(({ endpoint }) => endpoint)).toEqual(['b:1', 'b:1']);
  });

  test('a bidirectional stream has no deadline by default', async () => {
    const { network, client } = fakeClient(['a:1'], { timeoutMs: 500 });
    network.behavior.set('a:1', encodedRange);
    await client.bidiStream(leaseKeepAlive);
    await client.bidiStream(leaseKeepAlive, { timeoutMs: 700, requireLeader: true });
    expect([...network.openStreams].map(({ attempt }) => [attempt.timeoutMs, attempt.metadata])).toEqual([
      [undefined, {}],
      [700, { hasleader: 'true' }],
    ]);
  });

  test('closing the client ends its streams and rejects new ones', async () => {
    const { clock, network, client } = fakeClient(['a:1']);
    network.behavior.set('a:1', encodedRange);
    const call = await client.bidiStream(leaseKeepAlive);
    const next = call.responses.next();
    client.close();
    expect(await rejection(clock, next)).toMatchObject({ message: 'the client is closed' });
    expect(await rejection(clock, client.bidiStream(leaseKeepAlive))).toMatchObject({
      message: 'the client is closed',
    });
    expect(network.openStreams.size).toBe(0);
  });

  test('closing the client interrupts the backoff between attempts', async () => {
    const { clock, network, client } = fakeClient(['a:1'], { dialTimeoutMs: 1_000 });
    network.behavior.set('a:1', 'blackhole');
    const waiting = client.bidiStream(leaseKeepAlive);
    await clock.run(1_001);
    expect(clock.timerCount).toBe(1);
    client.close();
    await expect(waiting).rejects.toThrow('the client is closed');
    expect(clock.timerCount).toBe(0);
  });
});

test('memberList is linearizable by default', async () => {
  const { clock, network, client } = fakeClient(['a:1']);
  network.behavior.set('a:1', MemberListResponse.encode(MemberListResponse.create({ header })));
  await clock.outcome(client.cluster.memberList());
  await clock.outcome(client.cluster.memberList({ linearizable: false }));
  expect(network.seen.map((seen) => [...seen.request])).toEqual([[8, 1], []]);
});
