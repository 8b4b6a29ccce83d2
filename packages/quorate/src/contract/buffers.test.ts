/**
 * Every function that takes bytes must use them as they were during the call. The list of those
 * functions is derived from the types of the API, so a new one needs a case here to compile.
 */
import type * as api from '@quorate/client';
import {
  atomically,
  Client,
  compare,
  Election,
  Mirror,
  Mutex,
  Namespace,
  op,
  Session,
  tryWithLock,
  withLock,
} from '@quorate/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Handle, handleKinds, type OpenHandle, openHandle } from '../testing/handles.ts';

/** True if `T` is bytes, or has them in a field or an element up to three levels down. */
type HasBytes<T, Depth extends unknown[] = []> = unknown extends T
  ? false
  : T extends Uint8Array
    ? true
    : Depth['length'] extends 3
      ? false
      : T extends string | CallableFunction | api.Space | AbortSignal
        ? false
        : T extends Iterable<infer Element>
          ? HasBytes<Element, [...Depth, 0]>
          : T extends object
            ? HasBytes<T[keyof T], [...Depth, 0]>
            : false;

type ParametersOf<F> = F extends ((...args: infer Args) => unknown) | (new (...args: infer Args) => unknown)
  ? Args[number]
  : never;

/** The names of the functions and constructors in `Owner` that take bytes. */
type TakingBytes<Owner, Prefix extends string> = {
  [Name in keyof Owner & string]: true extends HasBytes<ParametersOf<Owner[Name]>> ? `${Prefix}${Name}` : never;
}[keyof Owner & string];

type Members<Owners> = { [Name in keyof Owners & string]: TakingBytes<Owners[Name], `${Name}.`> }[keyof Owners &
  string];

type Exports = typeof api;
/** The instances of the exported classes, except for the base classes of `Client`. */
type Instances = {
  [Name in Exclude<keyof Exports, 'Namespace' | 'ValueSpace'>]: Exports[Name] extends { prototype: infer Instance }
    ? Instance
    : never;
};

/** Leaves out TLS certificates, which are configuration, and an internal function. */
type Method =
  | Exclude<TakingBytes<Exports, ''>, 'Client' | 'grpcTransport'>
  | Exclude<Members<Exports>, 'LiveMap.open'>
  | Members<
      Omit<Instances, 'Values'> & { Values: api.Values<Uint8Array>; Atomic: Omit<api.AtomicTransaction, 'include'> }
    >
  | `Atomic.${TakingBytes<api.AtomicTransaction['text'], 'text.'>}`
  | `rpc.${Members<api.Stubs>}`;

/** What a case works with. Its keys `a` and `b` exist, and have the values `1` and `2`. */
interface Context {
  readonly db: Handle;
  readonly session: Session;
  /** The prefix of all keys of the case, and the name of its role. */
  readonly prefix: string;
  /** The revision at which `a` and `b` were written. */
  readonly startRevision: number;
  /** Returns a key under the prefix. Overwriting turns `a` into `b`. */
  key(name: string): Buffer;
  /** Returns a value. Overwriting turns `7` into `8`. */
  value(text: string): Buffer;
  /** Overwrites all bytes now. That also happens when the case itself returns. */
  overwrite<Result>(result: Result): Result;
}

type Case = (context: Context) => unknown;

const revisionOf = ({ header }: { header?: api.ResponseHeader | undefined }): number => header!.revision;

async function first<T>(items: AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item;
  return undefined;
}

/** Returns the names of the locks that are held, without their lease ids. */
async function heldLocks({ db, prefix }: Context): Promise<string[]> {
  const keys = [...(await db.text.map(prefix)).keys()];
  return keys.filter((key) => key.includes('/', prefix.length)).map((key) => key.replace(/[^/]*$/, ''));
}

/** Runs the comparison, which holds for `a` but not for `b`, or the reverse. */
const holds = ({ db, overwrite }: Context, condition: api.Compare) => db.kv.txn({ compare: [overwrite(condition)] });
const runs = ({ db, overwrite }: Context, request: api.RequestOp) => db.kv.txn({ success: [overwrite(request)] });

/** Wins the election `a` through the Election service. */
async function elected({ db, session, prefix, key }: Context) {
  const request = { name: Buffer.from(`${prefix}a`), lease: session.lease, value: Buffer.from('0') };
  const leader = (await db.rpc.election.campaign(request)).leader!;
  return { ...leader, key: key(String(leader.key).slice(prefix.length)) };
}

