/**
 * Compares the Lock and Election services of kvd and etcd. Responses must match except for ids,
 * terms and one intended difference: a candidate whose lease expired while it waited is never
 * elected.
 */
import { Client, type ClientReadableStream, credentials, type ServiceError } from '@grpc/grpc-js';
import {
  LeaderRequest,
  LeaderResponse,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  type LeaseRevokeResponse,
  LockRequest,
  RangeRequest,
  type RangeResponse,
  services,
} from '@quorate/proto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { RawClient } from '../../support/clients/raw-client.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const { lock, unlock } = services.lock.methods;
const { campaign, proclaim, leader, resign, observe } = services.election.methods;
const { leaseGrant, leaseRevoke } = services.lease.methods;
const { put, range } = services.kv.methods;
const installation = installedEtcds().at(-1);

const b = (text: string): Buffer => Buffer.from(text, 'latin1');

interface Method<Req, Res> {
  readonly path: string;
  readonly request: { create(init: Partial<Req>): Req; encode(request: Req): Buffer };
  readonly response: { decode(bytes: Buffer): Res };
}

/**
 * One server and its responses, in call order, since concurrent calls may complete in either order.
 */
class Side {
  readonly raw: RawClient;
  readonly endpoint: string;
  readonly told: unknown[] = [];

  constructor(endpoint: string) {
    this.endpoint = endpoint;
    this.raw = new RawClient(endpoint);
  }

  /** Makes a call, and records its response or error. */
  async report<Req, Res>(method: Method<Req, Res>, init: Partial<Req>, timeoutMs?: number): Promise<Res | undefined> {
    const request = method.request.create(init);
    const at = this.told.push('under way') - 1;
    try {
      const response = await this.raw.call(method as never, request as never, timeoutMs);
      this.told[at] = [method.path, normalize(response)];
      return response as Res;
    } catch (error) {
      const { code, details } = error as ServiceError;
      // At the deadline, the client cancels and the server resets the stream. Whichever comes first
      // determines the error.
      const late = timeoutMs !== undefined && (code === 4 || (code === 1 && details === 'Call cancelled'));
      this.told[at] = late ? [method.path, 'late'] : [method.path, code, details];
      return undefined;
    }
  }

  async grant(id: bigint): Promise<void> {
    await this.raw.call(leaseGrant, LeaseGrantRequest.create({ id, ttl: 60 }));
  }

  revoke(id: bigint): Promise<LeaseRevokeResponse> {
    return this.raw.call(leaseRevoke, LeaseRevokeRequest.create({ id }));
  }

  line(name: string): Promise<RangeResponse> {
    return this.raw.call(range, RangeRequest.create({ key: b(`${name}/`), rangeEnd: b(`${name}0`) }));
  }

  /** Resolves when `count` waiters are queued. */
  inLine(name: string, count: number): Promise<unknown> {
    return waitFor(`${count} in line for ${name}`, 30_000, async () =>
      (await this.line(name)).count === count ? true : undefined,
    );
  }
}

/** Normalizes a response. Server-generated ids are large, and the tests use small ones. */
function normalize(response: unknown): unknown {
  const text = JSON.stringify(response, (key, value: unknown) => {
    if (key === 'clusterId' || key === 'memberId' || key === 'raftTerm') return undefined;
    if (key === 'lease') return BigInt(value as string) > 0xffffffffn ? 'chosen' : BigInt(value as string).toString(16);
    const bytes = value as { type?: string; data?: number[] } | null;
    if (bytes?.type === 'Buffer')
      return Buffer.from(bytes.data!)
        .toString('latin1')
        .replace(/[0-9a-f]{9,16}/, 'chosen');
    return value;
  });
  return JSON.parse(text);
}

/** An Observe stream and the responses received so far. */
class Observation {
  readonly seen: unknown[] = [];
  readonly #client: Client;
  readonly #stream: ClientReadableStream<LeaderResponse>;

