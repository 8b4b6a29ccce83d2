/** Calls behave the same on every kind of handle. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  atomically,
  type CallTraceEvent,
  Client,
  ClosedError,
  CompactedError,
  KvError,
  op,
  RpcError,
  StatusCode,
  type ValueSpace,
} from '../index.ts';
import { type Handle, handleKinds, type OpenHandle, openHandle } from '../testing/handles.ts';

const eventually = { timeout: 30_000 };
const failureOf = (call: Promise<unknown>): Promise<unknown> => call.then(undefined, (error: unknown) => error);
const withBigints = (_: string, value: unknown): unknown => (typeof value === 'bigint' ? `${value}n` : value);

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

/** Calls `listener` with the events of these phases of `quorate:call`, until the test ends. */
function onCall(phases: readonly string[], listener: (event: CallTraceEvent, phase: string) => void): void {
  for (const phase of phases) {
    const subscriber = (event: unknown): void => listener(event as CallTraceEvent, phase);
    subscribe(`tracing:quorate:call:${phase}`, subscriber);
    onTestFinished(() => void unsubscribe(`tracing:quorate:call:${phase}`, subscriber));
  }
}

/** With the smallest limit, a request of more than 8 KiB needs the server's permission to be sent. */
const limits = { 'no memory limit': -1, 'a memory limit': 64_000_000 };
const handles = handleKinds.flatMap((kind) => Object.entries(limits).map((limit) => [kind, ...limit] as const));

