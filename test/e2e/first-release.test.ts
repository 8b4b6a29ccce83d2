/**
 * Programs written against the first release of both libraries. They verify backward compatibility,
 * so do not change them to suit a later version.
 */
import { type CallOptions, Client, type ClientOptions, CompactedError, RpcError, type Watcher } from '@quorate/client';
import type { Attempt, Channel, OpenChannel } from '@quorate/client/internal';
import { EventEventType, type KeyValue, type PutResponse, type RangeResponse, Status } from '@quorate/proto';
import {
  atomically,
  compare,
  Election,
  KvError,
  Mutex,
  type OpenOptions,
  op,
  open,
  type Quorate,
  Session,
} from 'quorate';
import { afterAll, beforeAll, expect, test } from 'vitest';

let db: Quorate;
let client: Client;
beforeAll(async () => {
  const options: OpenOptions = { inMemory: true, listenClientUrls: ['http://127.0.0.1:0'], tuning: { maxTxnOps: 64 } };
  db = await open(options);
  const settings: ClientOptions & { readonly app: string } = {
    app: 'has its own settings in the same object',
    endpoints: [`127.0.0.1:${db.clientPorts[0]}`],
    dialTimeoutMs: 5_000,
  };
  client = new Client(settings);
});
afterAll(async () => {
  client.close();
  await db.close();
});

const textOf = (kvs: readonly KeyValue[]): string[] => kvs.map(({ key, value }) => `${key}=${value}`);

test('0.1.0 programs read and write, with optional response headers', async () => {
  const longTimeout: CallOptions = { timeoutMs: 20_000, retry: 'always' };
  const put: PutResponse = await client.kv.put('first/a', '1', { prevKv: true }, longTimeout);
  const revision = put.header?.revision ?? 0;
  await db.kv.put(Buffer.from('first/b'), new Uint8Array([0x32]));
  const response: RangeResponse = await client.kv.get('first/', { prefix: true, sortBy: 'KEY', order: 'DESCEND' });
  expect(textOf(response.kvs)).toEqual(['first/b=2', 'first/a=1']);
  expect(response.header!.revision).toBe(revision + 1);
  const { succeeded } = await db.kv.txn({
    compare: [compare.version('first/a', '=', 1)],
    success: [op.get('first/a')],
  });
  expect(succeeded).toBe(true);
  const grant = await client.rpc.lease.leaseGrant({ ttl: 60, id: 77n });
  expect([grant.id, typeof grant.ttl]).toEqual([77n, 'number']);
});

async function eventsOf(watcher: Watcher, count: number): Promise<string[]> {
  const seen: string[] = [];
  try {
    for await (const update of watcher) {
      if (update.kind !== 'events') continue;
      for (const { type, kv } of update.events)
        seen.push(`${type === EventEventType.PUT ? 'put' : 'delete'} ${kv?.key}`);
      if (seen.length >= count) break;
    }
  } catch (error) {
    if (!(error instanceof CompactedError) && !(error instanceof RpcError)) throw error;
  }
  return seen;
}

test('0.1.0 programs use watches, locks, elections and transactional memory', async () => {
  for (const space of [client, db]) {
    const watcher = space.watch('seen/', { prefix: true });
    await watcher.created;
    const seen = eventsOf(watcher, 2);
    await space.kv.put('seen/x', '1');
    await space.kv.delete('seen/x');
    expect(await seen).toEqual(['put seen/x', 'delete seen/x']);

    const session = await Session.open(space, { ttl: 30 });
    const mutex = new Mutex(session, 'lock');
    await mutex.lock({ timeoutMs: 20_000 });
    const election = new Election(session, 'chair');
    await election.campaign('me');
    expect([mutex.isHeld, String((await election.leader()).value)]).toEqual([true, 'me']);
    await session.close();
    expect(await atomically(space, async (keys) => String(await keys.get('first/a')))).toBe('1');
  }
});

test('0.1.0 programs distinguish errors by class, code and status', async () => {
  const rejected: unknown = await db.kv.put('', 'v').catch((error: unknown) => error);
  expect(rejected instanceof KvError && rejected.code).toBe('emptyKey');
  const closed = new Client({ endpoints: ['127.0.0.1:1'] });
  closed.close();
  const error: unknown = await closed.kv.get('k').catch((reason: unknown) => reason);
  expect(error instanceof RpcError && [error.status, error.sent]).toEqual([Status.CANCELLED, false]);
});

test('0.1.0 programs supply a transport that connects on each call', async () => {
  const asked: string[] = [];
  const transport: OpenChannel = (endpoint): Channel => ({
    isConnected: false,
    connect: () => Promise.resolve(),
    unary: (path: string, _request: Buffer, _attempt: Attempt) => {
      asked.push(`${endpoint.host} ${path}`);
      return Promise.resolve(Buffer.alloc(0));
    },
    serverStream: () => {
      throw new Error('not needed');
    },
    bidiStream: () => {
      throw new Error('not needed');
    },
    close: () => undefined,
  });
  const own = new Client({ endpoints: ['somewhere:1'], transport });
  for (let i = 0; i < 3; i++) await own.kv.put('k', 'v');
  expect(asked).toEqual(Array.from({ length: 3 }, () => 'somewhere /etcdserverpb.KV/Put'));
});
