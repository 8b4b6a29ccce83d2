import { formatId } from '@quorate/base';
import {
  type Codec,
  KeyValue,
  kvService,
  type LeaseKeepAliveRequest,
  leaseService,
  RangeRequest,
  ResponseOp,
  TxnRequest,
  type WatchRequest,
  watchService,
} from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { FakeCluster, type RecordedRequest } from './testing/fake-io.ts';
import type { ServerStream } from './testing/fake-stream.ts';

const { range, txn, deleteRange } = kvService.methods;
const { leaseGrant, leaseRevoke, leaseKeepAlive } = leaseService.methods;
const header = { clusterId: 1n, memberId: 2n, revision: 7, raftTerm: 4 };
const id = 0xabcn;
const mine = KeyValue.create({
  key: Buffer.from('name/abc'),
  createRevision: 7,
  modRevision: 7,
  version: 1,
  value: Buffer.from('v'),
  lease: id,
});
const before = KeyValue.create({ key: Buffer.from('name/1'), createRevision: 3, lease: 1n });

type Renew = (request: LeaseKeepAliveRequest, serverStream: ServerStream<{ id: bigint; ttl: number }>) => void;
const renew: Renew = (request, serverStream) => serverStream.send({ id: request.id, ttl: 10 });

/** A cluster in which the lock is free. */
function cluster(onRenewal: Renew = renew): FakeCluster {
  return new FakeCluster()
    .respond(leaseGrant, { header, id, ttl: 10 })
    .respond(leaseRevoke, { header })
    .respond(txn, {
      header,
      succeeded: true,
      responses: [ResponseOp.create({ responsePut: { header, prevKv: undefined } })],
    })
    .respond(range, { header, kvs: [mine], count: 1 })
    .respond(deleteRange, { header, deleted: 1 })
    .stream(leaseKeepAlive, onRenewal as never)
    .stream(watchService.methods.watch, ({ createRequest }, serverStream) => {
      serverStream.send({
        header,
        watchId: createRequest === undefined ? -1n : 0n,
        created: createRequest !== undefined,
      });
    });
}

/** A cluster in which another client holds the lock forever. */
function taken(onRenewal?: Renew): FakeCluster {
  const owner = { header, kvs: [before], more: false, count: 1 };
  return cluster(onRenewal)
    .respond(txn, {
      header,
      succeeded: true,
      responses: [
        ResponseOp.create({ responsePut: { header, prevKv: undefined } }),
        ResponseOp.create({ responseRange: owner }),
      ],
    })
    .respond(range, owner);
}

