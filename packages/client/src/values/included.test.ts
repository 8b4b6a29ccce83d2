/** Tests `include` inside `atomically`. Those of jobs are in the queue's package. */
import { KvError } from '@quorate/proto';
import { describe, expect, test, vi } from 'vitest';
import { compare, op } from '../kv/txn.ts';
import { Election } from '../locks/election.ts';
import { Mutex } from '../locks/mutex.ts';
import { Session } from '../locks/session.ts';
import type { Namespace } from '../services.ts';
import { scopedOps } from '../space/op-origins.ts';
import type { Space } from '../space/space.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import type { AtomicTransaction } from './atomic.ts';
import { atomically } from './atomically.ts';
import { isolations } from './attempt.ts';
import { ConditionFailedError } from './included.ts';

type Part = Parameters<AtomicTransaction['include']>[0];

function setup(...keys: string[]) {
  const cluster = new MiniCluster();
  for (const key of keys) cluster.put(key, '0');
  return { cluster, client: cluster.client() };
}

function commit(space: Space, part: Part): Promise<void> {
  return atomically(space, ({ put, include }) => {
    put('own', '1');
    include(part);
  });
}

const exists = (key: string) => compare.version(key, '>', 0);

describe('operations', () => {
  test('commit at the same revision as the writes, in the same namespace', async () => {
    const { cluster, client } = setup('ns/guard', 'ns/old');
    const { revision } = cluster;
    await commit(client.namespace('ns/'), { compare: [exists('guard')], ops: [op.put('raw', '2'), op.delete('old')] });
    expect(cluster.state).toEqual({ 'ns/guard': '0', 'ns/own': '1', 'ns/raw': '2' });
    expect(cluster.revision).toBe(revision + 1);
  });

  test('commit even if the transaction reads and writes nothing else', async () => {
    const { cluster, client } = setup();
    await atomically(client, ({ include }) => include({ ops: [op.put('raw', '2')] }));
    expect(cluster.state).toEqual({ raw: '2' });
  });

  test('are invisible to reads, and unaffected by later changes of their array', async () => {
    const { cluster, client } = setup();
    const seen = await atomically(client, ({ text, include }) => {
      const ops = [op.put('raw', '2')];
      include({ ops });
      ops.pop();
      return text.get('raw');
    });
    expect([seen, cluster.state]).toEqual([undefined, { raw: '2' }]);
  });

  test('and conditions of an attempt that conflicted are discarded', async () => {
    const { cluster, client } = setup('read', 'guard');
    let attemptCount = 0;
    await atomically(client, async ({ get, include }) => {
      await get('read');
      include({ ops: [op.put(`attempt/${++attemptCount}`, '')] });
      if (attemptCount > 1) return void cluster.apply([op.delete('guard')]);
      include({ compare: [exists('guard')] });
      cluster.put('read', '1');
    });
    expect(cluster.state).toEqual({ read: '1', 'attempt/2': '' });
  });

  test('are discarded if the callback throws', async () => {
    const { cluster, client } = setup();
    const failing = atomically(client, ({ include }) => {
      include({ ops: [op.put('raw', '2')] });
      throw new Error('sold out');
    });
    await expect(failing).rejects.toThrow('sold out');
    expect(cluster.state).toEqual({});
  });
});

describe('a condition that does not hold', () => {
  test.each(isolations)('rejects without a write or a retry under %s, even after a conflict', async (isolation) => {
    const { cluster, client } = setup('read', 'held');
    const body = vi.fn(async ({ get, put, include }: AtomicTransaction) => {
      await get('read');
      put('own', '1');
      include({ compare: [exists('held')], ops: [op.put('raw', '2')] });
      include({ compare: [exists('lost'), exists('held')] });
      cluster.put('read', '1');
    });
    const error = await atomically(client, body, { isolation }).catch((cause: unknown) => cause);
    expect(error).toBeInstanceOf(ConditionFailedError);
    expect(error).toMatchObject({ name: 'ConditionFailedError', code: 'conditionFailed', key: 'lost' });
    expect(body).toHaveBeenCalledOnce();
    expect(cluster.state).toEqual({ read: '1', held: '0' });
  });

  test('rejects a transaction that does nothing else', async () => {
    const checking = atomically(setup().client, ({ include }) => include({ compare: [exists('lost')] }));
    await expect(checking).rejects.toThrow(ConditionFailedError);
  });

  test('rejects a transaction that puts a key with a TTL', async () => {
    const { cluster, client } = setup();
    const expiring = atomically(client, ({ put, include }) => {
      put('own', '1', { ttl: 60 });
      include({ compare: [exists('lost')] });
    });
    await expect(expiring).rejects.toThrow(ConditionFailedError);
    expect(cluster.state).toEqual({});
  });
});

