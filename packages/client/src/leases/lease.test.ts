import { AsyncLocalStorage } from 'node:async_hooks';
import { Deferred, SeededRandom } from '@quorate/base';
import { settled } from '@quorate/base/testing';
import {
  KvError,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveResponse,
  LeaseLeasesResponse,
  LeaseRevokeResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  ResponseHeader,
  Status,
} from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { Client } from '../client.ts';
import { LeaseLostError } from '../common/errors.ts';
import { Mailbox } from '../common/mailbox.ts';
import { FakeNetwork } from '../testing/fake-network.ts';
import { LeaseMembers } from '../testing/lease-members.ts';
import { VirtualClock } from '../testing/virtual-clock.ts';
import type { Channel } from '../transport/channel.ts';

function setup(endpoints: readonly string[] = ['a:1', 'b:1', 'c:1']) {
  const clock = new VirtualClock();
  const network = new FakeNetwork(clock);
  for (const endpoint of endpoints) network.behavior.set(endpoint, Buffer.alloc(0));
  const members = new LeaseMembers(network, clock);
  const client = new Client({ endpoints, clock, random: new SeededRandom(1), transport: network.open });
  return { clock, network, members, client };
}

const header = ResponseHeader.create({ revision: 1 });

describe('lease calls', () => {
  test('grant, revoke, timeToLive and list send and return the right messages', async () => {
    const { clock, network, client } = setup(['a:1']);
    const reply = (bytes: Buffer): void => void network.behavior.set('a:1', bytes);
    const last = (): Buffer => network.seen.at(-1)!.request;

    reply(LeaseGrantResponse.encode(LeaseGrantResponse.create({ header, id: 7n, ttl: 60 })));
    expect(await clock.outcome(client.lease.grant(60, { id: 7n }))).toMatchObject({ value: { id: 7n, ttl: 60 } });
    expect(LeaseGrantRequest.decode(last())).toEqual({ ttl: 60, id: 7n });
    reply(LeaseRevokeResponse.encode(LeaseRevokeResponse.create({ header })));
    expect(await clock.outcome(client.lease.revoke(7n))).toMatchObject({ status: 'fulfilled' });
    reply(LeaseTimeToLiveResponse.encode(LeaseTimeToLiveResponse.create({ header, id: 7n, ttl: -1 })));
    expect(await clock.outcome(client.lease.timeToLive(7n, { keys: true }))).toMatchObject({ value: { ttl: -1 } });
    expect(LeaseTimeToLiveRequest.decode(last())).toEqual({ id: 7n, keys: true });
    reply(LeaseLeasesResponse.encode(LeaseLeasesResponse.create({ header, leases: [{ id: 7n }] })));
    expect(await clock.outcome(client.lease.list())).toMatchObject({ value: { leases: [{ id: 7n }] } });
    expect(network.seen.map(({ path }) => path.split('/')[2])).toEqual([
      'LeaseGrant',
      'LeaseRevoke',
      'LeaseTimeToLive',
      'LeaseLeases',
    ]);
  });
});

describe('keepAliveOnce', () => {
  test('keepAliveOnce returns the TTL and closes its stream', async () => {
    const { clock, network, members, client } = setup();
    members.ttls.set(7n, 60);
    expect(await clock.outcome(client.lease.keepAliveOnce(7n))).toMatchObject({ value: { id: 7n, ttl: 60 } });
    await clock.run(1);
    expect(network.openStreams.size).toBe(0);
  });

  test('keepAliveOnce rejects with leaseNotFound for an expired lease', async () => {
    const { clock, client } = setup();
    const result = await clock.outcome(client.lease.keepAliveOnce(7n));
    expect(result).toMatchObject({ status: 'rejected', reason: new KvError('leaseNotFound') });
  });

  test.each(['Connection dropped', 'etcdserver: no leader'])(
    'keepAliveOnce retries on another endpoint after "%s"',
    async (details) => {
      const { clock, network, members, client } = setup();
      members.ttls.set(7n, 60);
      const { serveStream } = network;
      let failures = 2;
      network.serveStream = (stream) => {
        if (failures === 0) serveStream(stream);
        else stream.fail(Status.UNAVAILABLE, details);
        failures = Math.max(failures - 1, 0);
      };
      expect(await clock.outcome(client.lease.keepAliveOnce(7n))).toMatchObject({ value: { ttl: 60 } });
    },
  );

  test('keepAliveOnce honors its timeout and signal', async () => {
    const { clock, network, client } = setup();
    network.serveStream = (stream) => stream.fail(Status.UNAVAILABLE, 'etcdserver: no leader');
    expect(await clock.outcome(client.lease.keepAliveOnce(7n, { timeoutMs: 2_000 }))).toMatchObject({
      reason: { details: 'context deadline exceeded' },
    });
    expect(clock.nowMs()).toBe(2_000);
    const abort = new AbortController();
    clock.after(500, () => abort.abort(new Error('enough')));
    expect(await clock.outcome(client.lease.keepAliveOnce(7n, { signal: abort.signal }))).toMatchObject({
      reason: { message: 'enough' },
    });
  });
});

