/**
 * Runs the same watches on kvd and etcd, through raw Watch streams and etcdctl. The responses must
 * match message by message, apart from cluster ids, member ids and terms.
 */
import { Client, type ClientDuplexStream, credentials, Metadata } from '@grpc/grpc-js';
import { needs } from '@quorate/base/testing';
import {
  DeleteRangeRequest,
  PutRequest,
  RequestOp,
  services,
  TxnRequest,
  WatchCancelRequest,
  WatchCreateRequest,
  WatchCreateRequestFilterType,
  WatchProgressRequest,
  WatchRequest,
  WatchResponse,
} from '@quorate/proto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { CommandSession } from '../../support/cli/command-session.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const installations = installedEtcds();
const oracle = installations.at(-1);
const path = services.watch.methods.watch.path;

/** A Watch stream and the responses received so far. */
class RawWatch {
  readonly responses: WatchResponse[] = [];
  readonly #client: Client;
  readonly #stream: ClientDuplexStream<WatchRequest, WatchResponse>;

  constructor(endpoint: string, headers: Readonly<Record<string, string>> = {}) {
    this.#client = new Client(endpoint, credentials.createInsecure(), { 'grpc.max_receive_message_length': -1 });
    const metadata = new Metadata();
    for (const [name, value] of Object.entries(headers)) metadata.set(name, value);
    const encode = (request: WatchRequest): Buffer => WatchRequest.encode(request);
    this.#stream = this.#client.makeBidiStreamRequest(path, encode, WatchResponse.decode, metadata);
    this.#stream.on('data', (response: WatchResponse) => this.responses.push(response));
    this.#stream.on('error', () => {
      // The stream is canceled at the end. A caller that still waits for a response reports that
      // itself.
    });
  }

  create(init: Partial<WatchCreateRequest>): void {
    this.send({ createRequest: WatchCreateRequest.create(init) });
  }

  send(init: Partial<WatchRequest>): void {
    this.#stream.write(WatchRequest.create(init));
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  end(): void {
    this.#stream.end();
  }

  waitForResponses(count: number): Promise<unknown> {
    return waitFor(`${count} responses`, 30_000, async () => (this.responses.length >= count ? true : undefined));
  }

  close(): void {
    this.#stream.cancel();
    this.#client.close();
  }
}

interface Side {
  readonly raw: RawClient;
  readonly endpoint: string;
}

const b = (text: string): Buffer => Buffer.from(text, 'latin1');

function normalize(responses: readonly WatchResponse[]): unknown[] {
  return responses.map((response) => ({
    ...WatchResponse.create(response),
    header: { revision: response.header?.revision },
    events: response.events.map(({ type, kv, prevKv }) => [
      type,
      ...[kv, prevKv].map((one) => one && { ...one, key: one.key.toString('latin1'), value: String(one.value) }),
    ]),
  }));
}

async function remove(raw: RawClient, key: string): Promise<void> {
  await raw.call(services.kv.methods.deleteRange, DeleteRangeRequest.create({ key: b(key) }));
}

async function txn(raw: RawClient, ...keys: string[]): Promise<void> {
  const success = keys.map((key) =>
    RequestOp.create({ requestPut: PutRequest.create({ key: b(key), value: Buffer.alloc(700_000, key) }) }),
  );
  await raw.call(services.kv.methods.txn, TxnRequest.create({ success }));
}

