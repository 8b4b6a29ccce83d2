import { type Client, type ClientReadableStream, Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { Deferred, type Meter, type MetricSpec, StorageError, silentMeter } from '@quorate/base';
import {
  KvError,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  SnapshotRequest,
  SnapshotResponse,
  StatusRequest,
  StatusResponse,
  services,
} from '@quorate/proto';
import { afterEach, describe, expect, test } from 'vitest';
import { clientVersionGuard, LeaderMonitor, learnerGuard } from './guards.ts';
import { type InstrumentOptions, instrument } from './instrument.ts';
import type { ServerCall, ServiceMethod } from './service.ts';
import { serviceHandlers } from './service-table.ts';
import { callUnary, ManualClock, realClock, Served } from './testing/served.ts';

/** Records counter values and histogram observations by name and labels. */
class MemoryMeter implements Meter {
  readonly counts = new Map<string, number>();
  readonly observed = new Map<string, number[]>();
  gauge = silentMeter.gauge;
  observedGauge = silentMeter.observedGauge;

  counter(spec: MetricSpec): { add(amount?: number): void } {
    const key = keyOf(spec);
    this.counts.set(key, this.counts.get(key) ?? 0);
    return { add: (amount = 1) => void this.counts.set(key, (this.counts.get(key) ?? 0) + amount) };
  }

  histogram(spec: MetricSpec): { observe(value: number): void } {
    const values: number[] = [];
    this.observed.set(keyOf(spec), values);
    return { observe: (value) => void values.push(value) };
  }

  /** Returns the nonzero counters. */
  get nonZero(): Record<string, number> {
    return Object.fromEntries([...this.counts].filter(([, count]) => count !== 0));
  }
}

function keyOf({ name, labels = {} }: MetricSpec): string {
  return `${name} ${Object.values(labels).join(' ')}`;
}

let served: Served | undefined;
afterEach(async () => {
  await served?.close();
  served = undefined;
});

async function open(methods: readonly ServiceMethod[], options: Partial<InstrumentOptions> = {}): Promise<Client> {
  served = await Served.open(instrument(methods, { meter: silentMeter, guards: [], keepers: [], ...options }));
  return served.client();
}

const same = (bytes: Buffer): Buffer => bytes;
const putPath = services.kv.methods.put.path;
const rangePath = services.kv.methods.range.path;
const statusPath = services.maintenance.methods.status.path;
const snapshotPath = services.maintenance.methods.snapshot.path;
const keepAlivePath = services.lease.methods.leaseKeepAlive.path;
const emptyPut = PutRequest.encode(PutRequest.create());

function metadataOf(values: Record<string, string>): Metadata {
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(values)) metadata.set(name, value);
  return metadata;
}

async function failureOf(response: Promise<unknown>): Promise<ServiceError> {
  return response.then(
    () => {
      throw new Error('the call succeeded');
    },
    (error: ServiceError) => error,
  );
}

/** Collects the messages and the final status of a stream. */
function drainStream(call: ClientReadableStream<Buffer>): Promise<{ messages: number; code: number }> {
  return new Promise((resolve) => {
    let messages = 0;
    call.on('data', () => {
      messages++;
    });
    call.on('error', () => {});
    call.on('status', (end: { code: number }) => resolve({ messages, code: end.code }));
  });
}

test('reports the fatal error of a call or stream, and fails it with UNAVAILABLE', async () => {
  const fatal = new StorageError('backend', 'write', 'ENOSPC');
  const reported: unknown[] = [];
  const client = await open(
    serviceHandlers(services.maintenance, {
      status: (_request, _call, reply) => reply.fail(fatal),
      snapshot: (_request, _call, stream) => stream.fail(fatal),
    }),
    { onFatal: (error) => void reported.push(error) },
  );
  const unary = await failureOf(callUnary(client, statusPath, Buffer.alloc(0)));
  const stream = await drainStream(client.makeServerStreamRequest(snapshotPath, same, same, Buffer.alloc(0)));
  expect([unary.code, stream.code, reported]).toEqual([status.UNAVAILABLE, status.UNAVAILABLE, [fatal, fatal]]);
});