describe('keepAlive', () => {
  test('keepAlive renews immediately and then every third of the TTL', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 6);
    const alive = client.lease.keepAlive(7n);
    expect(alive.isAlive).toBe(false);
    await clock.run(7_000);
    expect(members.log).toEqual(['7@0', '7@2000', '7@4000', '7@6000']);
    expect(alive.isAlive).toBe(true);
    expect(alive.validUntilMs).toBe(12_000);
  });

  test('renews all leases of a client over one stream that requires a leader', async () => {
    const { clock, network, members, client } = setup();
    for (const id of [1n, 2n, 3n]) {
      members.ttls.set(id, 6);
      client.lease.keepAlive(id);
    }
    await clock.run(5_000);
    expect(members.log).toEqual(['1@0', '2@0', '3@0', '1@2000', '2@2000', '3@2000', '1@4000', '2@4000', '3@4000']);
    expect(network.openStreams.size).toBe(1);
    expect(members.streams[0]!.attempt.metadata).toEqual({ hasleader: 'true' });
  });

  test('renews a lease once when two callers keep it alive', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 6);
    const [one, two] = [client.lease.keepAlive(7n), client.lease.keepAlive(7n)];
    await clock.run(3_000);
    expect(members.log).toEqual(['7@0', '7@2000']);
    one.stop();
    await clock.run(2_000);
    expect(members.log).toHaveLength(3);
    expect([one.isAlive, two.isAlive]).toEqual([true, true]);
    two.stop();
    await clock.run(10_000);
    expect(members.log).toHaveLength(3);
  });

  test('resumes renewals immediately on another endpoint when the stream breaks', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 6);
    const alive = client.lease.keepAlive(7n);
    await clock.run(500);
    members.cut();
    await clock.run(0);
    expect(members.renewals.map(({ endpoint }) => endpoint)).toEqual(['a:1', 'b:1']);
    await clock.run(3_000);
    expect(members.log).toEqual(['7@0', '7@500', '7@2500']);
    expect(alive.lost.aborted).toBe(false);
  });

  test('dials again after a member times out a renewal, because a load balancer may pick another one', async () => {
    const { clock, network, members, client } = setup(['a:1']);
    members.ttls.set(7n, 6);
    client.lease.keepAlive(7n);
    await clock.run(500);
    members.cut('a:1', 'etcdserver: request timed out');
    await clock.run(500);
    expect([network.dialed, members.renewals.length]).toEqual([['a:1', 'a:1'], 2]);
  });

  test('delays no read, and dials five times in 5 s, if its only member times out every renewal', async () => {
    const { clock, network, members, client } = setup(['a:1']);
    network.hasSessions = true;
    members.ttls.set(7n, 60);
    members.mute.add('a:1');
    client.lease.keepAlive(7n);
    for (let i = 0; i < 16; i++) {
      await clock.run(250);
      members.cut('a:1', 'etcdserver: request timed out');
    }
    expect([network.dialed.length, members.renewals.length]).toEqual([1 + 5, 16]);
    await clock.run(1);
    const read = client.kv.get('key', { serializable: true }, { timeoutMs: 10 });
    expect(await clock.outcome(read)).toMatchObject({ value: { count: 0 } });
  });

  test('moves to the only member that renews, without waiting for a probe, after the others time out', async () => {
    const { clock, network, members, client } = setup();
    // Only such channels can be probed.
    network.hasSessions = true;
    members.ttls.set(7n, 60);
    for (let i = 0; i < 3; i++) await clock.outcome(client.kv.get('key'));
    expect(network.dialed.toSorted()).toEqual(['a:1', 'b:1', 'c:1']);
    client.lease.keepAlive(7n);
    await clock.run(500);
    const endpoints = (): string[] => members.renewals.map(({ endpoint }) => endpoint);
    for (let i = 0; i < 2; i++) {
      const seenCount = network.seen.length;
      members.cut(endpoints().at(-1), 'etcdserver: request timed out');
      await clock.run(10);
      expect(network.seen.slice(seenCount)).toEqual([]);
      await clock.run(200);
    }
    expect(endpoints().toSorted()).toEqual(['a:1', 'b:1', 'c:1']);
  });

  test('fails over from an unresponsive member before the lease expires', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 6);
    const alive = client.lease.keepAlive(7n);
    await clock.run(1_000);
    members.mute.add('a:1');
    await clock.run(20_000);
    expect(members.renewals.slice(0, 3)).toMatchObject([
      { endpoint: 'a:1', atMs: 0 },
      { endpoint: 'a:1', atMs: 2_000 },
      { endpoint: 'b:1', atMs: 4_000 },
    ]);
    expect(alive.lost.aborted).toBe(false);
  });

  test.each([
    ['derives the response timeout from the grant', { validUntilMs: 3_000 }, 1_000],
    ['caps the response timeout for a long TTL', {}, 10_000],
  ])('%s', async (_name, options, leftMs) => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 3_600);
    members.mute.add('a:1');
    client.lease.keepAlive(7n, options);
    await clock.run(10_000);
    expect(members.renewals).toMatchObject([
      { endpoint: 'a:1', atMs: 0 },
      { endpoint: 'b:1', atMs: leftMs },
    ]);
  });

  test('reports a lease as lost when a member says that it does not exist', async () => {
    const { clock, network, members, client } = setup();
    members.ttls.set(7n, 6);
    const alive = client.lease.keepAlive(7n);
    await clock.run(1_000);
    members.ttls.delete(7n);
    await clock.run(1_000);
    expect(alive.lost.reason).toEqual(new LeaseLostError(7n, 'gone'));
    expect(alive.isAlive).toBe(false);
    await clock.run(1);
    expect(network.openStreams.size).toBe(0);
    expect(clock.timerCount).toBe(0);
  });

  test('resolves revoke before reporting the loss when both responses arrive together', async () => {
    const reply = new Deferred<Buffer>();
    const responses = new Mailbox<Buffer>();
    const stream = { responses, send: () => {}, end: () => {}, cancel: () => responses.end() };
    const channel: Partial<Channel> = {
      isConnected: true,
      connect: () => Promise.resolve(),
      unary: () => reply.promise,
      bidiStream: () => stream,
    };
    const client = new Client({ transport: () => channel as Channel });
    const alive = client.lease.keepAlive(7n, { validUntilMs: client.clock.nowMs() + 60_000 });
    const revoked = client.lease.revoke(7n).then(() => alive.lost.aborted);
    await settled();
    reply.resolve(Buffer.alloc(0));
    responses.push(LeaseKeepAliveResponse.encode(LeaseKeepAliveResponse.create({ id: 7n, ttl: 0 })));
    expect(await revoked).toBe(false);
    await settled();
    expect(alive.lost.aborted).toBe(true);
  });

  test('reports a lease as lost when it expires by the local clock without a response', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 6);
    members.delayMs = 100;
    const alive = client.lease.keepAlive(7n);
    await clock.run(1_000);
    for (const endpoint of client.endpoints) members.mute.add(endpoint);
    await clock.run(4_900);
    expect([alive.isAlive, alive.lost.aborted]).toEqual([true, false]);
    // Six seconds after the acknowledged renewal was sent, not after its response arrived.
    await clock.run(100);
    expect(alive.lost.reason).toMatchObject({ kind: 'expired' });
    expect(alive.isAlive).toBe(false);
  });

  test('isAlive is false after the process was paused beyond the TTL, before any timer fires', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 6);
    const alive = client.lease.keepAlive(7n);
    await clock.run(1_000);
    clock.skip(6_000);
    expect(alive.isAlive).toBe(false);
  });

  test('isAlive is false after the host was suspended beyond the TTL, until the next renewal', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 6);
    const alive = client.lease.keepAlive(7n);
    await clock.run(1_000);
    const before = clock.wallMs.bind(clock);
    clock.wallMs = () => before() + 3_600_000;
    expect([alive.isAlive, alive.lost.aborted]).toEqual([false, false]);
    await clock.run(1_000);
    expect(alive.isAlive).toBe(true);
  });

  test('tracks the expiry of a lease from its grant', async () => {
    const { clock, network, client } = setup();
    for (const endpoint of client.endpoints) network.behavior.set(endpoint, 'refused');
    const alive = client.lease.keepAlive(7n, { validUntilMs: 5_000 });
    expect(alive.isAlive).toBe(true);
    await clock.run(5_000);
    expect(alive.lost.reason).toMatchObject({ kind: 'expired', lease: 7n });
    expect(client.lease.keepAlive(7n, { validUntilMs: 4_000 }).lost.aborted).toBe(true);
    await clock.run(10_000);
    expect(clock.timerCount).toBe(0);
  });

  describe('rejected renewals', () => {
    function refusing(ttls: Readonly<Record<string, number>>) {
      const world = setup();
      for (const id in ttls) world.members.ttls.set(BigInt(id), ttls[id]!);
      const { network, members } = world;
      const { serveStream } = network;
      const refuse = (isRefused: boolean): void => {
        network.serveStream = isRefused
          ? (stream) => stream.fail(Status.PERMISSION_DENIED, 'etcdserver: permission denied')
          : serveStream;
        if (isRefused) members.cut();
      };
      return { ...world, refuse };
    }

    test('reports a rejected renewal without losing the lease', async () => {
      const { clock, client, refuse } = refusing({ 7: 6 });
      const problems: unknown[] = [];
      const alive = client.lease.keepAlive(7n, { onProblem: (problem) => problems.push(problem) });
      await clock.run(1_000);
      refuse(true);
      await clock.run(4_000);
      expect([alive.isAlive, alive.lost.aborted]).toEqual([true, false]);
      refuse(false);
      await clock.run(60_000);
      expect(alive.isAlive).toBe(true);
      expect(problems.at(-1)).toBeUndefined();
      expect(problems[0]).toMatchObject({ code: 'permissionDenied' });
    });

    test('reports a rejected renewal in the async context of each caller', async () => {
      const { clock, client, refuse } = refusing({ 7: 6 });
      const user = new AsyncLocalStorage<string>();
      const seen = new Set<unknown>();
      const onProblem = (): unknown => seen.add(user.getStore());
      for (const name of ['ann', 'bob']) user.run(name, () => client.lease.keepAlive(7n, { onProblem }));
      await clock.run(1_000);
      refuse(true);
      await clock.run(4_000);
      user.disable();
      expect([...seen]).toEqual(['ann', 'bob']);
    });

    test('loses the lease at its expiry, with the rejection as the cause', async () => {
      const { clock, client, refuse } = refusing({ 7: 6 });
      const alive = client.lease.keepAlive(7n);
      await clock.run(1_000);
      refuse(true);
      await clock.run(4_999);
      expect(alive.lost.aborted).toBe(false);
      await clock.run(1);
      expect(alive.lost.reason).toMatchObject({ kind: 'expired', cause: { code: 'permissionDenied' } });
      await clock.run(1);
      expect(clock.timerCount).toBe(0);
    });

    test('loses a lease with an unknown expiry at the first rejection', async () => {
      const { clock, client, refuse } = refusing({});
      refuse(true);
      const alive = client.lease.keepAlive(7n);
      await clock.run(1);
      expect(alive.lost.reason).toMatchObject({ code: 'permissionDenied' });
    });

    test('a short lease does not wait for the retry delay of long ones', async () => {
      const { clock, members, client, refuse } = refusing({ 7: 60, 8: 2 });
      refuse(true);
      client.lease.keepAlive(7n, { validUntilMs: 60_000 });
      await clock.run(100);
      refuse(false);
      const short = client.lease.keepAlive(8n, { validUntilMs: 2_100 });
      await clock.run(3_000);
      expect(short.isAlive).toBe(true);
      expect(members.log.slice(0, 2)).toEqual(['7@100', '8@100']);
    });
  });

  test('a keep-alive yields the newest responses, then ends or throws the loss', async () => {
    const { clock, members, client } = setup();
    members.ttls.set(7n, 3);
    members.ttls.set(8n, 3);
    const [kept, lost] = [client.lease.keepAlive(7n), client.lease.keepAlive(8n)];
    await clock.run(30_000);
    members.ttls.delete(8n);
    await clock.run(1_000);
    kept.stop();
    const read = async (responses: AsyncIterable<{ ttl: number }>): Promise<number[]> => {
      const ttls: number[] = [];
      for await (const { ttl } of responses) ttls.push(ttl);
      return ttls;
    };
    expect(await clock.outcome(read(kept))).toMatchObject({ value: Array.from({ length: 16 }, () => 3) });
    expect(await clock.outcome(read(lost))).toMatchObject({ reason: new LeaseLostError(8n, 'gone') });
  });

  test('renewals stop when the signal is aborted or the client is closed', async () => {
    const { clock, network, members, client } = setup();
    for (const id of [7n, 8n]) members.ttls.set(id, 6);
    const abort = new AbortController();
    const signalled = client.lease.keepAlive(7n, { signal: abort.signal });
    const closed = client.lease.keepAlive(8n);
    await clock.run(1_000);
    abort.abort(new Error('enough'));
    expect(await clock.outcome(signalled[Symbol.asyncIterator]().next())).toMatchObject({
      reason: { message: 'enough' },
    });
    await clock.run(3_000);
    expect(members.log).toEqual(['7@0', '8@0', '8@2000', '8@4000']);
    expect(signalled.lost.aborted).toBe(false);
    client.close();
    await clock.run(1);
    expect(closed.lost.reason).toMatchObject({ message: 'the client is closed' });
    expect(clock.timerCount).toBe(0);
    expect(network.openStreams.size).toBe(0);
  });

  test('never reports a possibly expired lease as alive under random faults', async () => {
    const faults = fc.record({
      afterMs: fc.nat(3_000),
      what: fc.constantFrom('cut', 'mute', 'unmute', 'refuse', 'accept', 'slow', 'quick'),
      endpoint: fc.constantFrom('a:1', 'b:1', 'c:1'),
    });
    await fc.assert(
      fc.asyncProperty(fc.integer({ min: 2, max: 9 }), fc.array(faults, { maxLength: 25 }), async (ttl, plan) => {
        const { clock, network, members, client } = setup();
        members.ttls.set(7n, ttl);
        const alive = client.lease.keepAlive(7n);
        for (const { afterMs, what, endpoint } of plan) {
          await clock.run(afterMs);
          if (what === 'cut') members.cut(endpoint);
          if (what === 'mute') members.mute.add(endpoint);
          if (what === 'unmute') members.mute.delete(endpoint);
          if (what === 'refuse') {
            network.behavior.set(endpoint, 'refused');
            members.cut(endpoint);
          }
          if (what === 'accept') network.behavior.set(endpoint, Buffer.alloc(0));
          if (what === 'slow') members.delayMs = ttl * 400;
          if (what === 'quick') members.delayMs = 0;
          if (alive.isAlive) expect(clock.nowMs()).toBeLessThan(members.expiryMs.get(7n)!);
          expect(alive.isAlive && alive.lost.aborted).toBe(false);
          if (members.ttls.has(7n) && alive.lost.aborted) expect(alive.lost.reason).toMatchObject({ kind: 'expired' });
        }
        alive.stop();
        client.close();
        await clock.run(20_000);
        expect(clock.timerCount).toBe(0);
        expect(network.openStreams.size).toBe(0);
      }),
      { numRuns: 200 },
    );
  });
});