async function withRole({ db, prefix }: Context, change: () => Promise<unknown>): Promise<unknown> {
  await db.auth.roleAdd(prefix);
  await db.auth.roleGrantPermission(prefix, 'READ', `${prefix}a`);
  await change();
  return (await db.auth.roleGet(prefix)).perm;
}

// Each case starts its call before it first awaits, or calls `overwrite` itself.
const cases: Record<Method, Case> & Record<`${Method} ${string}`, Case> = {
  'Kv.get': ({ db, key }) => db.kv.get(key('a')),
  'Kv.get with an end': ({ db, key, prefix }) => db.kv.get(prefix, { end: key('b') }),
  'Kv.getStream': ({ db, key, overwrite }) => first(overwrite(db.kv.getStream(key('a'), { end: key('b') }))),
  'Kv.put': ({ db, key, value }) => db.kv.put(key('a'), value('7')),
  'Kv.delete': ({ db, key }) => db.kv.delete(key('a')),
  'Kv.txn': ({ db, key }) => db.kv.txn({ success: [{ requestRange: { key: key('a') } } as api.RequestOp] }),
  'op.get': (it) => runs(it, op.get(it.key('a'), { end: it.key('b') })),
  'op.put': (it) => runs(it, op.put(it.key('a'), it.value('7'))),
  'op.delete': (it) => runs(it, op.delete(it.key('a'), { end: it.key('b') })),
  'op.txn': (it) => runs(it, op.txn({ success: [op.put(it.key('a'), it.value('7'))] })),
  'compare.value': (it) => holds(it, compare.value(`${it.prefix}a`, '=', it.value('1'))),
  'compare.version': (it) => holds(it, compare.version(it.key('b'), '=', 1)),
  'compare.createRevision': (it) => holds(it, compare.createRevision(it.key('b'), '>', 0)),
  'compare.modRevision': (it) => holds(it, compare.modRevision(it.key('b'), '>', 0)),
  'compare.lease': async (it) => {
    await it.db.kv.put(`${it.prefix}a`, '1', { lease: it.session.lease });
    return holds(it, compare.lease(it.key('a'), '=', 0n));
  },

  'Values.get': ({ db, key }) => db.bytes.get(key('a')),
  'Values.entry': ({ db, key }) => db.bytes.entry(key('a')),
  'Values.ttl': ({ db, key }) => db.bytes.ttl(key('b')).then(String),
  'Values.put': ({ db, key, value }) => db.bytes.put(key('a'), value('7')),
  'Values.put with a TTL': ({ db, key, value }) => db.bytes.put(key('a'), value('7'), { ttl: 60 }),
  'Values.save': ({ db, key, value }) => db.bytes.save(key('c'), value('7'), { ttl: 60, ifRevision: 0 }).then(Boolean),
  'Values.create': ({ db, key, value }) => db.bytes.create(key('c'), value('7'), { ttl: 60 }),
  'Values.touch': ({ db, key }) => db.bytes.touch(key('a'), { ttl: 60 }),
  'Values.putAll': ({ db, key, value }) => db.bytes.putAll(['c', 'e'].map((name) => [key(name), value('7')])),
  'Values.update': ({ db, key }) => db.json.update(key('a'), (count) => count + 10),
  'Values.update that returns bytes': ({ db, prefix, value, overwrite }) =>
    db.bytes
      .update(`${prefix}a`, () => {
        queueMicrotask(() => overwrite(undefined));
        return value('7');
      })
      .then(Boolean),
  'Values.delete': ({ db, key }) => db.bytes.delete(key('a')),
  'Values.map': ({ db, key, prefix }) => db.bytes.map(prefix, { after: key('a') }),
  'Values.getMany': ({ db, key }) => db.bytes.getMany(Array.from({ length: 130 }, () => key('a'))),
  'Values.count': ({ db, key, prefix }) => db.bytes.count(prefix, { start: key('a'), end: key('c') }),
  'Values.deletePrefix': ({ db, key, prefix }) => db.bytes.deletePrefix(prefix, { start: key('a'), end: key('b') }),
  'Values.keys': ({ db, key, prefix, overwrite }) =>
    first(overwrite(db.bytes.keys(prefix, { start: key('a'), end: key('b'), reverse: true }))),
  'Values.scan': ({ db, key, overwrite }) => first(overwrite(db.bytes.scan(key('a')))),
  'Values.pages': ({ db, key, overwrite }) => first(overwrite(db.bytes.pages(key('a')))),
  'Values.watch': ({ db, key, startRevision }) => first(db.bytes.watch(key('a'), { startRevision })),
  'Values.follow': async ({ db, key, prefix }) => {
    await using map = await db.text.follow(key('a'));
    await Promise.all(['a', 'b'].map((name) => db.text.put(prefix + name, '7')));
    await map.sync();
    return new Map(map);
  },

  'Client.watch': ({ db, key, startRevision }) => first(db.watch(key('a'), { end: key('b'), startRevision })),
  'Client.namespace': ({ db, key, overwrite }) => overwrite(db.namespace(key('a'))).text.put('x', '7'),
  // Only a Client can be passed to the constructor.
  Namespace: ({ db, key, overwrite }) =>
    overwrite(db instanceof Client ? new Namespace(db, key('a')) : db.namespace(key('a'))).text.put('x', '7'),
  Mirror: ({ db, key, overwrite }) => first(overwrite(new Mirror(db, { prefix: key('a') })).base()),

  'Client.withLock': (it) => it.db.withLock(it.key('a'), () => heldLocks(it)),
  'Client.tryWithLock': (it) => it.db.tryWithLock(it.key('a'), () => heldLocks(it)),
  withLock: (it) => withLock(it.db, it.key('a'), () => heldLocks(it), { timeoutMs: 30_000 }),
  'withLock that is held': ({ db, key, prefix, overwrite }) =>
    withLock(db, `${prefix}a`, () => overwrite(withLock(db, key('a'), () => 'free', { timeoutMs: 0 }))),
  tryWithLock: (it) => tryWithLock(it.db, it.key('a'), () => heldLocks(it)),
  Mutex: ({ session, key, overwrite }) => overwrite(new Mutex(session, key('a'))).lock(),
  Election: ({ session, key, overwrite }) => overwrite(new Election(session, key('a'))).campaign('7'),
  'Election.campaign': async ({ session, prefix, value, overwrite }) => {
    const election = new Election(session, `${prefix}a`);
    await election.campaign('0');
    await overwrite(election.campaign(value('7')));
  },
  'Election.proclaim': async ({ session, prefix, value, overwrite }) => {
    const election = new Election(session, `${prefix}a`);
    await election.campaign('0');
    await overwrite(election.proclaim(value('7')));
  },
  'Election.resume': async (it) => {
    const { key, rev: revision } = await elected(it);
    await it.overwrite(Election.resume(it.session, it.key('a'), { key, revision })).proclaim('7');
  },

  // The prefetched value is outdated in the first attempt.
  atomically: async ({ db, key, prefix }) => {
    const seen: unknown[] = [];
    const body = async ({ text }: api.AtomicTransaction): Promise<void> => {
      if (seen.length === 0) await db.text.put(`${prefix}a`, '7');
      seen.push(await text.get(`${prefix}a`));
    };
    await atomically(db, body, { prefetch: [key('a')], isolation: 'repeatableReads' });
    return seen;
  },
  'Atomic.get': ({ db, key, overwrite }) => atomically(db, (atomic) => overwrite(atomic.get(key('a')))),
  'Atomic.revision': ({ db, key, overwrite }) => atomically(db, (it) => overwrite(it.revision(key('b')))).then(Boolean),
  'Atomic.put': ({ db, key, value, prefix, overwrite }) =>
    atomically(db, (atomic) => {
      overwrite(atomic.put(key('a'), value('7')));
      return atomic.get(`${prefix}a`);
    }),
  'Atomic.delete': ({ db, key, overwrite }) => atomically(db, async (atomic) => overwrite(atomic.delete(key('a')))),
  'Atomic.text.get': ({ db, key, overwrite }) => atomically(db, ({ text }) => overwrite(text.get(key('a')))),
  'Atomic.text.getMany': ({ db, key, overwrite }) => atomically(db, ({ text }) => overwrite(text.getMany([key('a')]))),
  'Atomic.text.delete': ({ db, key, overwrite }) => atomically(db, ({ text }) => overwrite(text.delete(key('a')))),
  'Atomic.text.map': ({ db, key, overwrite }) =>
    atomically(db, async ({ text }) => [
      ...(await overwrite(text.map(key(''), { start: key('a'), end: key('b') }))).values(),
    ]),
  'Atomic.text.put': ({ db, key, overwrite }) => atomically(db, async ({ text }) => overwrite(text.put(key('a'), '7'))),

  'Auth.roleGrantPermission': (it) =>
    withRole(it, () => it.overwrite(it.db.auth.roleGrantPermission(it.prefix, 'WRITE', it.key('c')))),
  'Auth.roleRevokePermission': (it) =>
    withRole(it, () => it.overwrite(it.db.auth.roleRevokePermission(it.prefix, it.key('a')))),

  'rpc.kv.range': ({ db, key }) => db.rpc.kv.range({ key: key('a') }),
  'rpc.kv.put': ({ db, key, value }) => db.rpc.kv.put({ key: key('a'), value: value('7') }),
  'rpc.kv.deleteRange': ({ db, key }) => db.rpc.kv.deleteRange({ key: key('a') }),
  'rpc.kv.txn': ({ db, key }) => db.rpc.kv.txn({ success: [{ requestRange: { key: key('a') } } as api.RequestOp] }),
  'rpc.lock.lock': ({ db, key, session }) => db.rpc.lock.lock({ name: key('a'), lease: session.lease }),
  'rpc.lock.unlock': ({ db, key }) => db.rpc.lock.unlock({ key: key('a') }),
  'rpc.election.campaign': ({ db, key, value, session }) =>
    db.rpc.election.campaign({ name: key('a'), value: value('7'), lease: session.lease }),
  'rpc.election.proclaim': async (it) =>
    it.overwrite(it.db.rpc.election.proclaim({ leader: await elected(it), value: it.value('7') })),
  'rpc.election.resign': async (it) => it.overwrite(it.db.rpc.election.resign({ leader: await elected(it) })),
  'rpc.election.leader': async (it) => {
    await elected(it);
    return it.overwrite(it.db.rpc.election.leader({ name: it.key('a') }));
  },
  'rpc.auth.roleGrantPermission': (it) =>
    withRole(it, () => {
      const perm = { permType: 1, key: it.key('c'), rangeEnd: it.key('e') };
      return it.overwrite(it.db.rpc.auth.roleGrantPermission({ name: it.prefix, perm }));
    }),
  'rpc.auth.roleRevokePermission': (it) =>
    withRole(it, () => it.overwrite(it.db.rpc.auth.roleRevokePermission({ role: it.prefix, key: it.key('a') }))),
};

