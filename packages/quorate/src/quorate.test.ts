import { AsyncLocalStorage } from 'node:async_hooks';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { StorageError } from '@quorate/base';
import { Client, ClosedError } from '@quorate/client';
import fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type OpenOptions, op, open, type Quorate, Session, TestClock } from './index.ts';
import { logsOf } from './logger.ts';

let directory: string;
const opened: Quorate[] = [];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-embedded-'));
});
afterEach(async () => {
  await Promise.all(opened.splice(0).map((db) => db.close()));
  rmSync(directory, { recursive: true, force: true });
});

async function opening(options: OpenOptions = { dataDir: directory }): Promise<Quorate> {
  const db = await open(options);
  opened.push(db);
  return db;
}

async function textAt(db: Quorate, key: string): Promise<string | undefined> {
  return (await db.kv.get(key)).kvs[0]?.value.toString();
}

describe('an embedded member', () => {
  test('a reopened member has all acknowledged writes and continues its revisions', async () => {
    const first = await opening();
    expect(first.isLeader).toBe(true);
    const written = await first.kv.put('a', 'one');
    const { id } = await first.lease.grant(600);
    await first.kv.put('b', 'two', { lease: id });
    await first.close();
    const second = await opening();
    expect(second.memberId).toBe(first.memberId);
    expect(await textAt(second, 'a')).toBe('one');
    expect((await second.lease.timeToLive(id, { keys: true })).keys.map(String)).toEqual(['b']);
    expect((await second.kv.put('a', 'three')).header!.revision).toBe(written.header!.revision + 2);
  });

  // Fifty or more callers in tight loops must not starve the event loop.
  test('yields to the event loop between batches of callers in tight loops', async () => {
    const db = await opening({ inMemory: true });
    let turns = 0;
    let isPutting = true;
    const turn = (): void => {
      turns++;
      if (isPutting) setImmediate(turn);
    };
    setImmediate(turn);
    const caller = async (key: string): Promise<void> => {
      for (let i = 0; i < 50; i++) await db.kv.put(key, 'v');
    };
    await Promise.all(Array.from({ length: 64 }, (_, i) => caller(`k${i}`)));
    isPutting = false;
    expect(turns).toBeGreaterThan(25);
  });

  test('responses can be serialized as JSON', async () => {
    const db = await opening({ inMemory: true });
    const { id } = await db.lease.grant(60);
    const responses = await Promise.all([
      db.kv.put('k', 'v', { lease: id }),
      db.kv.put('k', 'v', { lease: id, prevKv: true }),
      db.kv.get('k'),
      db.kv.txn({ success: [op.get('k')] }),
      db.lease.list(),
      db.lease.timeToLive(id, { keys: true }),
      db.cluster.memberList(),
      db.maintenance.status(),
    ]);
    for (const response of responses) {
      expect(JSON.parse(JSON.stringify(response)).header).toMatchObject({ memberId: String(db.memberId) });
    }
    expect(JSON.parse(JSON.stringify(responses[4])).leases).toEqual([{ id: String(id) }]);
  });

  test('a watch delivers every revision once and in order, including past ones', async () => {
    const db = await opening({ inMemory: true });
    for (let i = 0; i < 50; i++) await db.kv.put('w/a', String(i));
    const seen: number[] = [];
    const watch = db.watch('w/', { prefix: true, startRevision: 2 });
    const rest = Promise.all(Array.from({ length: 50 }, (_, i) => db.kv.put(`w/${i}`, '')));
    for await (const update of watch) {
      if (update.kind !== 'events') continue;
      for (const { kv } of update.events) seen.push(kv!.modRevision);
      if (seen.length === 100) break;
    }
    await rest;
    expect(seen).toEqual(Array.from({ length: 100 }, (_, i) => i + 2));
  });

  test('a watch misses nothing while its reader is paused', async () => {
    const db = await opening({ inMemory: true });
    const watch = db.watch('big/', { prefix: true });
    await watch.created;
    const value = Buffer.alloc(100_000, 'x');
    for (let i = 0; i < 120; i++) await db.kv.put(`big/${i}`, value);
    const keys: string[] = [];
    for await (const update of watch) {
      if (update.kind === 'events') keys.push(...update.events.map(({ kv }) => String(kv!.key)));
      if (keys.length === 120) break;
    }
    expect(keys).toEqual(Array.from({ length: 120 }, (_, i) => `big/${i}`));
  });

  test('streams snapshots and ranges, and stops when the reader leaves', async () => {
    const db = await opening({ inMemory: true });
    for (let i = 0; i < 100; i++) await db.kv.put(`k${i}`, Buffer.alloc(50_000));
    let bytes = 0;
    for await (const { blob } of db.maintenance.snapshot()) bytes += blob.length;
    expect(bytes).toBeGreaterThan(5_000_000);
    for await (const { blob } of db.maintenance.snapshot()) {
      expect(blob.length).toBeGreaterThan(0);
      break;
    }
    expect(await textAt(db, 'k1')).toBeDefined();
  });

  test('several members run in one process, each with its own data', async () => {
    const [one, two] = await Promise.all([opening(), opening({ inMemory: true })]);
    await one!.kv.put('k', 'one');
    await two!.kv.put('k', 'two');
    expect([await textAt(one!, 'k'), await textAt(two!, 'k')]).toEqual(['one', 'two']);
  });

  test('a closed member still reports its IDs and ports', async () => {
    const db = await opening({ dataDir: directory, listenClientUrls: ['http://127.0.0.1:0'] });
    const { memberId, clusterId, clientPorts } = db;
    await db.close();
    expect([db.memberId, db.clusterId, db.clientPorts]).toEqual([memberId, clusterId, clientPorts]);
  });

  test('a member with listenClientUrls serves external clients', async () => {
    const db = await opening({ dataDir: directory, listenClientUrls: ['http://127.0.0.1:0'] });
    const client = new Client({ endpoints: [`127.0.0.1:${db.clientPorts[0]}`] });
    await client.kv.put('from', 'outside');
    expect(await textAt(db, 'from')).toBe('outside');
    await db.kv.put('from', 'inside');
    expect((await client.kv.get('from')).kvs[0]!.value.toString()).toBe('inside');
    client.close();
  });
});

