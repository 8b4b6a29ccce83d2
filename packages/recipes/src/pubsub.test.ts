import { Deferred } from '@quorate/base';
import { KvError } from '@quorate/client';
import { replaceSystem, system } from '@quorate/client/internal';
import { type Fault, MiniCluster } from '@quorate/client/testing';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { publish, type SubscribeOptions, type Subscription, subscribe } from './pubsub.ts';

function setUp() {
  const cluster = new MiniCluster();
  const db = cluster.client();
  /** Waits for the task, and then for its messages to arrive. */
  const run = async <T>(task: Promise<T>): Promise<T> => {
    const result = await cluster.clock.settle(task);
    await cluster.clock.run(10);
    return result;
  };
  const listen = async (channel: string, options?: SubscribeOptions): Promise<unknown[]> => {
    const received: unknown[] = [];
    await run(subscribe(cluster.client(), channel, (message) => received.push(message), options));
    return received;
  };
  const inject = (...faults: Fault[]): void => {
    cluster.fault = () => faults.shift() ?? 'none';
  };
  return { cluster, db, run, listen, inject };
}

describe('publish', () => {
  test('shares one write between concurrent messages, and keeps their order across channels', async () => {
    const { cluster, db, run, listen } = setUp();
    await run(publish(db, 'a', 'before'));
    const [exact, prefixed, all] = [
      await listen('a'),
      await listen('a', { prefix: true }),
      await listen('', { prefix: true }),
    ];
    const { revision } = cluster;
    await run(Promise.all(['a', 'ab', 'b', 'a', 'ab'].map((channel, i) => publish(db, channel, i))));
    expect(cluster.revision).toBe(revision + 1);
    expect({ exact, prefixed, all }).toEqual({ exact: [0, 3], prefixed: [0, 1, 3, 4], all: [0, 1, 2, 3, 4] });
  });

  test('sends JSON and binary messages as they were at the call', async () => {
    const { db, run, listen } = setUp();
    const received = await listen('é');
    const [bytes, object] = [new Uint8Array([0, 255]), { text: 'ü' }];
    const calls = [bytes, object, null, '', Buffer.alloc(0)].map((message) => publish(db, 'é', message));
    bytes.fill(7);
    object.text = 'changed';
    await run(Promise.all(calls));
    expect(received).toEqual([Buffer.from([0, 255]), { text: 'ü' }, null, '', Buffer.alloc(0)]);
  });

  test.each<Fault[]>([['before'], ['after'], ['after', 'before', 'after']])(
    'delivers once without request IDs when the connection breaks: %s',
    async (...faults) => {
      const { db, run, listen, inject } = setUp();
      const received = await listen('a');
      await run(publish(db, 'a', 1));
      inject(...faults);
      await run(publish(db, 'a', 2));
      await run(publish(db, 'a', 3));
      expect(received).toEqual([1, 2, 3]);
    },
  );

  test('leaves no keys when its lease expires, and continues with a new lease', async () => {
    const { cluster, db, run, listen } = setUp();
    const received = await listen('a');
    await run(publish(db, 'a', 1));
    for (const id of [...cluster.leases.keys()]) cluster.endLease(id);
    expect(cluster.state).toEqual({});
    await run(publish(db, 'a', 2));
    expect(received).toEqual([1, 2]);
  });

  test('rejects instead of sending again if the lease expires while the outcome is unknown', async () => {
    const { cluster, db, run, listen, inject } = setUp();
    const received = await listen('a');
    await run(publish(db, 'a', 1));
    const { revision } = cluster;
    inject('after');
    cluster.beforeCall = () => {
      if (cluster.revision > revision) for (const id of [...cluster.leases.keys()]) cluster.endLease(id);
    };
    expect(await run(publish(db, 'a', 2).catch((error) => error))).toMatchObject({ details: 'Connection dropped' });
    expect(received).toEqual([1, 2]);
  });

  test('honors the timeout and signal of each call, and never sends a message that expired in the queue', async () => {
    const { cluster, db, run, listen } = setUp();
    const received = await listen('a');
    cluster.network.dropsRequest = () => true;
    const abort = new AbortController();
    const calls = [{ timeoutMs: 100 }, { signal: abort.signal }, { timeoutMs: 60_000 }];
    const results = Promise.allSettled(calls.map((options, i) => publish(db, 'a', i, options)));
    abort.abort('enough');
    await cluster.clock.run(1_000);
    cluster.network.dropsRequest = () => false;
    expect(await run(results)).toMatchObject([
      { reason: { details: 'context deadline exceeded', sent: false } },
      { reason: 'enough' },
      { status: 'fulfilled' },
    ]);
    expect(received).toEqual([2]);
  });

  test('rejects messages beyond the queue limit, and stops retrying after the timeout', async () => {
    const { cluster, db, run } = setUp();
    cluster.network.dropsRequest = () => true;
    const megabyte = Buffer.alloc(1024 * 1024);
    const errors = await run(
      Promise.all(Array.from({ length: 33 }, () => publish(db, 'a', megabyte).catch((error) => error))),
    );
    expect(errors.slice(0, 32)).toMatchObject(Array(32).fill({ details: 'context deadline exceeded' }));
    expect(errors[32]).toEqual(new KvError('tooManyRequests'));
    await cluster.clock.run(20_000);
    cluster.network.seen.length = 0;
    await cluster.clock.run(60_000);
    expect(cluster.network.seen.filter(({ path }) => !path.endsWith('/Status'))).toEqual([]);
  });

  test('keeps the queue open for ordinary messages while oversized ones fill their own limit', async () => {
    const { db, run, listen } = setUp();
    const received = await listen('a');
    const oversized = Buffer.alloc(64 * 1024 * 1024);
    const calls = [oversized, oversized, oversized, 'small'].map((message) => publish(db, 'a', message));
    expect(await run(Promise.allSettled(calls))).toMatchObject([
      { reason: { status: 8, sent: false } },
      { reason: { status: 8, sent: false } },
      { reason: { code: 'tooManyRequests' } },
      { status: 'fulfilled' },
    ]);
    expect(received).toEqual(['small']);
  });

  test('rejects invalid arguments', async () => {
    const { db } = setUp();
    for (const channel of ['', undefined, 7, '\ud800'])
      await expect(publish(db, channel as never, 1)).rejects.toThrow('a channel must be');
    await expect(publish(db, 'a', undefined)).rejects.toThrow('cannot encode');
    await expect(publish(db, 'a', { to: new Set() })).rejects.toThrow('cannot encode message.to as JSON');
    await expect(publish(db, 'a', 1, { timeout: 5 } as never)).rejects.toThrow('it is called timeoutMs');
    await expect(subscribe(db, 'a', {} as never)).rejects.toThrow('needs a handler function');
  });
});