let runCount = 0;

/** Runs a case under a new prefix, and describes its result and the keys that it leaves. */
async function outcomeOf(db: Handle, session: Session, run: Case, when: 'never' | 'before' | 'after'): Promise<string> {
  const prefix = `run-${++runCount}/`;
  const seeded = await db.kv.txn({ success: [op.put(`${prefix}a`, '1'), op.put(`${prefix}b`, '2')] });
  const buffers: Buffer[] = [];
  const change = (bytes: Buffer): void => void bytes[bytes.length - 1]!++;
  const value = (text: string): Buffer => {
    const bytes = Buffer.from(text);
    if (when === 'before') change(bytes);
    if (when === 'after') buffers.push(bytes);
    return bytes;
  };
  const overwrite = <Result>(result: Result): Result => {
    buffers.splice(0).forEach(change);
    return result;
  };
  const key = (name: string): Buffer => value(prefix + name);
  const context = { db, session, prefix, startRevision: revisionOf(seeded), key, value, overwrite };
  const result = await Promise.resolve(overwrite(run(context))).catch(String);
  const { kvs } = await db.kv.get(prefix, { prefix: true });
  return JSON.stringify({ result, kvs }, withoutIds)
    .replaceAll(prefix, '')
    .replaceAll(session.lease.toString(16), 'lease');
}