test('leases expire when a TestClock advances, unless they are kept alive', async () => {
  const clock = new TestClock();
  const db = await opening({ inMemory: true, clock });
  const session = await Session.open(db, { ttl: 30 });
  await db.kv.put('kept', 'x', { lease: session.lease });
  await db.text.put('code', '4711', { ttl: 60 });
  await clock.advance(30_000);
  expect(await db.text.get('code')).toBe('4711');
  await clock.advance(32_000);
  expect([await db.text.get('code'), await db.text.get('kept'), session.isAlive]).toEqual([undefined, 'x', true]);
  await session.close();
  await expect(clock.advance('1m' as unknown as number)).rejects.toThrow("advance takes milliseconds, not '1m'");
});

test('a TestClock fires a timer in the async context that started it', async () => {
  const [clock, tenant] = [new TestClock(), new AsyncLocalStorage<string>()];
  const seen = new Promise((resolve) =>
    tenant.run('acme', () => clock.after(60_000, () => resolve(tenant.getStore()))),
  );
  await clock.advance(60_000);
  expect(await seen).toBe('acme');
  // On Node.js 20, its hooks would slow down the promises of all later files in this worker.
  tenant.disable();
});

test('a logger without `with`, such as console, gets each message with all its fields', () => {
  const lines: unknown[][] = [];
  const to = (...line: unknown[]): void => void lines.push(line);
  const { logger } = logsOf({ debug: to, info: to, warn: to, error: to });
  logger.info('plain');
  logger.with({ a: 1 }).with({ b: 2 }).warn('more', { c: 3 });
  expect(lines).toEqual([['plain'], ['more', { a: 1, b: 2, c: 3 }]]);
});