describe.each(handles)('%s with %s', (kind, _, memoryBudgetBytes) => {
  let handle: OpenHandle;
  let db: Handle;
  beforeAll(async () => {
    handle = await openHandle(kind, { memoryBudgetBytes });
    db = handle.db;
  });
  afterAll(() => handle.dispose());

  /** Returns a lock request that blocks, because the lock is held. */
  async function heldLock(text: string): Promise<{ name: Buffer }> {
    const name = Buffer.from(text);
    await db.rpc.lock.lock({ name });
    return { name };
  }

  describe('call order', () => {
    // This test runs first, so that its first write has to open the write session.
    test('applies concurrent writes in program order, with and without request IDs', async () => {
      await db.kv.get('order');
      const modes = ['safe', 'never', 'always', 'never', 'safe'] as const;
      const responses = await Promise.all(modes.map((retry) => db.kv.put('order', retry, {}, { retry })));
      const revisions = responses.map(({ header }) => header.revision);
      expect(revisions).toEqual(modes.map((_, i) => revisions[0]! + i));
    });

    // A member queues the writes of an embedded handle, but rejects a Client that overloads it.
    test('applies a burst of writes in program order', async () => {
      const length = kind === 'Client' ? 500 : 4_500;
      const responses = await Promise.all(Array.from({ length }, (_, i) => db.kv.put('burst', String(i))));
      const revisions = responses.map(({ header }) => header.revision);
      expect(revisions).toEqual(revisions.map((_, i) => revisions[0]! + i));
    });

    test('applies writes of any size in program order', async () => {
      const sizes = [10_000, 1, 1_400_000, 1, 100_000, 1_400_000, 10_000, 1_400_000, 1_400_000, 9_000, 0];
      const responses = await Promise.all(
        sizes.flatMap((size) => [db.kv.put('sizes', Buffer.alloc(size)), db.kv.delete('sizes', { prevKv: true })]),
      );
      const revisions = responses.map(({ header }) => header.revision);
      expect(revisions).toEqual(revisions.map((_, i) => revisions[0]! + i));
      expect(responses.flatMap((it) => ('prevKvs' in it ? it.prevKvs[0]!.value.length : []))).toEqual(sizes);
    });

    test('keeps the order of more large writes than a connection sends at a time', async () => {
      const put = (_: unknown, i: number) => db.kv.put('many', Buffer.alloc(i % 3 === 0 ? 1 : 12_000));
      const revisions = (await Promise.all(Array.from({ length: 400 }, put))).map(({ header }) => header.revision);
      expect(revisions).toEqual(revisions.map((_, i) => revisions[0]! + i));
    });
  });

  describe('large values', () => {
    test('returns them to concurrent reads, lists and watches', async () => {
      const values = [1, 2, 3].map((byte) => Buffer.alloc(1_000_000, byte));
      await using watcher = db.watch('large/', { prefix: true });
      await watcher.created;
      await db.bytes.putAll(values.map((value, i) => [`large/${i}`, value] as const));
      const reads = [0, 1, 2, 0, 1, 2].map((i) => db.kv.get(`large/${i}`));
      const lists = [0, 1, 2].map(() => db.kv.get('large/', { prefix: true }));
      const kvs = (await Promise.all([...reads, ...lists])).flatMap((response) => response.kvs);
      for await (const response of watcher) {
        if (response.kind === 'events') kvs.push(...response.events.map(({ kv }) => kv!));
        if (kvs.length === 18) break;
      }
      expect(kvs.map(({ value }, i) => value.equals(values[i % 3]!))).toEqual(Array(18).fill(true));
    });
  });

  describe('results', () => {
    test('returns complete messages whose bytes are Buffers', async () => {
      const put = await db.kv.put('result', 'one');
      const { revision } = put.header;
      const header = {
        clusterId: expect.any(BigInt),
        memberId: expect.any(BigInt),
        raftTerm: expect.any(Number),
        revision,
      };
      const kv = { key: Buffer.from('result'), value: Buffer.from('one'), version: 1, lease: 0n };
      const stored = { ...kv, createRevision: revision, modRevision: revision };
      expect(put).toEqual({ header, prevKv: undefined });
      expect(await db.kv.get('result')).toEqual({ header, kvs: [stored], more: false, count: 1 });
      expect((await db.rpc.kv.range({ key: new Uint8Array(kv.key) as Buffer })).kvs).toEqual([stored]);
      expect((await db.kv.put('result', 'two', { prevKv: true })).prevKv).toEqual(stored);
    });

    test('accepts numbers beyond 64 bits and bigints', async () => {
      await db.text.put('numbers', '');
      const given = [{ maxModRevision: Number.POSITIVE_INFINITY }, { limit: Number.MAX_VALUE }, { limit: 1n }];
      const reads = given.map((options) => db.kv.get('numbers', options as object));
      reads.push(db.rpc.kv.range({ key: Buffer.from('numbers'), limit: 1e30 }) as (typeof reads)[0]);
      expect((await Promise.all(reads)).map(({ kvs }) => kvs.length)).toEqual([1, 1, 1, 1]);
      expect(await failureOf(db.lease.grant(1e30))).toMatchObject({ code: 'leaseTtlTooLarge' });
      expect(await failureOf(db.kv.compact(1e30))).toMatchObject({ code: 'futureRev' });
      await using watcher = db.watch('numbers', { startRevision: Number.POSITIVE_INFINITY });
      expect((await watcher.created).revision).toBeGreaterThan(0);
    });

    test('encodes strings in the bytes fields of a raw request as UTF-8', async () => {
      await db.rpc.kv.put({ key: 'raw', value: 'é' } as object);
      await db.kv.txn({ success: [{ requestPut: { key: 'raw/nested', value: 'v' } }] } as object);
      expect(Object.fromEntries(await db.text.map('raw'))).toEqual({ raw: 'é', 'raw/nested': 'v' });
    });

    test('returns responses that the caller may keep and change', async () => {
      const { header, members } = await db.cluster.memberList();
      const urls = [...members[0]!.peerURLs];
      members[0]!.peerURLs.length = 0;
      header.clusterId = 0n;
      const again = await db.cluster.memberList();
      expect([again.members[0]!.peerURLs, again.header.clusterId !== 0n]).toEqual([urls, true]);
    });

    test('streams a range at one revision, with its totals in the last chunk', async () => {
      await db.text.putAll(Array.from({ length: 30 }, (_, i) => [`stream/${i}`, '']));
      const whole = await db.kv.get('stream/', { prefix: true, limit: 25 });
      const chunks = await all(db.kv.getStream('stream/', { prefix: true, limit: 25 }));
      expect({ ...chunks.at(-1), kvs: chunks.flatMap(({ kvs }) => kvs) }).toEqual(whole);
    });

    test('accepts its own endpoint in unary and streaming calls', async () => {
      const endpoint = db instanceof Client ? db.endpoints[0]! : 'embedded';
      const file = join(handle.directory, 'backup.db');
      await db.backup(file, { endpoint });
      expect(existsSync(file)).toBe(true);
      expect((await db.maintenance.status(endpoint)).leader).not.toBe(0n);
    });

    test('returns the remaining TTL of a key', async () => {
      await Promise.all([db.text.put('ttl/short', '', { ttl: 600 }), db.text.put('ttl/permanent', '')]);
      const [short, ...others] = await Promise.all(
        ['short', 'permanent', 'none'].map((key) => db.text.ttl(`ttl/${key}`)),
      );
      expect(short).toBeGreaterThan(500);
      expect(short).toBeLessThanOrEqual(600);
      expect(others).toEqual([Number.POSITIVE_INFINITY, undefined]);
    });

    test('never ignores a write condition', async () => {
      await db.text.put('condition', 'kept');
      const stale = { ifRevision: 1 } as object;
      const rejected = [
        db.kv.put('condition', 'lost', stale),
        db.kv.put('condition', 'lost', {}, stale),
        db.kv.delete('condition', stale),
        db.kv.txn({ success: [op.delete('condition')] }, stale),
        db.text.update('condition', () => 'lost', stale),
        atomically(db, async ({ text }) => text.put('condition', 'lost', stale)),
        db.text.touch('condition', { ...stale, ttl: 60 }),
        db.text.create('condition/new', 'lost', stale),
      ];
      expect(await Promise.all(rejected.map(failureOf))).toEqual(rejected.map(() => expect.any(TypeError)));
      expect(await db.text.map('condition')).toEqual(new Map([['condition', 'kept']]));
    });
  });

  describe('errors', () => {
    test.each<[string, (db: Handle) => Promise<unknown>]>([
      ['emptyKey', (db) => db.kv.put('', 'x')],
      ['leaseNotFound', (db) => db.kv.put('a', 'x', { lease: 7n })],
      ['leaseNotFound', (db) => db.lease.keepAliveOnce(7n)],
      ['leaseNotFound', (db) => db.rpc.lock.lock({ name: Buffer.from('l'), lease: 7n })],
      ['futureRev', (db) => db.kv.get('a', { revision: 1e9 })],
      ['futureRev', (db) => all(db.kv.getStream('a', { prefix: true, revision: 1e9 }))],
      ['requestTooLarge', (db) => db.kv.put('a', Buffer.alloc(1_600_000))],
      ['electionNoLeader', (db) => db.rpc.election.leader({ name: Buffer.from('none') })],
      ['userNotFound', (db) => db.auth.userGet('nobody')],
    ])('rejects with the KvError %s (%#)', async (code, call) => {
      const error = await failureOf(call(db));
      expect(error).toBeInstanceOf(KvError);
      expect(error).toMatchObject({ code });
    });

    test('rejects with RpcError for a status that has no code', async () => {
      const error = await failureOf(all(db.kv.getStream('a', { prefix: true, order: 'DESCEND' })));
      expect(error).toBeInstanceOf(RpcError);
      expect(error).toMatchObject({ status: StatusCode.UNIMPLEMENTED, sent: true });
    });

    test('rejects instead of throwing for an invalid argument', async () => {
      const calls = [
        db.kv.get(5 as never),
        db.kv.get('a', {}, { retry: 'twice' as never }),
        db.rpc.kv.put({ kee: '' } as object),
        db.rpc.kv.put({ key: Buffer.from('a'), value: 5 } as object),
        db.rpc.kv.range({ key: Buffer.from('a'), sortOrder: 'DESCEND' } as object),
      ];
      expect(await Promise.all(calls.map(failureOf))).toEqual(calls.map(() => expect.any(TypeError)));
    });

    test('keeps other watches running when one has a key above the request limit', async () => {
      await using other = db.watch('beside a large key');
      await other.created;
      await using large = db.watch('k'.repeat(3_000_000));
      // Only the handles that use a port have a limit for watches.
      await failureOf(large.created);
      await db.text.put('beside a large key', '');
      expect((await other.next()).value).toMatchObject({ kind: 'events' });
    });

    test('ends a watch of a compacted revision with CompactedError', async () => {
      await db.kv.compact((await db.kv.put('compacted', '')).header.revision);
      expect(await failureOf(all(db.watch('compacted', { startRevision: 1 })))).toBeInstanceOf(CompactedError);
    });

    test.each<[string, (db: ValueSpace) => Promise<unknown>]>([
      ['a read', (db) => db.json.get('')],
      ['a write', (db) => db.json.put('', 1)],
      ['a conditional write', (db) => db.json.save('', 1, { ifRevision: 0 })],
      ['a write with a TTL', (db) => db.json.put('', 1, { ttl: 60 })],
      ['a retryable write', (db) => db.json.put('', 1, { retry: 'always' })],
      ['a delete', (db) => db.json.delete('')],
    ])('includes the caller in the stack trace of %s, also in a namespace', async (_name, call) => {
      async function saveOrder(space: ValueSpace): Promise<void> {
        await call(space);
      }
      for (const space of [db, db.namespace('shop/')]) {
        const stack = expect.stringMatching(/saveOrder .*calls\.test\.ts/);
        expect(await failureOf(saveOrder(space))).toMatchObject({ code: 'emptyKey', stack });
      }
    });
  });

  describe('a read of one key', () => {
    test('returns the same response as a range of that key', async () => {
      const { id: lease } = await db.lease.grant(600);
      await db.kv.put('point/empty', '');
      await db.kv.put('point/leased', 'x'.repeat(100_000), { lease });
      for (const key of ['point/empty', 'point/leased', 'point/missing']) {
        const [point, range] = await Promise.all([db.kv.get(key), db.kv.get(key, { prefix: true })]);
        expect(JSON.stringify(point, withBigints)).toBe(JSON.stringify(range, withBigints));
      }
    });

    test('returns a response that shares nothing with the store or with other reads', async () => {
      await db.kv.put('point/own', 'abc');
      const [first, second] = [await db.kv.get('point/own'), await db.kv.get('point/own')];
      first.kvs[0]!.value.fill(0);
      first.header.memberId = 0n;
      for (const { header, kvs } of [second, await db.kv.get('point/own')])
        expect([header.memberId === 0n, String(kvs[0]!.value)]).toEqual([false, 'abc']);
    });

    test('lets timers run during a loop of reads', async () => {
      let hasFired = false;
      setTimeout(() => (hasFired = true), 0);
      for (let i = 0; i < 100_000 && !hasFired; i++) await db.text.get('point/missing');
      expect(hasFired).toBe(true);
    });
  });

  describe('timeouts and aborts', () => {
    test('rejects with a deadline error, and cancels the call in the member', async () => {
      const error = await failureOf(db.rpc.lock.lock(await heldLock('late'), { timeoutMs: 50 }));
      expect(error).toBeInstanceOf(RpcError);
      expect(error).toMatchObject({ status: StatusCode.DEADLINE_EXCEEDED, details: 'context deadline exceeded' });
      await vi.waitFor(async () => expect((await db.kv.get('late/', { prefix: true })).count).toBe(1), eventually);
    });

    test.each([null, undefined, Number.POSITIVE_INFINITY, '30000'])('accepts the timeout %o', async (timeoutMs) => {
      await db.kv.put('timeout', String(timeoutMs), {}, { timeoutMs: timeoutMs as number });
      expect(await db.text.get('timeout', { timeoutMs: timeoutMs as number })).toBe(String(timeoutMs));
    });

    test('sends nothing if the signal is already aborted', async () => {
      const signal = AbortSignal.abort(new Error('before'));
      expect(await failureOf(db.kv.put('aborted', '', {}, { signal }))).toBe(signal.reason);
      expect(await failureOf(all(db.maintenance.snapshot({ signal })))).toBe(signal.reason);
      expect(await db.text.get('aborted')).toBeUndefined();
    });

    test('rejects with the reason of a later abort, and cancels the call in the member', async () => {
      const abort = new AbortController();
      const { signal } = abort;
      const waiters = (count: number) => async () =>
        expect((await db.kv.get('abort/', { prefix: true })).count).toBe(count + 1);
      const failures = [db.rpc.lock.lock(await heldLock('abort'), { signal }), all(db.watch('abort', { signal }))].map(
        failureOf,
      );
      await vi.waitFor(waiters(1), eventually);
      abort.abort(new Error('later'));
      for (const failure of failures) expect(await failure).toBe(signal.reason);
      await vi.waitFor(waiters(0), eventually);
    });
  });

  describe('tracing', () => {
    const isEmbedded = kind === 'plain' || kind === 'thread' || kind === 'shared owner';

    test('publishes each phase of a call once, without keys or values', async () => {
      await db.text.put('traced/key', 'secret');
      const events: object[] = [];
      onCall(['start', 'end', 'error', 'asyncStart', 'asyncEnd'], (event, phase) => events.push({ phase, ...event }));
      expect(await db.namespace('traced/').text.get('key', { timeoutMs: 30_000 })).toBe('secret');
      const method = 'etcdserverpb.KV/Range';
      expect(events).toEqual(
        ['start', 'end', 'asyncStart', 'asyncEnd'].map((phase) => ({ phase, method, isEmbedded })),
      );
    });

    test('publishes the error, whose stack still includes the caller', async () => {
      const events: object[] = [];
      onCall(['error', 'asyncEnd'], (event, phase) => events.push({ phase, ...event }));
      async function applicationCode(): Promise<void> {
        await db.kv.put('', 'value');
      }
      const error = await failureOf(applicationCode());
      expect((error as Error).stack).toContain('applicationCode');
      const method = 'etcdserverpb.KV/Put';
      expect(events).toEqual(['error', 'asyncEnd'].map((phase) => ({ phase, method, isEmbedded, error })));
    });

    test('does not publish the calls that the member makes for the Lock service', async () => {
      const methods: string[] = [];
      onCall(['start'], ({ method }) => methods.push(method));
      await heldLock('traced-lock');
      expect(methods).toEqual(['v3lockpb.Lock/Lock']);
    });
  });

  describe('async context', () => {
    const user = new AsyncLocalStorage<string>();
    const users = ['ann', 'bob', 'eve'];
    const asEach = <T>(body: (name: string) => Promise<T>): Promise<T[]> =>
      Promise.all(users.map((name) => user.run(name, body, name)));
    afterAll(() => user.disable());

    test.each<[string, (db: Handle, name: string) => Promise<unknown>]>([
      ['the code after a call', (db) => db.kv.put('context', '').then(() => user.getStore())],
      ['the function of update', (db) => db.text.update('context', () => user.getStore()!)],
      ['the function of withLock', (db) => db.withLock('context', () => user.getStore())],
      [
        'the function of atomically',
        (db) =>
          atomically(db, async ({ text }) => {
            text.put('context', `${await text.get('context')}.`);
            return user.getStore();
          }),
      ],
      [
        'parse and onChange of follow',
        async (db, name) => {
          const seen = new Set<unknown>();
          const record = () => seen.add(user.getStore());
          await using map = await db.text.follow('followed/', { parse: record, onChange: record });
          await db.text.put(`followed/${name}`, '');
          await map.sync();
          return [...seen].join();
        },
      ],
      [
        'a listener for a lost lease',
        async (db) => {
          const { lost } = db.lease.keepAlive(7n);
          return new Promise((resolve) => lost.addEventListener('abort', () => resolve(user.getStore())));
        },
      ],
    ])("runs %s in its caller's context", async (_name, call) => {
      expect(await asEach((name) => call(db, name))).toEqual(users);
    });

    test('traces the requests of batched updates under callers that still wait for them', async () => {
      const waiting = new Set(users);
      const traced: boolean[] = [];
      onCall(['start'], () => traced.push(waiting.has(user.getStore()!)));
      await asEach(async (name) => {
        // The first update has started its batch when the others arrive.
        if (name !== users[0]) await db.kv.get('batched');
        await db.text.update('batched', () => name);
        waiting.delete(name);
      });
      expect(new Set(traced)).toEqual(new Set([true]));
    });
  });

  test('rejects the index that `map` passes to keepAliveOnce and status', async () => {
    const { lease, maintenance } = db;
    const { id } = await lease.grant(60);
    const calls = [
      ...[id].map(lease.keepAliveOnce as (id: bigint) => Promise<unknown>, lease),
      ...[undefined].map(maintenance.status as () => Promise<unknown>, maintenance),
    ];
    expect(await Promise.all(calls.map(failureOf))).toEqual([expect.any(TypeError), expect.any(TypeError)]);
  });

  // This test runs last.
  test('closing ends loops, aborts locks, and rejects later calls with ClosedError', async () => {
    const blocked = failureOf(db.rpc.lock.lock(await heldLock('closing')));
    const watcher = db.watch('closing');
    const keepAlive = db.lease.keepAlive((await db.lease.grant(60)).id);
    const loops = Promise.all([all(watcher), all(keepAlive)]);
    await watcher.created;
    let closing: unknown;
    const holding = db.withLock('closing-lock', async ({ signal }) => {
      closing = db.close();
      await once(new EventTarget(), 'never', { signal });
    });

    expect(await failureOf(holding)).toBeInstanceOf(ClosedError);
    await Promise.all([loops, closing]);
    expect(keepAlive.lost.reason).toBeInstanceOf(ClosedError);
    for (const call of [db.kv.get('a'), db.kv.put('a', ''), all(db.maintenance.snapshot())].map(failureOf)) {
      expect(await call).toBeInstanceOf(ClosedError);
      expect(await call).toMatchObject({ sent: false });
    }
    // A Client lets its calls in flight complete.
    if (kind !== 'Client') expect(await blocked).toMatchObject({ name: 'ClosedError', sent: true });
  });
});