test('a transaction without include sends only its own checks, writes and reads', async () => {
  const { cluster, client } = setup('read');
  const { revision } = cluster;
  const txn = vi.spyOn(client.kv, 'txn');
  await atomically(client, async ({ get, put }) => put('read', `${await get('read')}1`));
  expect(txn.mock.calls.map(([request]) => request)).toEqual([
    {
      compare: [compare.modRevision('read', '=', revision)],
      success: [op.put('read', '01')],
      failure: [op.get('read')],
    },
  ]);
});

describe.each<[string, (space: Space) => Promise<ReturnType<typeof exists>>]>([
  [
    'withLock',
    (space) =>
      new Promise((resolve) => {
        const holding = (space as Namespace).withLock('lock', ({ isOwner }) => {
          resolve(isOwner());
          return new Promise(() => {});
        });
        holding.catch(() => undefined);
      }),
  ],
  [
    'a Mutex',
    async (space) => {
      const mutex = new Mutex(await Session.open(space), 'lock');
      await mutex.lock();
      return mutex.isOwner();
    },
  ],
  [
    'an Election',
    async (space) => {
      const election = new Election(await Session.open(space), 'lock');
      await election.campaign('me');
      return election.isOwner();
    },
  ],
])('the condition of %s', (_, acquire) => {
  test('holds in its namespace, through any handle, until the lock is lost', async () => {
    const { cluster, client } = setup();
    const condition = await acquire(client.namespace('a/').namespace('b/'));
    const other = cluster.client().namespace('a/b/');
    await commit(other, { compare: [condition] });
    expect(await other.text.delete('own')).toBe(true);
    await other.text.deletePrefix('lock');
    await expect(commit(other, { compare: [condition] })).rejects.toThrow(ConditionFailedError);
    expect(cluster.state).toEqual({});
  });

  test('is rejected in another namespace, at any depth', async () => {
    const { client } = setup();
    const condition = await acquire(client.namespace('a/'));
    await expect(commit(client, { compare: [condition] })).rejects.toThrow(
      new TypeError(
        "include got a job, lock or run of namespace 'a/', but the transaction is in the root namespace; use one namespace for both",
      ),
    );
    const nested = op.txn({ failure: [op.txn({ compare: [condition] })] });
    await expect(commit(client.namespace('a/b/'), { ops: [nested] })).rejects.toThrow("is in namespace 'a/b/'");
  });

  test('equals a plain comparison', async () => {
    const { cluster, client } = setup();
    const condition = await acquire(client);
    expect(condition).toStrictEqual(compare.createRevision(condition.key, '=', cluster.revision));
  });
});

test("a recipe's operations are rejected if they come from another handle", async () => {
  const { cluster, client } = setup();
  const partOf = (space: Space): Part => ({ ops: scopedOps(space, [op.put('raw', '2')]) });
  await commit(client.namespace('a/'), partOf(client.namespace('a/')));
  await expect(commit(client, partOf(cluster.client()))).rejects.toThrow('a job of another client or embedded store');
  expect(cluster.state).toEqual({ 'a/own': '1', 'a/raw': '2' });
});