/** Makes JSON readable, and leaves out what differs between runs. */
function withoutIds(this: Record<string, unknown>, name: string, json: unknown): unknown {
  const value = this[name];
  if (/^(?:header|rev|revision|\w+Revision)$/.test(name)) return undefined;
  if (name === 'lease') return String(json) !== '0';
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  return value instanceof Map ? [...value] : json;
}

const expected = new Map<string, string>();

beforeAll(async () => {
  const { db, dispose } = await openHandle('plain');
  const session = await Session.open(db);
  for (const [name, run] of Object.entries<Case>(cases)) {
    expected.set(name, await outcomeOf(db, session, run, 'never'));
    // Otherwise the case could not notice anything.
    expect(await outcomeOf(db, session, run, 'before'), name).not.toBe(expected.get(name));
  }
  await dispose();
});

describe.each(handleKinds)('%s', (kind) => {
  let handle: OpenHandle;
  let session: Session;
  beforeAll(async () => {
    handle = await openHandle(kind);
    session = await Session.open(handle.db);
  });
  afterAll(() => handle.dispose());

  test.each(Object.entries<Case>(cases))('%s ignores later changes to its bytes', async (name, run) => {
    expect(await outcomeOf(handle.db, session, run, 'after')).toBe(expected.get(name));
  });
});