  constructor(endpoint: string, name: string) {
    this.#client = new Client(endpoint, credentials.createInsecure());
    const encode = (request: LeaderRequest): Buffer => LeaderRequest.encode(request);
    const request = LeaderRequest.create({ name: b(name) });
    this.#stream = this.#client.makeServerStreamRequest(observe.path, encode, LeaderResponse.decode, request);
    this.#stream.on('data', (response: LeaderResponse) => this.seen.push(normalize(response)));
    this.#stream.on('error', () => {
      // The stream is canceled at the end. A caller that still waits for a response reports that
      // itself.
    });
  }

  saw(count: number): Promise<unknown> {
    return waitFor(`${count} proclamations`, 30_000, async () => (this.seen.length >= count ? true : undefined));
  }

  close(): void {
    this.#stream.cancel();
    this.#client.close();
  }
}

const scenarios: Readonly<Record<string, (side: Side) => Promise<void>>> = {
  'a lock is taken, taken again by its owner, and given back': async (side) => {
    await side.grant(0x11n);
    await side.report(lock, { name: b('a'), lease: 0x11n });
    await side.report(lock, { name: b('a'), lease: 0x11n });
    await side.report(range, { key: b('a/'), rangeEnd: b('a0') });
    await side.report(unlock, { key: b('a/11') });
    await side.report(unlock, { key: b('a/11') });
    await side.report(unlock, { key: b('never') });
    await side.report(unlock, {});
  },
  'without a lease there is one of the server, and without a name there is a line': async (side) => {
    const held = await side.report(lock, {});
    await side.report(range, { key: held!.key });
    await side.report(unlock, { key: held!.key });
  },
  'an unknown lease is rejected': async (side) => {
    await side.report(lock, { name: b('u'), lease: 0x12345n });
    await side.report(campaign, { name: b('u'), lease: 0x12345n, value: b('v') });
  },
  'who waits gets the lock in the order of arrival': async (side) => {
    for (const id of [0x21n, 0x22n, 0x23n]) await side.grant(id);
    await side.report(lock, { name: b('order'), lease: 0x22n });
    const second = side.raw.call(lock, LockRequest.create({ name: b('order'), lease: 0x23n }));
    await side.inLine('order', 2);
    const third = side.raw.call(lock, LockRequest.create({ name: b('order'), lease: 0x21n }));
    await side.inLine('order', 3);
    await side.report(unlock, { key: b('order/22') });
    side.told.push(normalize(await second));
    await side.report(range, { key: b('order/'), rangeEnd: b('order0') });
    await side.report(unlock, { key: b('order/23') });
    side.told.push(normalize(await third));
    await side.report(unlock, { key: b('order/21') });
  },
  'who stops waiting leaves no key': async (side) => {
    for (const id of [0x31n, 0x32n]) await side.grant(id);
    await side.report(lock, { name: b('left'), lease: 0x31n });
    await side.report(lock, { name: b('left'), lease: 0x32n }, 300);
    await side.inLine('left', 1);
    await side.report(campaign, { name: b('left'), lease: 0x32n, value: b('v') }, 300);
    await side.inLine('left', 1);
    await side.report(range, { key: b('left/'), rangeEnd: b('left0') });
  },
  'a waiter whose lease ended is not given the lock': async (side) => {
    for (const id of [0x41n, 0x42n]) await side.grant(id);
    await side.report(lock, { name: b('dead'), lease: 0x41n });
    const waiting = side.report(lock, { name: b('dead'), lease: 0x42n });
    await side.inLine('dead', 2);
    await side.revoke(0x42n);
    await side.report(unlock, { key: b('dead/41') });
    await waiting;
  },
  'an election has a leader, who proclaims and resigns': async (side) => {
    for (const id of [0x51n, 0x52n]) await side.grant(id);
    await side.report(leader, { name: b('e') });
    await side.report(campaign, { name: b('e'), lease: 0x51n, value: b('v') });
    await side.report(campaign, { name: b('e'), lease: 0x51n, value: b('v') });
    const won = await side.report(campaign, { name: b('e'), lease: 0x51n, value: b('w') });
    await side.report(leader, { name: b('e') });
    await side.report(proclaim, { leader: won!.leader, value: b('x') });
    await side.report(proclaim, { leader: { ...won!.leader!, rev: 1 }, value: b('y') });
    await side.report(proclaim, { leader: { ...won!.leader!, lease: 0x12345n }, value: b('y') });
    await side.report(proclaim, { leader: { ...won!.leader!, key: b(''), rev: 0 }, value: b('y') });
    await side.report(proclaim, { leader: { ...won!.leader!, lease: 0n }, value: b('z') });
    await side.report(leader, { name: b('e') });
    await side.report(proclaim, { value: b('x') });
    await side.report(resign, {});
    const waiting = side.report(campaign, { name: b('e'), lease: 0x52n, value: b('other') });
    await side.inLine('e', 2);
    await side.report(resign, { leader: { ...won!.leader!, rev: 1 } });
    await side.report(resign, { leader: won!.leader });
    await waiting;
    await side.report(resign, { leader: won!.leader });
    await side.report(leader, { name: b('e') });
  },
  'observers see every leader and every proclamation': async (side) => {
    for (const id of [0x61n, 0x62n]) await side.grant(id);
    const early = new Observation(side.endpoint, 'o');
    const won = await side.report(campaign, { name: b('o'), lease: 0x61n, value: b('1') });
    await early.saw(1);
    await side.report(proclaim, { leader: won!.leader, value: b('2') });
    await side.report(put, { key: b('elsewhere'), value: b('x') });
    const late = new Observation(side.endpoint, 'o');
    await late.saw(1);
    const waiting = side.report(campaign, { name: b('o'), lease: 0x62n, value: b('3') });
    await side.inLine('o', 2);
    await side.report(resign, { leader: won!.leader });
    await waiting;
    for (const [observation, count] of [
      [early, 3],
      [late, 2],
    ] as const) {
      await observation.saw(count);
      side.told.push(observation.seen);
      observation.close();
    }
  },
};