const names = (requests: readonly RecordedRequest[]): string[] => requests.map(({ path }) => path.replace(/^.*\//, ''));

/** The requests before an interruption. The clock jumps ahead while the key is held, so the session checks it once. */
const untilHeld = ['LeaseGrant', 'Txn', 'Range', 'Txn'];

function requestsOf<T>(requests: readonly RecordedRequest[], path: string, codec: Codec<T>): T[] {
  return requests.filter((one) => one.path === path).map(({ request }) => codec.decode(request));
}

/** The lock key for the granted lease. */
function ownKey(requests: readonly RecordedRequest[]): Buffer {
  const [grant] = requestsOf(requests, leaseGrant.path, leaseGrant.request);
  return Buffer.from(`name/${formatId(grant!.id)}`);
}

/** A child that exits with code 0 once it has been told to stop. */
async function exitsWhenStopped({ signals }: { readonly signals: readonly string[] }) {
  while (signals.length === 0) await new Promise(setImmediate);
  return { at: 'exit', code: 0 } as const;
}

/** Interrupts the command once it has called a method whose path ends in `path`. */
async function interrupted(target: FakeCluster, line: string, path = 'KV/Range') {
  const running = target.run(line, {
    onRequest: (requests) => {
      if (requests.path.endsWith(path)) setImmediate(() => setImmediate(() => target.interrupt('SIGINT')));
    },
  });
  return running;
}

describe('lock', () => {
  test('acquires and prints the lock, then releases it and revokes its lease on a signal', async () => {
    const { code, stdout, stderr, requests } = await interrupted(cluster(), 'lock name');
    expect([code, stdout, stderr]).toEqual([0, 'name/abc\nv\n', '']);
    expect(names(requests)).toEqual([...untilHeld, 'Txn', 'LeaseRevoke']);
    const [take, check, give] = requestsOf(requests, txn.path, TxnRequest);
    expect(take!.success[0]!.requestPut).toMatchObject({ key: ownKey(requests) });
    expect(check!.success[0]!.requestRange).toMatchObject({ key: ownKey(requests) });
    expect(give!.success[0]!.requestDeleteRange).toMatchObject({ key: ownKey(requests) });
  });

  test.each([
    ['lock name', 10],
    ['lock name --ttl 3', 3],
    ['lock name --ttl 0', 60],
    ['lock name --ttl=-5', 60],
    ['elect name p', 60],
    ['elect name -l', 60],
  ])('%s requests a TTL of %d seconds', async (line, ttl) => {
    const { requests } = await interrupted(cluster(), line);
    expect(leaseGrant.request.decode(requests[0]!.request).ttl).toBe(ttl);
  });

  test('holds the lock while a command runs, and passes it the key and revision', async () => {
    const { code, stdout, requests, spawned } = await cluster().run('lock name prog a -- -b --ttl 3', {
      child: () => ({ at: 'exit', code: 0 }),
    });
    expect([code, stdout]).toEqual([0, '']);
    const env = { ETCD_LOCK_KEY: ownKey(requests).toString(), ETCD_LOCK_REV: '7' };
    expect(spawned).toMatchObject([{ words: ['prog', 'a', '-b', '--ttl', '3'], env }]);
    expect(names(requests)).toEqual(['LeaseGrant', 'Txn', 'Range', 'Txn', 'LeaseRevoke']);
  });

  test.each([
    [{ at: 'exit', code: 7 }, 7, 'exit status 7'],
    [{ at: 'signal', signal: 'SIGKILL' }, 255, 'signal: killed'],
    [{ at: 'start', reason: 'ENOENT' }, 1, 'exec: "prog": executable file not found in $PATH'],
  ] as const)('releases the lock when the command fails with %j', async (end, code, message) => {
    const outcome = await cluster().run('lock name prog', { child: () => end });
    expect(outcome).toMatchObject({ code, stderr: `Error: ${message}\n` });
    expect(names(outcome.requests).slice(-2)).toEqual(['Txn', 'LeaseRevoke']);
  });

  test.each([
    ['SIGTERM', 3, 3, 'exit status 3'],
    ['SIGINT', 3, 3, 'exit status 3'],
    ['SIGHUP', 0, 1, 'context canceled'],
  ] as const)('stops the command on %s, unlocks after it has exited, and fails', async (name, exitCode, code, text) => {
    const target = cluster();
    const events: string[] = [];
    const outcome = await target.run('lock name prog', {
      onRequest: (request) => events.push(...names([request])),
      child: async (child) => {
        await Promise.resolve();
        target.interrupt(name);
        for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate);
        events.push(...child.signals, 'exit');
        return { at: 'exit', code: exitCode };
      },
    });
    expect(outcome).toMatchObject({ code, stderr: `Error: ${text}\n` });
    expect(events).toEqual([...untilHeld, name, 'exit', 'Txn', 'LeaseRevoke']);
  });

  test('stops waiting for the lock on a signal', async () => {
    const { code, stderr, stdout, requests } = await interrupted(taken(), 'lock name');
    expect([code, stdout, stderr]).toEqual([1, '', 'Error: context canceled\n']);
    const given = requestsOf(requests, txn.path, TxnRequest).at(-1)!.success;
    expect(given).toMatchObject([{ requestDeleteRange: { key: ownKey(requests) } }]);
    expect(names(requests).at(-1)).toBe('LeaseRevoke');
  });

  test('fails when the lease of the lock expires', async () => {
    let renewals = 0;
    const ending: Renew = (_, serverStream) => {
      renewals += 1;
      serverStream.send({ id, ttl: renewals < 3 ? 10 : 0 });
    };
    expect(await cluster(ending).run('lock name')).toMatchObject({ code: 1, stderr: 'Error: session expired\n' });
    renewals = 0;
    expect(await taken(ending).run('lock name')).toMatchObject({
      code: 1,
      stderr: 'Error: mutex: session is expired\n',
    });
  });

  test('fails if the lock key disappears right after it is acquired', async () => {
    const vanished = cluster().respond(range, { header });
    expect(await vanished.run('lock name prog')).toMatchObject({
      code: 1,
      stderr: 'Error: lock lost on init\n',
      spawned: [],
    });
  });

  test('passes each renewal to the command, and stops it when the lease is lost', async () => {
    let renewals = 0;
    const ending: Renew = (request, serverStream) =>
      serverStream.send({ id: request.id, ttl: ++renewals < 4 ? 10 : 0 });
    const { code, stderr, spawned } = await cluster(ending).run('lock name prog', { child: exitsWhenStopped });
    expect([code, stderr]).toEqual([1, 'Error: stopped the command: the lock was lost\n']);
    const { deadlinesMs } = spawned[0]!;
    expect(deadlinesMs.at(-2)).toBeGreaterThan(deadlinesMs[0]!);
    expect(deadlinesMs.at(-1)).toBeLessThan(deadlinesMs.at(-2)!);
  });

  test('warns about a process that it cannot kill, and that the lock is lost', async () => {
    let renewals = 0;
    const expired: Renew = (request, serverStream) =>
      serverStream.send({ id: request.id, ttl: ++renewals < 4 ? 10 : 0 });
    const { stderr } = await cluster(expired).run('lock name prog', {
      child: (child) => exitsWhenStopped(child).finally(child.onUnkillable),
    });
    expect(stderr).toMatch(/^Warning: cannot kill a process .*: stop it manually, because the lock was lost\n/);
  });

  test('stops the command when the key of the lock is deleted', async () => {
    const broken = cluster().stream(watchService.methods.watch, ({ createRequest }: WatchRequest, serverStream) => {
      if (createRequest === undefined) return;
      serverStream.send({ header, watchId: 0n, created: true });
      const events = [{ type: 1, kv: KeyValue.create({ key: mine.key, modRevision: 8 }), prevKv: undefined }] as const;
      serverStream.send({ header: { ...header, revision: 8 }, watchId: 0n, events: [...events] });
    });
    expect(await broken.run('lock name prog', { child: exitsWhenStopped })).toMatchObject({
      code: 1,
      stderr: 'Error: stopped the command: the lock was lost\n',
    });
  });

  test('stops the command when a restore brings back the previous holder', async () => {
    const target = cluster();
    const responses = [mine, before].map((kv) =>
      ResponseOp.create({ responseRange: { header, kvs: [kv], more: false, count: 1 } }),
    );
    const outcome = await target.run('lock name prog', {
      child: (child) => {
        // The key and its lease survive, so only the session's check of the queue can notice.
        target.respond(txn, { header, succeeded: true, responses });
        return exitsWhenStopped(child);
      },
    });
    expect(outcome).toMatchObject({ code: 1, stderr: 'Error: stopped the command: the lock was lost\n' });
  });
});

describe('elect', () => {
  test('campaigns, leads until a signal, and resigns', async () => {
    const { code, stdout, requests } = await interrupted(cluster(), 'elect name v -w simple');
    expect([code, stdout]).toEqual([0, 'name/abc\nv\n']);
    expect(names(requests)).toEqual([...untilHeld, 'Txn', 'LeaseRevoke']);
    expect(requestsOf(requests, txn.path, TxnRequest)[0]!.success[0]!.requestPut).toMatchObject({
      key: ownKey(requests),
      value: Buffer.from('v'),
    });
  });

  test('stops campaigning on a signal, and fails when the lease is lost', async () => {
    expect(await interrupted(taken(), 'elect name v')).toMatchObject({ code: 1, stderr: 'Error: context canceled\n' });
    const ending: Renew = (_, serverStream) => serverStream.send({ id, ttl: 0 });
    expect(await cluster(ending).run('elect name v')).toMatchObject({
      code: 1,
      stderr: 'Error: elect: session expired\n',
    });
  });

  test('observes the election until a signal', async () => {
    const listening = cluster().stream(watchService.methods.watch, (request: WatchRequest, serverStream) => {
      if (request.createRequest === undefined) return;
      expect(request.createRequest).toMatchObject({ key: mine.key, startRevision: 8 });
      serverStream.send({ header, watchId: 0n, created: true });
      const next = KeyValue.create({ ...mine, value: Buffer.from('next'), modRevision: 9 });
      serverStream.send({
        header: { ...header, revision: 9 },
        watchId: 0n,
        events: [{ type: 0, kv: next, prevKv: undefined }],
      });
      setImmediate(() => setImmediate(() => listening.interrupt('SIGTERM')));
    });
    const { code, stdout, requests } = await listening.run('elect -l name -w json');
    expect(code).toBe(0);
    const shown = stdout
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as { header: object; kvs: { value: string }[] });
    expect(shown.map(({ kvs }) => Buffer.from(kvs[0]!.value, 'base64').toString())).toEqual(['v', 'next']);
    expect(shown[1]!.header).toMatchObject({ cluster_id: 1, revision: 9 });
    expect(RangeRequest.decode(requests[1]!.request)).toMatchObject({ key: Buffer.from('name/'), limit: 1 });
  });
});

test.each([
  ['lock', 'lock takes a lock name argument and an optional command to execute'],
  ['lock a --stop-timeout 0s b', '--stop-timeout must be positive'],
  ['elect', 'elect takes one election name argument and an optional proposal argument'],
  ['elect a b c', 'elect takes one election name argument and an optional proposal argument'],
  ['elect a', 'no proposal argument but -l not set'],
  ['elect a b -l', 'proposal given but -l is set'],
])('rejects %s', async (line, message) => {
  expect(await cluster().run(line)).toMatchObject({ code: 128, stderr: `Error: ${message}\n`, requests: [] });
});