describe('misuse', () => {
  const put = op.put('raw', '2');

  test.each<[string, unknown[], string]>([
    ['nothing', [], 'queue.prepare(), not undefined'],
    ['a promise', [Promise.resolve({ ops: [put] })], 'not a promise'],
    ["a job's id", ['7'], "not '7'"],
    ['an array', [[put]], 'include takes { compare, ops }'],
    ['an empty object', [{}], 'not {}'],
    ['a bare operation', [put], 'include takes { compare, ops }'],
    ['a bare condition', [exists('a')], 'include takes { compare, ops }'],
    ['the fields of kv.txn', [{ compare: [exists('a')], success: [put] }], 'include takes { compare, ops }'],
    ['a condition without an array', [{ compare: exists('a') }], 'an array as compare'],
    ['a method instead of its result', [{ compare: [() => exists('a')] }], 'conditions such as lock.isOwner()'],
    ['a boolean', [{ compare: [true] }], 'in compare, not true'],
    ['a missing operation', [{ ops: [put, undefined] }], 'in ops, not undefined'],
    ['an empty operation', [{ ops: [put, {}] }], 'operations such as op.put'],
    ['a nested array', [{ ops: [[put]] }], 'invalid condition or operation'],
    ['a promise of an operation', [{ ops: [Promise.resolve(put)] }], 'not a promise of one'],
    ['a condition as an operation', [{ ops: [exists('a')] }], 'invalid condition or operation'],
    ['two arguments', [{ ops: [put] }, { ops: [put] }], 'unexpected extra argument'],
  ])('%s throws TypeError, and includes nothing', async (_, args, message) => {
    const { cluster, client } = setup();
    await atomically(client, ({ include }) => {
      const call = (): void => include(...(args as [Part]));
      expect(call).toThrow(TypeError);
      expect(call).toThrow(message);
    });
    expect(cluster.state).toEqual({});
  });

  test('rejects a handle that does not tell its namespace', async () => {
    const { cluster, client } = setup();
    Object.assign(client.kv, { scope: undefined });
    await expect(atomically(client, ({ include }) => include({ ops: [put] }))).rejects.toThrow('before 0.17.0');
    expect(cluster.state).toEqual({});
  });

  test('a read-only transaction throws TypeError', async () => {
    const reading = atomically(setup().client, ({ include }) => include({ compare: [] }), { readOnly: true });
    await expect(reading).rejects.toThrow(/readOnly has no commit/);
  });

  test('a call after the callback has returned throws', async () => {
    const { include } = await atomically(setup().client, (atomic) => atomic);
    expect(() => include({ ops: [put] })).toThrow('include after the callback of atomically has returned');
  });

  test.each([
    ['a put', op.put('own', '2')],
    ['a delete', op.delete('own')],
    ['a delete of a prefix', op.delete('o', { prefix: true })],
    ['a delete of all keys', op.delete('', { prefix: true })],
    ['a nested put', op.txn({ failure: [op.put('own', '2')] })],
  ])('%s of a key that the transaction writes names the key', async (_, one) => {
    const { cluster, client } = setup();
    const message = expect.stringContaining("both the transaction and an included operation write 'own'");
    await expect(commit(client, { ops: [one] })).rejects.toMatchObject({ code: 'duplicateKey', message });
    expect(cluster.state).toEqual({});
  });

  test('writes of neighboring keys are accepted', async () => {
    const { cluster, client } = setup('ow', 'own\0');
    await commit(client, { ops: [op.delete('ow'), op.delete('own\0', { prefix: true }), op.get('own')] });
    expect(cluster.state).toEqual({ own: '1' });
  });

  test.each([
    ['duplicateKey', 'two included operations write the same key'],
    ['tooManyOps', 'to check: 1, writes: 2); read, write or include less, or raise maxTxnOps'],
    ['requestTooLarge', 'include less, or raise maxRequestBytes'],
  ] as const)("the server's %s is explained", async (code, text) => {
    const { client } = setup();
    vi.spyOn(client.kv, 'txn').mockRejectedValue(new KvError(code));
    const committing = commit(client, { compare: [exists('a')], ops: [put] });
    await expect(committing).rejects.toMatchObject({ code, message: expect.stringContaining(text) });
  });
});