describe('locks and elections respond as in etcd', needsEtcd, () => {
  const sides: Side[] = [];
  let cluster: KvdCluster;
  let etcd: EtcdProcess;
  beforeAll(async () => {
    cluster = await KvdCluster.start(1);
    etcd = await EtcdProcess.start({ installation: installation! });
    for (const endpoint of [cluster.endpoints[0]!, etcd.endpoint]) sides.push(new Side(endpoint));
  });
  afterAll(async () => {
    for (const { raw } of sides) raw.close();
    await cluster?.close();
    etcd?.stop();
  });

  test.each(Object.entries(scenarios))('%s', async (_name, scenario) => {
    await Promise.all(sides.map((side) => scenario(side)));
    const [ours, theirs] = sides.map((side) => side.told.splice(0));
    expect(ours!.length).toBeGreaterThan(1);
    expect(ours).toEqual(theirs);
  });
});

describe('beyond etcd', () => {
  test('a candidate whose lease expired while it waited is not elected', async () => {
    const cluster = await KvdCluster.start(1);
    const side = new Side(cluster.endpoints[0]!);
    for (const id of [0x71n, 0x72n]) await side.grant(id);
    const won = await side.report(campaign, { name: b('c'), lease: 0x71n, value: b('1') });
    const waiting = side.report(campaign, { name: b('c'), lease: 0x72n, value: b('2') });
    await side.inLine('c', 2);
    await side.revoke(0x72n);
    await side.report(resign, { leader: won!.leader });
    await waiting;
    expect(side.told[1]).toEqual([campaign.path, 2, 'mutex: session is expired']);
    side.raw.close();
    await cluster.close();
  });

  test('a waiter acquires a lock released through another member, and fails when its own member stops', async () => {
    const cluster = await KvdCluster.start(3);
    const [a, z] = [new Side(cluster.endpoints[0]!), new Side(cluster.endpoints[2]!)];
    for (const id of [0x81n, 0x82n]) await a!.grant(id);
    await a!.report(lock, { name: b('l'), lease: 0x81n });
    const waiting = z!.raw.call(lock, LockRequest.create({ name: b('l'), lease: 0x82n }));
    await a!.inLine('l', 2);
    await a!.report(unlock, { key: b('l/81') });
    expect((await waiting).key.toString()).toBe('l/82');
    const ended = z!.report(lock, { name: b('l'), lease: 0x81n });
    await a!.inLine('l', 2);
    await cluster.members[2]!.kill('SIGTERM');
    await ended;
    expect(z!.told).toEqual([[lock.path, 2, 'etcdserver: server stopped']]);
    for (const side of [a!, z!]) side.raw.close();
    await cluster.close();
  });
});