describe('counters', () => {
  test('counts started, received, sent and handled for unary calls', async () => {
    const meter = new MemoryMeter();
    const responses = [
      (reply: { ok(m: PutResponse): void }) => reply.ok(PutResponse.create()),
      () => {
        throw new KvError('noSpace');
      },
    ];
    const client = await open(serviceHandlers(services.kv, { put: (_q, _c, reply) => responses.shift()?.(reply) }), {
      meter,
    });
    await callUnary(client, putPath, emptyPut);
    await failureOf(callUnary(client, putPath, emptyPut));
    expect(meter.nonZero).toEqual({
      'grpc_server_started_total unary etcdserverpb.KV Put': 2,
      'grpc_server_msg_received_total unary etcdserverpb.KV Put': 2,
      'grpc_server_msg_sent_total unary etcdserverpb.KV Put': 1,
      'grpc_server_handled_total unary etcdserverpb.KV Put OK': 1,
      'grpc_server_handled_total unary etcdserverpb.KV Put ResourceExhausted': 1,
    });
  });

  test('initializes the counter of every status code to 0', async () => {
    const meter = new MemoryMeter();
    instrument(serviceHandlers(services.kv, { put: () => {} }), { meter, guards: [], keepers: [] });
    const handled = [...meter.counts].filter(([key]) => key.startsWith('grpc_server_handled_total'));
    expect(handled).toHaveLength(17);
    expect(handled.every(([, count]) => count === 0)).toBe(true);
  });

  test('counts the messages and the status of a bidirectional stream', async () => {
    const meter = new MemoryMeter();
    const client = await open(
      serviceHandlers(services.lease, {
        leaseKeepAlive: (requests, _call, stream) => {
          requests.onMessage(({ id }) => stream.send(LeaseKeepAliveResponse.create({ id })));
          requests.onEnd(() => stream.end());
        },
      }),
      { meter },
    );
    const call = client.makeBidiStreamRequest(keepAlivePath, same, same);
    for (const id of [1n, 2n, 3n]) call.write(LeaseKeepAliveRequest.encode({ id }));
    call.end();
    expect(await drainStream(call)).toEqual({ messages: 3, code: status.OK });
    expect(meter.nonZero).toEqual({
      'grpc_server_started_total bidi_stream etcdserverpb.Lease LeaseKeepAlive': 1,
      'grpc_server_msg_received_total bidi_stream etcdserverpb.Lease LeaseKeepAlive': 3,
      'grpc_server_msg_sent_total bidi_stream etcdserverpb.Lease LeaseKeepAlive': 3,
      'grpc_server_handled_total bidi_stream etcdserverpb.Lease LeaseKeepAlive OK': 1,
    });
  });

  test('counts a stream canceled by the client as Canceled', async () => {
    const meter = new MemoryMeter();
    const cancelled = new Deferred<void>();
    const client = await open(
      serviceHandlers(services.maintenance, {
        snapshot: (_request, call, stream) => {
          call.onCancel(cancelled.resolve);
          stream.send(SnapshotResponse.create());
        },
      }),
      { meter },
    );
    const call = client.makeServerStreamRequest(snapshotPath, same, same, SnapshotRequest.encode({}));
    call.on('error', () => {});
    call.on('data', () => call.cancel());
    await cancelled.promise;
    expect(meter.nonZero).toMatchObject({
      'grpc_server_msg_received_total server_stream etcdserverpb.Maintenance Snapshot': 1,
      'grpc_server_msg_sent_total server_stream etcdserverpb.Maintenance Snapshot': 1,
      'grpc_server_handled_total server_stream etcdserverpb.Maintenance Snapshot Canceled': 1,
    });
  });

  test('counts the status of a handler that throws, and cancels the handler', async () => {
    const meter = new MemoryMeter();
    const events: string[] = [];
    const client = await open(
      serviceHandlers(services.lease, {
        leaseKeepAlive: (requests, call) => {
          call.onCancel(() => events.push('let go'));
          requests.onMessage(() => {
            events.push('message');
            throw new KvError('stopped');
          });
        },
      }),
      { meter },
    );
    const call = client.makeBidiStreamRequest(keepAlivePath, same, same);
    call.write(LeaseKeepAliveRequest.encode({ id: 1n }));
    call.write(LeaseKeepAliveRequest.encode({ id: 2n }));
    expect(await drainStream(call)).toEqual({ messages: 0, code: status.UNAVAILABLE });
    expect(events).toEqual(['message', 'let go']);
    expect(meter.nonZero).toMatchObject({
      'grpc_server_handled_total bidi_stream etcdserverpb.Lease LeaseKeepAlive Unavailable': 1,
    });
  });

  test('records call latency only if enabled', async () => {
    const meter = new MemoryMeter();
    const client = await open(
      serviceHandlers(services.kv, { put: (_q, _c, reply) => reply.ok(PutResponse.create()) }),
      {
        meter,
        handlingClock: realClock,
      },
    );
    await callUnary(client, putPath, emptyPut);
    expect(meter.observed.get('grpc_server_handling_seconds unary etcdserverpb.KV Put')).toHaveLength(1);
  });
});