describe('watches respond as in etcd', needsEtcd, () => {
  const sides: Side[] = [];
  let cluster: KvdCluster;
  let etcd: EtcdProcess;
  beforeAll(async () => {
    cluster = await KvdCluster.start(1, [
      '--watch-progress-notify-interval',
      '200ms',
      '--max-request-bytes',
      '4000000',
    ]);
    const interval =
      oracle!.minor === '3.5' ? 'experimental-watch-progress-notify-interval' : 'watch-progress-notify-interval';
    const hasInterval = oracle!.minor !== '3.4';
    etcd = await EtcdProcess.start({
      installation: oracle!,
      flags: ['--max-request-bytes', '4000000', ...(hasInterval ? [`--${interval}`, '200ms'] : [])],
    });
    for (const endpoint of [cluster.endpoints[0]!, etcd.endpoint])
      sides.push({ endpoint, raw: new RawClient(endpoint) });
  });
  afterAll(async () => {
    for (const { raw } of sides) raw.close();
    await cluster?.close();
    etcd?.stop();
  });

  /** Runs `scenario` on both servers, compares the normalized responses, and returns those of kvd. */
  async function same(scenario: (watch: RawWatch, raw: RawClient) => Promise<void>): Promise<WatchResponse[]> {
    const reported = await Promise.all(
      sides.map(async ({ endpoint, raw }) => {
        const watch = new RawWatch(endpoint);
        try {
          await scenario(watch, raw);
          return watch.responses;
        } finally {
          watch.close();
        }
      }),
    );
    expect(normalize(reported[0]!)).toEqual(normalize(reported[1]!));
    return reported[0]!;
  }

  test('single keys, ranges, prefixes and all keys, from the current revision', () =>
    same(async (watch, raw) => {
      watch.create({ key: b('k1') });
      watch.create({ key: b('k'), rangeEnd: b('l') });
      watch.create({ key: b('k2'), rangeEnd: b('\0') });
      watch.create({});
      watch.create({ key: b(''), rangeEnd: b('\0') });
      await watch.waitForResponses(5);
      await raw.put('k1', 'one');
      await watch.waitForResponses(8);
      watch.responses.push(...watch.responses.splice(5).sort((x, y) => Number(x.watchId - y.watchId)));
    }));

  test('consecutive revisions, deletes, previous values and filters', () =>
    same(async (watch, raw) => {
      watch.create({ key: b('k2'), prevKv: true });
      await watch.waitForResponses(1);
      await raw.put('k2', 'one');
      await raw.put('k2', 'two');
      await remove(raw, 'k2');
      await watch.waitForResponses(4);
      watch.create({ key: b('k2'), filters: [WatchCreateRequestFilterType.NOPUT], startRevision: 3 });
      await watch.waitForResponses(6);
      watch.create({ key: b('k2'), filters: [WatchCreateRequestFilterType.NODELETE], startRevision: 3, prevKv: true });
      await watch.waitForResponses(8);
    }));

  test('client-chosen watch ids, both free and in use', () =>
    same(async (watch) => {
      for (const watchId of [0n, 1n, 0n, 1n, 7n, 0n, -9n]) watch.create({ key: b('k'), watchId });
      await watch.waitForResponses(7);
      watch.send({ cancelRequest: WatchCancelRequest.create({ watchId: 0n }) });
      watch.send({ cancelRequest: WatchCancelRequest.create({ watchId: 0n }) });
      watch.send({ cancelRequest: WatchCancelRequest.create({ watchId: 99n }) });
      watch.send({ cancelRequest: WatchCancelRequest.create({ watchId: 7n }) });
      await watch.waitForResponses(9);
      watch.create({ key: b('k'), watchId: 7n });
      await watch.waitForResponses(10);
    }));

  test('empty ranges', () =>
    same(async (watch) => {
      watch.create({ key: b('k'), rangeEnd: b('k') });
      watch.create({ key: b('k'), rangeEnd: b('a') });
      watch.send({});
      watch.create({ key: b('k'), rangeEnd: b('k\0') });
      await watch.waitForResponses(3);
    }));

  test('a negative start revision', () =>
    same(async (watch) => {
      watch.create({ key: b('k'), startRevision: -1 });
      await watch.waitForResponses(1);
    }));

  test('a future start revision', () =>
    same(async (watch, raw) => {
      const { header } = await raw.range({ key: b('k') });
      watch.create({ key: b('f'), startRevision: header!.revision + 2 });
      await watch.waitForResponses(1);
      for (const value of ['1', '2', '3']) await raw.put('f', value);
      await watch.waitForResponses(3);
    }));

  test('a start revision before, at and after the compact revision', () =>
    same(async (watch, raw) => {
      await raw.put('c', '1');
      await remove(raw, 'c');
      const { header } = await raw.put('other', '2');
      const deleted = header!.revision - 1;
      await raw.compact(deleted);
      watch.create({ key: b('c'), startRevision: deleted - 1 });
      await watch.waitForResponses(2);
      watch.create({ key: b('c'), startRevision: deleted, prevKv: true });
      await watch.waitForResponses(4);
      watch.create({ key: b('c'), startRevision: 1 });
      await watch.waitForResponses(6);
    }));

  test('a progress request, with and without watches', () =>
    same(async (watch, raw) => {
      watch.send({ progressRequest: WatchProgressRequest.create() });
      watch.create({ key: b('p') });
      await watch.waitForResponses(1);
      await raw.put('p', '1');
      await watch.waitForResponses(2);
      watch.send({ progressRequest: WatchProgressRequest.create() });
      await watch.waitForResponses(3);
    }));

  test(
    'progress notifications for idle watches that request them',
    needs('etcd 3.5', oracle?.minor !== '3.4'),
    async () => {
      const responses = await same(async (watch, raw) => {
        watch.create({ key: b('idle'), progressNotify: true });
        watch.create({ key: b('idle') });
        const { revision } = (await raw.put('busy', '1')).header!;
        // On a busy host, a notification may also arrive before the put.
        const observed = (): WatchResponse[] =>
          watch.responses.slice(2).filter(({ header }) => header!.revision >= revision);
        await waitFor('two that know of the put', 30_000, async () => (observed().length >= 2 ? true : undefined));
        watch.responses.splice(2, Number.POSITIVE_INFINITY, ...observed().slice(0, 2));
        // The put may commit before or after the responses.
        for (const { header } of watch.responses.slice(0, 2)) header!.revision = 0;
      });
      expect(responses.map(({ watchId }) => watchId)).toEqual([0n, 1n, 0n, 0n]);
    },
  );

  test('large revisions are fragmented only for watches that request it', async () => {
    const keys = ['big/1', 'big/2', 'big/3', 'big/4', 'big/5'];
    const responses = await same(async (watch, raw) => {
      await txn(raw, ...keys);
      watch.create({ key: b('big/'), rangeEnd: b('big0'), prevKv: true, fragment: true });
      await watch.waitForResponses(1);
      await txn(raw, ...keys);
      await watch.waitForResponses(3);
      const { revision } = watch.responses[1]!.header!;
      watch.create({ key: b('big/'), rangeEnd: b('big0'), prevKv: true, startRevision: revision });
      await watch.waitForResponses(5);
    });
    expect(responses.map(({ events, fragment }) => [events.length, fragment])).toEqual([
      [0, false],
      [3, true],
      [2, false],
      [0, false],
      [5, false],
    ]);
  });

  test('a client that half-closes its stream still gets events', () =>
    same(async (watch, raw) => {
      watch.create({ key: b('half') });
      await watch.waitForResponses(1);
      watch.end();
      await raw.put('half', '1');
      await watch.waitForResponses(2);
    }));

  test.each([
    { args: ['w', '--rev', '1'], last: /PUT\nw\n4\n$/ },
    { args: ['w/', '--prefix', '--rev', '1'], last: /DELETE\nw\/a\n\n$/ },
    {
      args: ['w/', '--prefix', '--rev', '1', '--prev-kv', '-w', 'fields'],
      last: /DELETE[\s\S]*\n"Key" : "w\/a"\n[\s\S]*\n"Lease" : 0\n$/,
    },
    { args: ['w/a', 'w/b', '--rev', '1'], last: /DELETE\nw\/a\n\n$/ },
    {
      args: ['--rev', '1', 'w/a', '--', 'sh', '-c', 'echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY'],
      last: /"DELETE" "w\/a"\n$/,
    },
  ])('etcdctl watch $args', async ({ args, last }) => {
    const outputs = await Promise.all(
      sides.map(async ({ endpoint, raw }) => {
        const rev = (await raw.put('w/a', args.join(' '))).header!.revision;
        await raw.put('w/ab', '2');
        await remove(raw, 'w/a');
        await raw.put('w', '4');
        const from = args.map((arg) => (arg === '1' ? String(rev) : arg));
        const session = new CommandSession([oracle!.etcdctl, '--endpoints', endpoint, 'watch', ...from]);
        try {
          await session.says(last);
          session.signal('SIGTERM');
          const { stdout } = await session.ended();
          return stdout.replace(/"(ClusterID|MemberID|RaftTerm)" : \d+/g, '"$1" : ?');
        } finally {
          await session.kill();
        }
      }),
    );
    expect(outputs[0]).toEqual(outputs[1]);
  });

  test('a slow reader misses nothing and does not block other watchers', async () => {
    const [{ endpoint, raw }] = sides as [Side, Side];
    const [slow, quick] = [new RawWatch(endpoint), new RawWatch(endpoint)];
    for (const watch of [slow, quick]) {
      watch.create({ key: b('s/'), rangeEnd: b('s0') });
      await watch.waitForResponses(1);
    }
    const keysOf = (watch: RawWatch): string[] =>
      watch.responses.flatMap(({ events }) => events.map(({ kv }) => kv!.key.toString()));
    slow.pause();
    const value = Buffer.alloc(50_000, 'x');
    for (let i = 0; i < 200; i++) await raw.put(`s/${i}`, value);
    // A watch that briefly lagged receives several revisions in one response.
    const given = (watch: RawWatch): Promise<unknown> =>
      waitFor('all events', 30_000, async () => (keysOf(watch).length >= 200 ? true : undefined));
    await given(quick);
    slow.resume();
    await given(slow);
    expect(keysOf(slow)).toEqual(keysOf(quick));
    for (const watch of [slow, quick]) watch.close();
  });
});