test.each([
  [
    "NestJS's logger gets one message per event",
    { verbose: () => {} },
    [["elected { name: 'a', term: 2 }"], ['plain']],
  ],
  ['another logger without `info` gets the fields separately', {}, [['elected', { name: 'a', term: 2 }], ['plain']]],
])('%s', (_, extra, expected) => {
  const calls: unknown[] = [];
  const log = (...args: unknown[]): void => void calls.push(args);
  const { logger } = logsOf({ debug: log, log, warn: log, error: log, ...extra });
  logger.with({ name: 'a' }).info('elected', { term: 2 });
  logger.warn('plain');
  expect(calls).toEqual(expected);
});

describe('process warnings without a logger', () => {
  const warned: string[] = [];
  const listener = ({ name, message }: Error): void => void (name === 'QuorateWarning' && warned.push(message));
  beforeEach(() => {
    warned.length = 0;
    process.on('warning', listener);
  });
  afterEach(() => void process.off('warning', listener));

  test('warns when the store is filling up, with advice', async () => {
    const db = await opening({ inMemory: true, tuning: { quotaBackendBytes: 1_000_000 } });
    for (let i = 0; i < 17; i++) await db.text.put(`key/${i}`, 'x'.repeat(50_000));
    await expect.poll(() => warned).toHaveLength(1);
    expect(warned[0]).toMatch(
      /^store is running out of space: defragment it, delete keys or raise tuning\.quotaBackendBytes \(share: 8\d %/,
    );
  });

  test('warns when the cluster cannot bootstrap, with the unreachable address', async () => {
    const members = { a: 'http://127.0.0.1:1', b: 'http://127.0.0.1:2' };
    const cluster = { members, listenPeerUrls: ['http://127.0.0.1:0'] };
    const abort = new AbortController();
    const waiting = expect(open({ name: 'a', inMemory: true, cluster, signal: abort.signal })).rejects.toThrow(
      'enough',
    );
    const timeout = 15_000;
    await expect
      .poll(() => warned.join('\n'), { timeout })
      .toMatch(/cannot reach a peer \(name: b, .*127\.0\.0\.1:2.*ECONNREFUSED/);
    await expect.poll(() => warned.join('\n'), { timeout }).toContain('open() is still waiting for a quorum');
    abort.abort(new Error('enough'));
    await waiting;
  });
});

describe('data directory', () => {
  test('a data directory has one owner at a time', async () => {
    await opening();
    await expect(open({ dataDir: directory })).rejects.toThrow(StorageError);
  });

  const unserved = { listenClientUrls: ['https://127.0.0.1:0'], certFile: '/none/cert', keyFile: '/none/key' };

  test('releases the directory when the member fails to open', async () => {
    await expect(open({ dataDir: directory, ...unserved })).rejects.toThrow(
      'open /none/cert: no such file or directory',
    );
    expect(readdirSync(directory)).toEqual([]);
    await opening();
  });

  test('removes a newly created directory when the member fails to start', async () => {
    const dataDir = join(directory, 'of', 'service');
    await expect(open({ dataDir, ...unserved })).rejects.toThrow('/none/cert');
    expect(readdirSync(directory)).toEqual([]);
  });

  test('does not touch the directory when cluster.members lacks the member', async () => {
    const cluster = { members: { a: 'http://127.0.0.1:1' } };
    await expect(open({ dataDir: directory, name: 'b', cluster })).rejects.toThrow(TypeError);
    expect(readdirSync(directory)).toEqual([]);
  });
});

describe('aborting open()', () => {
  const members = { a: 'http://127.0.0.1:1', b: 'http://127.0.0.1:2', c: 'http://127.0.0.1:3' };
  const lonely = { name: 'a', cluster: { members, listenPeerUrls: ['http://127.0.0.1:0'] } };

  test('an aborted open() releases its resources and reports the reason', async () => {
    const abort = new AbortController();
    const first = open({ dataDir: directory, ...lonely, signal: abort.signal });
    setTimeout(() => abort.abort(new Error('enough')), 50);
    await expect(first).rejects.toThrow('enough');
    const second = open({ dataDir: directory, ...lonely, timeoutMs: 50 });
    await expect(second).rejects.toThrow('no quorum was available within 50 ms');
    await expect(open({ dataDir: directory, ...lonely, signal: abort.signal })).rejects.toThrow('enough');
  });

  test('the timeout of a standalone member does not blame a quorum', async () => {
    await expect(open({ dataDir: directory, timeoutMs: 1 })).rejects.toThrow(
      /^the member did not start within 1 ms; .* thread pool$/,
    );
  });
});

test.each([
  ['data', 'open takes an object'],
  [{}, 'dataDir must name a directory'],
  [{ dataDir: '' }, 'dataDir must name a directory'],
  [{ datadir: 'x' }, 'open has no option "datadir"; it is called dataDir'],
  [{ dataDir: 'x', inMemory: true }, 'dataDir and inMemory are mutually exclusive'],
  [{ dataDir: 'x', clock: new TestClock() }, 'clock requires inMemory'],
  [{ inMemory: true, clock: 5 }, 'clock must be a clock'],
  [{ inMemory: true, listenClientUrls: ['127.0.0.1:1'] }, 'listenClientUrls: "127.0.0.1:1" is not http://host:port'],
  [{ inMemory: true, listenClientUrls: 'http://127.0.0.1:1' }, 'listenClientUrls must be a list'],
  [{ inMemory: true, listenClientUrls: [undefined] }, 'listenClientUrls must be a list'],
  [{ inMemory: true, timeoutMs: '5' }, 'timeoutMs must be a number'],
  [{ inMemory: true, signal: {} }, 'signal must be an AbortSignal'],
  [
    { inMemory: true, tuning: { snapshotcount: 5 } },
    'tuning has no option "snapshotcount"; it is called snapshotCount',
  ],
  [{ inMemory: true, tuning: { quotaBackendBytes: '1GB' } }, "quotaBackendBytes must be a number, not '1GB'"],
  [{ inMemory: true, tuning: { heartbeatMs: -5 } }, 'heartbeatMs must be above 0, not -5'],
  [{ inMemory: true, tuning: { heartbeatMs: 600 } }, 'electionMs (1000) must be at least twice heartbeatMs (600)'],
  [
    { inMemory: true, tuning: { autoCompaction: '1h' } },
    "autoCompaction must be true, false, { mode: 'periodic', periodMs }",
  ],
  [{ inMemory: true, cluster: { member: {} } }, 'cluster has no option "member"; it is called members'],
  [{ inMemory: true, cluster: { members: {}, peerSecretFile: '' } }, 'peerSecretFile must name a file'],
  [{ inMemory: true, cluster: { members: {}, peerSecretRequired: true } }, 'peerSecretRequired needs peerSecretFile'],
  [{ inMemory: true, logger: { info: () => {} } }, 'logger has no method debug'],
  [
    { name: 'a', dataDir: 'a', members: { a: 'http://127.0.0.1:1' } },
    'open has no option "members"; it belongs in cluster: { cluster: { members: … } }',
  ],
  [
    { inMemory: true, autoCompaction: { mode: 'revision', revisions: 1_000 } },
    'open has no option "autoCompaction"; it belongs in tuning: { tuning: { autoCompaction: … } }',
  ],
  [{ inMemory: true, quotaBackendBytes: 8e9 }, 'it belongs in tuning: { tuning: { quotaBackendBytes: … } }'],
  [
    { tuning: { inMemory: true } },
    'tuning has no option "inMemory"; it belongs at the top level: { inMemory: …, tuning: { … } }',
  ],
  [
    { inMemory: true, cluster: { members: {}, electionMs: 500 } },
    'cluster has no option "electionMs"; it belongs in tuning: { tuning: { electionMs: … } }',
  ],
])('open(%j) rejects and names the invalid option', async (options, message) => {
  await expect(open(options as unknown as OpenOptions)).rejects.toThrow(message);
});

test.each([
  [{}, 'open needs the name of this member: cluster.members has b, c'],
  [{ name: 'd' }, 'cluster.members does not name this member, "d": it has b, c'],
  [{ name: 'b', inMemory: false }, 'dataDir must name a directory'],
])('the stack trace of open(%j) starts at the caller', async (options, message) => {
  const members = { b: 'http://127.0.0.1:1', c: 'http://127.0.0.1:2' };
  async function startService(): Promise<Quorate> {
    return await open({ inMemory: true, cluster: { members }, ...options } as OpenOptions);
  }
  const error = await startService().catch((reason: Error) => reason);
  expect(error).toMatchObject({ message: expect.stringContaining(message) });
  expect((error as Error).stack).toMatch(/^TypeError: .*\n +at startService .*quorate\.test\.ts/);
});

describe('closing', () => {
  test('holders and waiters of a lock get a ClosedError when the member closes', async () => {
    const db = await opening({ inMemory: true });
    const holding = db.withLock('lock', async ({ signal }) => {
      setImmediate(() => db.close());
      await once(new EventEmitter(), 'never', { signal });
    });
    const waiting = db.withLock('lock', () => 'held');
    const reasons = (await Promise.allSettled([holding, waiting])).map(
      (outcome) => outcome.status === 'rejected' && outcome.reason,
    );
    expect(reasons).toEqual([expect.any(ClosedError), expect.any(ClosedError)]);
  });

  test('closing a member rejects pending and later calls, and ends watches', async () => {
    const db = await opening();
    const watch = db.watch('a');
    await watch.created;
    const waiting = db.rpc.lock
      .lock({ name: Buffer.from('l') })
      .then(() => db.rpc.lock.lock({ name: Buffer.from('l') }));
    const rejected = expect(waiting).rejects.toThrow(ClosedError);
    const reading = expect(watch.next()).resolves.toEqual({ done: true, value: undefined });
    await db.kv.put('before', 'the end');
    await Promise.all([db.close(), db.close()]);
    await Promise.all([rejected, reading]);
    await expect(db.kv.get('a')).rejects.toThrow('the member is closed');
    expect(await textAt(await opening(), 'before')).toBe('the end');
  });

  test('a member can be closed during a long range read', async () => {
    const db = await opening({ inMemory: true });
    await db.text.putAll(Array.from({ length: 5_000 }, (_, i) => [`key/${i}`, '']));
    const reads = [db.kv.get('key/', { prefix: true }), db.kv.txn({ success: [op.get('key/', { prefix: true })] })];
    const outcomes = Promise.allSettled(reads);
    await new Promise((resolve) => setImmediate(resolve));
    await db.close();
    for (const outcome of await outcomes)
      if (outcome.status === 'rejected') expect(outcome.reason).toBeInstanceOf(ClosedError);
  });

  test('keeps every write that was acknowledged before closing, whenever it closes', async () => {
    await fc.assert(
      fc.asyncProperty(fc.integer({ min: 0, max: 60 }), async (count) => {
        const db = await open({ dataDir: directory });
        const acked: string[] = [];
        const writers = Array.from({ length: 8 }, async (_, writer) => {
          for (let i = 0; ; i++) {
            await db.kv.put(`${writer}/${i}`, 'v');
            acked.push(`${writer}/${i}`);
          }
        });
        const over = Promise.allSettled(writers);
        while (acked.length < count) await db.kv.put('turn', '');
        await db.close();
        await over;
        const again = await open({ dataDir: directory });
        const there = new Set((await again.kv.get('', { fromKey: true })).kvs.map(({ key }) => String(key)));
        await again.close();
        expect(acked.filter((key) => !there.has(key))).toEqual([]);
      }),
      { numRuns: 5 },
    );
  });
});
