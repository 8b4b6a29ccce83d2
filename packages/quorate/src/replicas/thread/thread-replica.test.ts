/** Runs both ends of the protocol in one thread, over a port whose directions can be blocked. */
import { setMaxListeners } from 'node:events';
import { CorruptionError, FatalError, type LogFields, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { ClosedError, RpcError } from '@quorate/client';
import type { Attempt } from '@quorate/client/internal';
import type { Replica } from '@quorate/fleet';
import { KeyValue, PutResponse, ResponseHeader, Status, services } from '@quorate/proto';
import type { Reply, ServerCall, ServerStream, ServiceMethod } from '@quorate/rpc';
import { tableSource } from '@quorate/runtime';
import { MemberChannel, MemberMemory, rawMethod } from '@quorate/server';
import { describe, expect, test, vi } from 'vitest';
import type { Batch } from './frames.ts';
import { streamWindowBytes } from './protocol.ts';
import { writeWindowBytes } from './thread-channel.ts';
import { type HostContext, ThreadHost, unreadLogsMax } from './thread-host.ts';
import { type ThreadListener, ThreadReplica } from './thread-replica.ts';

const putPath = services.kv.methods.put.path;
const mib = 1024 * 1024;
const noLimits: Attempt = { timeoutMs: undefined, signal: undefined, metadata: {} };
const failureOf = (call: Promise<unknown>): Promise<unknown> => call.then(undefined, (error: unknown) => error);

/** One direction of the port. */
class Queue {
  isBlocked = false;
  sentCount = 0;
  readonly batches: Batch[] = [];

  readonly post = (batch: Batch): void => {
    this.sentCount++;
    this.batches.push(structuredClone(batch, { transfer: [batch[0].buffer] }));
  };

  get queuedBytes(): number {
    return this.batches.reduce((sum, [frames]) => sum + frames.length, 0);
  }

  deliverTo(receiver: Pick<ThreadListener, 'receive'>): void {
    if (!this.isBlocked) for (const batch of this.batches.splice(0)) receiver.receive(batch);
  }
}

/** `startupMs` delays the thread's first batch. */
async function connect(
  methods: readonly ServiceMethod[] = [],
  { startupMs = 0, isInspected = false, memoryLimitBytes = Number.POSITIVE_INFINITY } = {},
) {
  const clock = new ManualClock();
  const { budget } = new MemberMemory(clock, { limitBytes: 64 * mib });
  const channel = new MemberChannel(methods, { clock, logger: silentLogger, budget });
  const status = { memberId: 1n, clusterId: 2n, leader: 0n, clientPorts: [], metricsPorts: [] };
  const steps: string[] = [];
  const served: Replica = {
    channel,
    get status() {
      return { ...status };
    },
    compacted: () => new Promise(() => {}),
    close: async () => void steps.push('closed'),
  };
  const [toThread, toApplication] = [new Queue(), new Queue()];
  let context!: HostContext;
  const host = new ThreadHost({
    clock,
    port: { post: toApplication.post, afterTurn: (fn) => clock.soon(fn) },
    hasLogger: true,
    start: async (given) => {
      context = given;
      return served;
    },
    release: async () => void steps.push('released'),
  });

  const logged: [string, LogFields | undefined][] = [];
  const log = (message: string, fields?: LogFields): void => void logged.push([message, fields]);
  const logger = { ...silentLogger, info: log, warn: log, error: log };
  const broken = new AbortController();
  let listener!: ThreadListener;
  const starting = ThreadReplica.start({
    clock,
    tableSource: tableSource(),
    memoryLimitBytes,
    logs: { logger, notices: logger, peers: logger, opened: () => {} },
    stop: new AbortController().signal,
    broken: broken.signal,
    onFatal: (error) => broken.abort(error),
    onWait: () => {},
    startThread: (given) => {
      listener = given;
      const terminate = async (): Promise<void> => void steps.push('terminated');
      return { post: toThread.post, unref: () => void steps.push('unref'), terminate, isInspected: () => isInspected };
    },
  });
  /** Advances the clock, and then delivers messages for a number of round trips. */
  const run = async (ms = 0, rounds = 4): Promise<void> => {
    await clock.run(ms);
    for (let i = 0; i < rounds; i++) {
      toThread.deliverTo(host);
      await clock.run(0);
      toApplication.deliverTo(listener);
      await clock.run(0);
    }
  };
  await run(startupMs);
  const replica = await starting;
  const parts = { clock, replica, context, listener, status, budget, broken: broken.signal };
  return { ...parts, run, toThread, toApplication, logged, steps };
}

/** A unary method that keeps its calls for the test to respond to. */
function manualMethod(path: string) {
  const calls: { request: Buffer; call: ServerCall; reply: Reply<Buffer> }[] = [];
  const handler = (request: Buffer, call: ServerCall, reply: Reply<Buffer>): void =>
    void calls.push({ request, call, reply });
  return { calls, method: rawMethod(path, { kind: 'unary', handler }) };
}

describe('calls', () => {
  test('the calls of one turn take one message in each direction', async () => {
    const echo = rawMethod('/echo', { kind: 'unary', handler: (request, _call, reply) => reply.encoded(request) });
    const { replica, run, toThread, toApplication } = await connect([echo]);
    const before = [toThread.sentCount, toApplication.sentCount];
    const texts = Array.from({ length: 100 }, (_, i) => String(i));
    const responses = Promise.all(texts.map((text) => replica.channel.unary('/echo', Buffer.from(text), noLimits)));
    await run();
    expect((await responses).map(String)).toEqual(texts);
    expect([toThread.sentCount - before[0]!, toApplication.sentCount - before[1]!]).toEqual([1, 1]);
  });

  /** Returns the responses of calls that share a batch. Each equals its request. */
  async function echoed(path: string, requests: readonly Buffer[]): Promise<Buffer[]> {
    const echo = rawMethod(path, { kind: 'unary', handler: (request, _call, reply) => reply.encoded(request) });
    const { replica, run } = await connect([echo]);
    const responses = Promise.all(requests.map((request) => replica.channel.unary(path, request, noLimits)));
    await run();
    return responses;
  }

  test.each([{ sizes: [10] }, { sizes: [10, 10] }, { sizes: [10_000, 10_000, 10] }])(
    'transferring the first of the responses $sizes moves it, and leaves the others intact',
    async ({ sizes }) => {
      const requests = sizes.map((size) => Buffer.alloc(size));
      const received = await echoed('/echo', requests);
      structuredClone(received[0], { transfer: [received[0]!.buffer as ArrayBuffer] });
      expect(received.map(({ length }) => length)).toEqual(sizes.with(0, 0));
    },
  );

  test('the response of a write is copied out of its batch only if it has more than a header', async () => {
    const header = ResponseHeader.create({ revision: 2 });
    const plain = PutResponse.encode(PutResponse.create({ header }));
    const prevKv = KeyValue.create({ value: Buffer.from('old') });
    const withValue = PutResponse.encode(PutResponse.create({ header, prevKv }));
    const received = await echoed(putPath, [plain, withValue, plain]);
    expect(received.map(({ buffer }) => buffer === received[0]!.buffer)).toEqual([true, false, true]);
  });

  test.each([putPath, '/read'])('a large response of %s is posted before its turn ends', async (path) => {
    const { calls, method } = manualMethod(path);
    const { replica, run, toApplication } = await connect([method]);
    const response = replica.channel.unary(path, Buffer.alloc(0), noLimits);
    await run();
    calls[0]!.reply.encoded(Buffer.alloc(100_000));
    expect(toApplication.batches.length).toBe(1);
    await run();
    expect((await response).length).toBe(100_000);
  });

  test('a caller resumes with a status that is as new as its response', async () => {
    const { calls, method } = manualMethod('/move');
    const { replica, run, status } = await connect([method]);
    const leader = replica.channel.unary('/move', Buffer.alloc(0), noLimits).then(() => replica.status.leader);
    await run();
    status.leader = 7n;
    calls[0]!.reply.pieces([Buffer.alloc(1), Buffer.alloc(1)]);
    await run();
    expect(await leader).toBe(7n);
  });

  test('a deadline does not wait for the thread, which cancels the call later', async () => {
    const { calls, method } = manualMethod('/wait');
    const { replica, run, toThread } = await connect([method]);
    toThread.isBlocked = true;
    const failure = failureOf(replica.channel.unary('/wait', Buffer.alloc(0), { ...noLimits, timeoutMs: 50 }));
    await run(50);
    expect(await failure).toMatchObject({ status: Status.DEADLINE_EXCEEDED, sent: true });
    toThread.isBlocked = false;
    await run();
    expect(calls.map(({ call }) => call.cancelled)).toEqual([true]);
  });

  test('writes beyond the window wait in order, and one that times out there is never sent', async () => {
    const applied: number[] = [];
    const handler = (request: Buffer, _call: ServerCall, reply: Reply<Buffer>): void => {
      applied.push(request[0]!);
      reply.encoded(Buffer.alloc(0));
    };
    const { replica, run, toThread } = await connect([rawMethod(putPath, { kind: 'unary', handler })]);
    const put = (byte: number, sizeBytes: number, timeoutMs?: number): Promise<unknown> =>
      failureOf(replica.channel.unary(putPath, Buffer.alloc(sizeBytes, byte), { ...noLimits, timeoutMs }));
    toThread.isBlocked = true;
    const numbers = Array.from({ length: 50 }, (_, i) => i);
    for (const i of numbers) void put(i, i % 2 === 0 ? mib : 1);
    const late = put(99, 1, 10);
    await run(10);
    expect(toThread.queuedBytes).toBeLessThan(writeWindowBytes + mib);
    expect(await late).toMatchObject({ status: Status.DEADLINE_EXCEEDED, sent: false });
    toThread.isBlocked = false;
    await run();
    expect(applied).toEqual(numbers);
  });

  /** Connects to a thread that is stalled at first, and records the first byte of each request that it runs. */
  async function stalled(path: string) {
    const served: number[] = [];
    const handler = (request: Buffer, _call: ServerCall, reply: Reply<Buffer>): void => {
      served.push(request[0]!);
      reply.encoded(Buffer.alloc(0));
    };
    const connected = await connect([rawMethod(path, { kind: 'unary', handler })]);
    connected.toThread.isBlocked = true;
    const start = (byte: number, limits: Partial<Attempt> = {}): Promise<unknown> =>
      failureOf(connected.replica.channel.unary(path, Buffer.alloc(mib, byte), { ...noLimits, ...limits }));
    return { ...connected, served, start };
  }
  const fillingWindow = Array.from({ length: writeWindowBytes / mib }, (_, i) => i);

  test.each([putPath, '/read'])('calls of %s that time out do not pile up for a stalled thread', async (path) => {
    const { run, toThread, served, start } = await stalled(path);
    for (const round of [1, 2]) {
      toThread.isBlocked = true;
      let last: Promise<unknown> | undefined;
      for (let i = 0; i < 40; i++) {
        if (i === 20) void start(100 + round);
        last = start(i, { timeoutMs: 10 });
        await run(10);
      }
      expect(toThread.queuedBytes).toBeLessThan(writeWindowBytes + mib);
      expect(await last).toMatchObject({ status: Status.DEADLINE_EXCEEDED, sent: false });
      toThread.isBlocked = false;
      await run();
      expect(served.splice(0)).toEqual([...fillingWindow, 100 + round]);
    }
  });

  test('an abort sends none of the waiting writes that share its signal', async () => {
    const { run, toThread, served, start } = await stalled(putPath);
    const controller = new AbortController();
    setMaxListeners(0, controller.signal);
    for (let i = 0; i < 40; i++) void start(i, { signal: controller.signal });
    void start(100);
    controller.abort();
    void start(101);
    toThread.isBlocked = false;
    await run();
    expect(served).toEqual([...fillingWindow, 100, 101]);
  });

  test('a read that waits behind canceled calls is sent before a later write', async () => {
    const served: string[] = [];
    const methods = ['/read', putPath].map((path) =>
      rawMethod(path, { kind: 'unary', handler: () => void served.push(path) }),
    );
    const { replica, run } = await connect(methods);
    const controller = new AbortController();
    const aborted = { ...noLimits, signal: controller.signal };
    void failureOf(replica.channel.unary('/other', Buffer.alloc(writeWindowBytes), aborted));
    controller.abort();
    for (const { path } of methods) void replica.channel.unary(path, Buffer.alloc(1), noLimits);
    await run();
    expect(served).toEqual(['/read', putPath]);
  });

  test('a waiting write is not sent after its deadline, even if its timer is late', async () => {
    const { clock, run, toThread, served, start } = await stalled(putPath);
    for (const i of fillingWindow) void start(i);
    const late = start(99, { timeoutMs: 10 });
    void start(100);
    const lateClock = vi.spyOn(clock, 'nowMs').mockReturnValue(clock.nowMs() + 10);
    toThread.isBlocked = false;
    await run();
    lateClock.mockRestore();
    await run(10);
    expect(await late).toMatchObject({ status: Status.DEADLINE_EXCEEDED, sent: false });
    expect(served).toEqual([...fillingWindow, 100]);
  });

  test('a memory limit shrinks the window of writes', async () => {
    const { replica, run, toThread } = await connect([], { memoryLimitBytes: 256 * mib });
    toThread.isBlocked = true;
    for (let i = 0; i < 20; i++) void replica.channel.unary(putPath, Buffer.alloc(mib), noLimits);
    await run();
    expect(Math.round(toThread.queuedBytes / mib)).toBe(8);
  });
});

describe('a blocked application', () => {
  test('holds back its streams, which resume without a gap', async () => {
    const count = 1_000;
    const handler = (_request: Buffer, _call: ServerCall, stream: ServerStream<Buffer>): void => {
      let next = 0;
      const send = (): void => {
        while (next < count) if (!stream.sendEncoded(Buffer.from(String(next++).padEnd(10_000)))) return;
        stream.end();
      };
      stream.onDrain(send);
      send();
    };
    const { replica, run, toApplication } = await connect([rawMethod('/stream', { kind: 'serverStream', handler })]);
    toApplication.isBlocked = true;
    const received: number[] = [];
    const reading = (async () => {
      for await (const message of replica.channel.serverStream('/stream', Buffer.alloc(0), noLimits))
        received.push(Number(message));
    })();
    await run();
    expect(toApplication.queuedBytes / streamWindowBytes).toBeCloseTo(1, 1);
    toApplication.isBlocked = false;
    await run(0, 30);
    await reading;
    expect(received).toEqual(Array.from({ length: count }, (_, i) => i));
  });

  test('keeps its responses in the memory budget, so that further reads wait', async () => {
    const handler = (_request: Buffer, { memory }: ServerCall, reply: Reply<Buffer>): void =>
      memory!.reserve(mib, () => reply.encoded(Buffer.alloc(mib)));
    const { replica, run, toApplication, budget } = await connect([rawMethod('/read', { kind: 'unary', handler })]);
    toApplication.isBlocked = true;
    const read = async (): Promise<number> => (await replica.channel.unary('/read', Buffer.alloc(0), noLimits)).length;
    const sizes = Promise.all(Array.from({ length: 20 }, read));
    await run();
    await run(20_000);
    expect(toApplication.queuedBytes).toBeLessThan(budget.sizes.responseBytes);
    toApplication.isBlocked = false;
    await run(0, 20);
    expect([await sizes, budget.totalResponseBytes]).toEqual([Array(20).fill(mib), 0]);
  });

  test('loses excess log messages, but not errors, and learns how many', async () => {
    const { context, run, toApplication, logged } = await connect();
    toApplication.isBlocked = true;
    const logger = context.logs.logger.with({ part: 'raft' });
    for (let i = 0; i < unreadLogsMax.info + 7; i++) logger.info('step');
    logger.error('failed', { index: 3n });
    await run();
    toApplication.isBlocked = false;
    await run();
    expect(logged.slice(unreadLogsMax.info - 1)).toEqual([
      ['step', { part: 'raft' }],
      ['failed', { part: 'raft', index: 3n }],
      [expect.stringMatching(/^dropped log messages/), { count: 7 }],
    ]);
  });

  test('is reported as stalled, and gets only the newest status', async () => {
    const { replica, context, run, toApplication, status } = await connect();
    toApplication.isBlocked = true;
    for (let leader = 1n; leader <= 20n; leader++) {
      status.leader = leader;
      await run(100, 1);
    }
    expect([toApplication.batches.length, context.applicationStallMs()]).toEqual([1, 1_900]);
    toApplication.isBlocked = false;
    await run();
    await run(100);
    expect([replica.status.leader, context.applicationStallMs()]).toEqual([20n, 0]);
  });
});

describe('a silent thread', () => {
  const warning = (silentMs: number): unknown => [expect.stringMatching(/thread is not responding/), { silentMs }];

  async function leading(options?: Parameters<typeof connect>[1]) {
    const connected = await connect([], options);
    connected.status.leader = 1n;
    await connected.run(100);
    return connected;
  }

  test('is reported once, and names no leader until it responds again', async () => {
    const { replica, run, toApplication, logged } = await leading();
    toApplication.isBlocked = true;
    await run(5_000);
    expect([replica.status.leader, logged]).toEqual([1n, []]);
    await run(30_000);
    expect([replica.status.leader, replica.status.memberId, logged]).toEqual([0n, 1n, [warning(5_000)]]);
    toApplication.isBlocked = false;
    await run();
    expect(replica.status.leader).toBe(1n);
    await run(1_000);
    expect(logged.slice(1)).toEqual([["the member's thread is responding again", expect.anything()]]);
  });

  test('is not reported under a debugger, but names no leader either', async () => {
    const { replica, clock, logged } = await leading({ isInspected: true });
    await clock.run(30_000);
    expect([replica.status.leader, logged]).toEqual([0n, []]);
  });

  test.each([
    [60_000, []],
    [61_000, [warning(60_000)]],
  ])('has more time during startup (%i ms)', async (startupMs, expected) => {
    expect((await connect([], { startupMs })).logged).toEqual(expected);
  });

  test('is not suspected while it is idle, or once it has closed', async () => {
    const { replica, run, logged } = await leading();
    for (let i = 0; i < 100; i++) await run(200, 1);
    const closed = replica.close();
    await run();
    await closed;
    await run(30_000);
    expect([replica.status.leader, logged]).toEqual([1n, []]);
  });

  test('names no leader once it has died', async () => {
    const { replica, listener, run, logged } = await leading();
    listener.exited(new Error('out of heap'));
    expect(replica.status.leader).toBe(0n);
    await run(30_000);
    expect(logged).toEqual([]);
  });
});

describe('the end of a thread', () => {
  test('closing ends the replica, the calls and then the thread', async () => {
    const { replica, run, steps } = await connect();
    const compacted = failureOf(replica.compacted());
    const closed = replica.close();
    await run();
    await closed;
    expect(steps).toEqual(['closed', 'released', 'unref', 'terminated']);
    expect(await compacted).toBeInstanceOf(ClosedError);
  });

  test('a fatal error keeps its class and its fields, and the thread lives on', async () => {
    const { replica, context, run, steps, broken } = await connect();
    const error = new CorruptionError('wal', 'bad checksum', { offset: 7 });
    context.onFatal(error);
    await run();
    await replica.close();
    expect(broken.reason).toBeInstanceOf(CorruptionError);
    const { name, message, stack } = error;
    expect(broken.reason).toMatchObject({ name, message, stack, subject: 'wal', context: { offset: 7 } });
    expect(steps).toEqual(['unref']);
  });

  test('its death fails the calls, and a close that is in progress', async () => {
    const { replica, listener, run, toThread, broken } = await connect();
    toThread.isBlocked = true;
    const call = failureOf(replica.channel.unary('/any', Buffer.alloc(0), noLimits));
    const stream = failureOf(replica.channel.bidiStream('/any', noLimits).responses.next());
    const closed = failureOf(replica.close());
    await run();
    listener.exited(new Error('out of heap'));
    expect(broken.reason).toBeInstanceOf(FatalError);
    expect(await Promise.all([call, stream, closed])).toEqual([
      expect.any(RpcError),
      expect.any(RpcError),
      broken.reason,
    ]);
  });
});