describe('guards', () => {
  const kv = serviceHandlers(services.kv, {
    put: (_request, _call, reply) => reply.ok(PutResponse.create()),
    range: (_request, _call, reply) => reply.ok(RangeResponse.create()),
  });
  const maintenance = serviceHandlers(services.maintenance, {
    status: (_request, _call, reply) => reply.ok(StatusResponse.create()),
    snapshot: (_request, _call, stream) => stream.end(),
  });
  const lease = serviceHandlers(services.lease, { leaseKeepAlive: (_requests, _call, stream) => stream.sendHeaders() });
  const methods = [...kv, ...maintenance, ...lease];

  test('a learner serves only serializable reads, Status and Snapshot', async () => {
    let learner = true;
    const client = await open(methods, { guards: [learnerGuard(() => learner)] });
    const range = (serializable: boolean) =>
      callUnary(client, rangePath, RangeRequest.encode(RangeRequest.create({ serializable })));
    await range(true);
    await callUnary(client, statusPath, StatusRequest.encode({}));
    const snapshot = client.makeServerStreamRequest(snapshotPath, same, same, SnapshotRequest.encode({}));
    expect((await drainStream(snapshot)).code).toBe(status.OK);

    const rejected = { code: status.FAILED_PRECONDITION, details: 'etcdserver: rpc not supported for learner' };
    expect(await failureOf(range(false))).toMatchObject(rejected);
    expect(await failureOf(callUnary(client, putPath, emptyPut))).toMatchObject(rejected);
    const keepAlive = client.makeBidiStreamRequest(keepAlivePath, same, same);
    expect((await drainStream(keepAlive)).code).toBe(status.FAILED_PRECONDITION);

    learner = false;
    await callUnary(client, putPath, emptyPut);
  });

  test('counts client versions by call type, and versions beyond 64 as other', async () => {
    const meter = new MemoryMeter();
    const client = await open(methods, { guards: [clientVersionGuard(meter)] });
    await callUnary(client, putPath, emptyPut);
    await callUnary(client, putPath, emptyPut, metadataOf({ 'client-api-version': '3.6.1' }));
    await drainStream(client.makeServerStreamRequest(snapshotPath, same, same, SnapshotRequest.encode({})));
    for (let i = 0; i < 70; i++) {
      await callUnary(client, putPath, emptyPut, metadataOf({ 'client-api-version': `v${i}` }));
    }
    expect(meter.nonZero).toMatchObject({
      'etcd_server_client_requests_total unary unknown': 1,
      'etcd_server_client_requests_total unary 3.6.1': 1,
      'etcd_server_client_requests_total stream unknown': 1,
      'etcd_server_client_requests_total unary v61': 1,
      'etcd_server_client_requests_total unary other': 8,
    });
  });

  test('always rejects a client version that is not UTF-8, without counting it', () => {
    const meter = new MemoryMeter();
    const guard = clientVersionGuard(meter);
    const call = { metadata: { get: () => 'v\xff' } } as unknown as ServerCall;
    const [method] = methods as [ServiceMethod];
    for (let i = 0; i < 2; i++) expect(guard(call, method, {})?.code).toBe('invalidClientApiVersion');
    expect(meter.nonZero).toEqual({});
  });

  test('rejects only calls that require a leader while there is none', async () => {
    const clock = new ManualClock();
    const monitor = new LeaderMonitor({ clock, electionMs: 1_000, leaderlessSinceMs: () => Number.NEGATIVE_INFINITY });
    const client = await open(methods, { guards: [monitor.guard] });
    const rejected = await failureOf(callUnary(client, putPath, emptyPut, metadataOf({ hasleader: 'true' })));
    expect(rejected).toMatchObject({ code: status.UNAVAILABLE, details: 'etcdserver: no leader' });
    await callUnary(client, putPath, emptyPut);
    await callUnary(client, putPath, emptyPut, metadataOf({ hasleader: 'false' }));
  });

  test('accepts calls that require a leader during the grace period after losing it', async () => {
    const clock = new ManualClock();
    const lostMs = clock.nowMs();
    const monitor = new LeaderMonitor({ clock, electionMs: 1_000, leaderlessSinceMs: () => lostMs });
    const client = await open(methods, { guards: [monitor.guard] });
    const put = (): Promise<unknown> => callUnary(client, putPath, emptyPut, metadataOf({ hasleader: 'true' }));
    clock.advance(1_999);
    await put();
    clock.advance(1);
    expect(await failureOf(put())).toMatchObject({ details: 'etcdserver: no leader' });
  });

  test('closes only streams that require a leader after three election timeouts without one', async () => {
    const clock = new ManualClock();
    let hasLeader = true;
    const leaderlessSinceMs = (): number | undefined => (hasLeader ? undefined : 0);
    const monitor = new LeaderMonitor({ clock, electionMs: 1_000, leaderlessSinceMs });
    monitor.start();
    const letGo: string[] = [];
    const opened = new Deferred<void>();
    let streams = 0;
    const client = await open(
      serviceHandlers(services.lease, {
        leaseKeepAlive: (_requests, call, stream) => {
          const name = call.metadata.get('name') ?? '';
          call.onCancel(() => letGo.push(name));
          stream.sendHeaders();
          if (++streams === 2) opened.resolve();
        },
      }),
      { guards: [monitor.guard], keepers: [monitor] },
    );
    const asks = client.makeBidiStreamRequest(
      keepAlivePath,
      same,
      same,
      metadataOf({ hasleader: 'true', name: 'asks' }),
    );
    const stays = client.makeBidiStreamRequest(keepAlivePath, same, same, metadataOf({ name: 'stays' }));
    const asksEnd = drainStream(asks);
    stays.on('error', () => {});
    await opened.promise;
    hasLeader = false;
    clock.advance(1_000);
    clock.advance(1_000);
    hasLeader = true;
    clock.advance(1_000);
    hasLeader = false;
    clock.advance(1_000);
    clock.advance(1_000);
    expect(letGo).toEqual([]);
    clock.advance(1_000);
    expect(letGo).toEqual(['asks']);
    expect((await asksEnd).code).toBe(status.UNAVAILABLE);
    monitor.stop();
  });
});