describe('subscribe', () => {
  test('asks for a backlog in fragments, which etcd would otherwise send as one response', async () => {
    const { db, run } = setUp();
    const watch = vi.spyOn(db, 'watch');
    await run(subscribe(db, 'news', () => {}));
    expect(watch).toHaveBeenCalledExactlyOnceWith(expect.anything(), expect.objectContaining({ fragment: true }));
  });

  test('keeps received messages for a slow handler, and reports those that a compaction removed', async () => {
    const { cluster, db, run } = setUp();
    const received: unknown[] = [];
    const gate = new Deferred<void>();
    const handler = (message: unknown): Promise<void> => {
      received.push(Buffer.isBuffer(message) ? 'large' : message);
      return gate.promise;
    };
    await run(subscribe(db, 'a', handler, { onGap: () => received.push('gap') }));
    for (const message of [1, 2, 3]) await run(publish(db, 'a', message));
    await cluster.clock.run(20_000);
    expect(received).toEqual([1]);
    // Eight of these fill the watch's buffer of 8 MiB.
    for (let i = 0; i < 10; i++) await run(publish(db, 'a', Buffer.alloc(1024 * 1024)));
    cluster.compact();
    gate.resolve();
    await cluster.clock.run(1_000);
    await run(publish(db, 'a', 4));
    expect(received).toEqual([1, 2, 3, ...Array(8).fill('large'), 'gap', 4]);
  });

  test('delivers what survives a compaction on an etcd whose progress cannot advance a quiet subscription', async () => {
    const { cluster, db, run } = setUp();
    cluster.watches.sendsEarlyProgress = true;
    cluster.watches.losesCompactedDeletes = true;
    const received: unknown[] = [];
    await run(subscribe(db, 'a', (message) => received.push(message), { onGap: () => received.push('gap') }));
    for (const value of ['1', '2', '3']) cluster.put('other', value);
    await cluster.clock.run(20_000);
    cluster.compact();
    cluster.watches.holdsEvents = true;
    await run(publish(db, 'a', 1));
    cluster.watches.holdsEvents = false;
    cluster.watches.cut();
    await cluster.clock.run(1_000);
    expect(received).toEqual(['gap', 1]);
  });

  test('stops in the middle of a write when it is closed or its signal is aborted', async () => {
    const { db, run } = setUp();
    const received: unknown[] = [];
    const abort = new AbortController();
    const subscription: Subscription = await run(
      subscribe(db, 'a', (message) => received.push(message) && subscription.close()),
    );
    await run(subscribe(db, 'b', (message) => received.push(message) && abort.abort(), { signal: abort.signal }));
    await run(Promise.all(['a', 'a', 'b', 'b'].map((channel, i) => publish(db, channel, i))));
    expect(received.sort()).toEqual([0, 2]);
  });

  test('continues after a malformed value and after a handler throws', async () => {
    const { cluster, db, run } = setUp();
    const reported: unknown[] = [];
    const report = (problem: unknown): void => void reported.push(problem);
    onTestFinished(replaceSystem({ ...system(), warn: report, throwUncaught: report }));
    await run(subscribe(db, 'a', (message) => Promise.reject(message)));
    cluster.put('pubsub/channels/a', 'by hand');
    await run(Promise.all([publish(db, 'a', 1), publish(db, 'a', 2)]));
    expect(reported).toEqual([expect.stringContaining('it was not written by publish'), 1, 2]);
  });
});