test('discards the status of a handler whose stream a keeper has failed, without logging an error', async () => {
  let abort: (error: KvError) => void;
  const keep = (_call: ServerCall, end: typeof abort): undefined => {
    abort = end;
  };
  const handlers = serviceHandlers(services.lease, {
    leaseKeepAlive: (_requests, _call, stream) => {
      abort(new KvError('noLeader'));
      stream.fail(new KvError('stopped'));
      stream.end();
    },
  });
  const call = (await open(handlers, { keepers: [{ keep }] })).makeBidiStreamRequest(keepAlivePath, same, same);
  expect(await drainStream(call)).toEqual({ messages: 0, code: status.UNAVAILABLE });
  expect(served!.logger.lines).toEqual([]);
});

test('sends only the first of two failures of a stream, without logging an error', async () => {
  const handlers = serviceHandlers(services.lease, {
    leaseKeepAlive: (_requests, _call, stream) => {
      stream.fail(new KvError('stopped'));
      stream.fail(new KvError('permissionDenied'));
    },
  });
  const call = (await open(handlers, {})).makeBidiStreamRequest(keepAlivePath, same, same);
  expect(await drainStream(call)).toEqual({ messages: 0, code: status.UNAVAILABLE });
  expect(served!.logger.lines).toEqual([]);
});
