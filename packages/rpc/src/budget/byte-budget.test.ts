/** The rule of the byte budget, and how the transports apply it. */
import { silentLogger } from '@quorate/base';
import { ManualClock as VirtualClock } from '@quorate/base/testing';
import { type Codec, kvErrors, kvService, PutResponse, Status, services } from '@quorate/proto';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { RpcConnection } from '../client-api.ts';
import type { RpcStatus } from '../error-status.ts';
import { serveGateway } from '../gateway/testing/served.ts';
import { connectH2 } from '../h2/client/client-connection.ts';
import { h2Limits, initialWindowOf, limitsWithin } from '../h2/connection-limits.ts';
import { ErrorCode } from '../h2/frames.ts';
import { dataFrame, grpcFields, headersFrame, RawClient, uint32 } from '../h2/testing/raw-client.ts';
import type { Admission, IncomingCall } from '../server-options.ts';
import type { Reply, ServerCall, ServerStream, ServiceMethod } from '../service.ts';
import { serviceHandlers } from '../service-table.ts';
import { budgetOf } from '../testing/budget.ts';
import { callUnary, ManualClock, realClock, Served } from '../testing/served.ts';
import { Account, type ByteBudget } from './byte-budget.ts';
import { CallMemory, callOverheadBytes } from './call-memory.ts';
import { stallCheckMs } from './pool.ts';

const lockPath = services.lock.methods.lock.path;
const putPath = kvService.methods.put.path;
const mib = 1024 * 1024;
const eventually = (check: () => void): Promise<void> => vi.waitFor(check, { timeout: 20_000, interval: 5 });

const open = (budget: ByteBudget, evict = (): void => {}): Account => new Account(budget, false, evict);
const callOn = (account: Account): CallMemory => new CallMemory(account, true);

describe('the rule', () => {
  function setUp() {
    const clock = new VirtualClock();
    const budget = budgetOf(clock, 12 * mib, {
      largeResponseBytes: 70 * mib,
      listBytesMax: 78 * mib,
      responseBytesMax: 52 * mib,
    });
    const log: string[] = [];
    const wait = (account: Account, name: string, bytes = mib): CallMemory => {
      const call = callOn(account);
      call.reserve(bytes, () => log.push(name));
      return call;
    };
    const hold = (account: Account, bytes: number): CallMemory => {
      const call = callOn(account);
      call.sent(bytes);
      return call;
    };
    return { clock, budget, log, wait, hold };
  }

  test.for([
    [1, 6],
    [2, 4],
    [3, 2],
  ] as const)('%d connections get at least %d MiB of 12 each, and leave some free', ([count, each]) => {
    const { clock, budget, wait } = setUp();
    const accounts = Array.from({ length: count }, () => open(budget));
    for (const account of accounts) for (let i = 0; i < 20; i++) wait(account, '');
    clock.advance(0);
    for (const { responses } of accounts) expect(responses.usedBytes / mib - each).toBeOneOf([0, 1]);
    expect(callOn(open(budget)).tryReserve(mib)).toBe(true);
  });

  test.for([32, 128])('one connection can queue 8,000 large requests for a pool of %d MiB', (size) => {
    const account = open(budgetOf(new VirtualClock(), size * mib));
    const queuedBytes = initialWindowOf(limitsWithin(h2Limits, size * mib)) + callOverheadBytes;
    expect(account.isOverloaded(account.requests, 8_000 * queuedBytes)).toBe(false);
  });

  test('a light connection proceeds beyond the hard limit, and a heavy one is rejected', () => {
    const { budget } = setUp();
    const heavy = open(budget);
    callOn(heavy).acceptRequest(50 * mib);
    expect(callOn(heavy).tryAdmit(1)).toBe(false);
    expect(() => callOn(heavy).acceptRequest(1)).toThrow(kvErrors.tooManyRequests.message);
    expect(callOn(open(budget)).acceptRequest(60_000)).toBe(true);
  });

  test('waiters that make no progress evict stalled clients, and never fail', () => {
    const { clock, budget, log, wait, hold } = setUp();
    const heavy = open(budget, () => void (log.includes('evict') || log.push('evict')));
    const calls = Array.from({ length: 12 }, () => hold(heavy, mib));
    wait(open(budget), 'started');
    clock.advance(60_000);
    for (const call of calls) call.close();
    clock.advance(0);
    expect(log).toEqual(['evict', 'started']);
  });

  test('busy connections with small responses do not starve a larger one', () => {
    const { clock, budget, log, wait } = setUp();
    const running: CallMemory[] = [];
    const read = (account: Account): void => {
      const call = callOn(account);
      call.reserve(mib / 8, () => running.push(call));
    };
    const accounts = Array.from({ length: 10 }, () => open(budget));
    for (let i = 0; i < 20; i++) accounts.forEach(read);
    clock.advance(0);
    wait(open(budget), 'larger', 1.5 * mib);
    for (let elapsedMs = 0; elapsedMs < 2 * stallCheckMs; elapsedMs += 20) {
      const call = running.shift()!;
      call.close();
      read(call.account);
      clock.advance(20);
    }
    expect(log).toEqual(['larger']);
    expect(budget.responses.takePeakBytes()).toBeLessThan(13.5 * mib);
  });

  test('a slow download delays no ordinary response, and large ones briefly if there is memory', () => {
    const { clock, budget, log, wait, hold } = setUp();
    hold(open(budget), 60 * mib);
    const fits = (bytes: number): boolean => callOn(open(budget)).tryReserve(bytes);
    expect([100_000, mib, 8 * mib].map(fits)).toEqual([true, true, false]);
    const first = wait(open(budget), 'first', 8 * mib);
    clock.advance(2 * stallCheckMs);
    expect(log).toEqual(['first']);
    first.close();
    expect([20 * mib, 8 * mib].map(fits)).toEqual([false, true]);
  });

  test('smaller lists do not starve the largest one', () => {
    const { clock, budget, log, wait, hold } = setUp();
    const first = hold(open(budget), 10 * mib);
    const largest = wait(open(budget), 'largest', 78 * mib);
    expect(callOn(open(budget)).tryReserve(10 * mib)).toBe(false);
    wait(open(budget), 'later', 10 * mib);
    for (const call of [first, largest]) {
      clock.advance(0);
      log.push('|');
      call.close();
    }
    clock.advance(0);
    expect(log).toEqual(['|', 'largest', '|', 'later']);
  });

  test('the largest list leaves capacity for the responses of writes, and for calls of its connection', () => {
    const { budget, hold } = setUp();
    const account = open(budget);
    expect(budget.immediateResponseBytes).toBe(52 * mib);
    hold(account, 78 * mib);
    expect([budget.immediateResponseBytes, account.isOverloaded(account.requests, 1)]).toEqual([22.5 * mib, false]);
    hold(account, 50 * mib);
    expect(budget.immediateResponseBytes).toBe(budget.sizes.lightBytes);
  });

  test('waiters start when the budget grows', () => {
    const { clock, budget, log, wait, hold } = setUp();
    hold(open(budget), 60 * mib);
    wait(open(budget), 'started', 20 * mib);
    clock.advance(60_000);
    log.push('resized');
    budget.resize({ ...budget.sizes, largeResponseBytes: 80 * mib });
    clock.advance(0);
    expect(log).toEqual(['resized', 'started']);
  });
});

describe('over HTTP/2', () => {
  const same = (bytes: Buffer): Buffer => bytes;
  const raw = { encode: same, decode: same } as Codec<Buffer> as Codec<unknown>;

  /**
   * Serves `/t/Hold`, Put and the parked Lock method, which respond when the test says so, `/t/Echo`, and the
   * stream `/t/Flood`. A forwarding server limits a connection from its first `/t/Hold` call.
   */
  async function setUp(isForwarding = false) {
    const clock = new ManualClock();
    const budget = budgetOf(clock, 4 * mib);
    const held: Reply<Buffer>[] = [];
    const accounts: Account[] = [];
    const hold = (_: Buffer, { memory }: ServerCall, reply: Reply<Buffer>): void => {
      accounts.push(memory!.account);
      held.push(reply);
    };
    const method = (kind: string, name: string, handler: unknown): ServiceMethod =>
      ({ kind, path: `/t/${name}`, request: raw, response: raw, handler }) as ServiceMethod;
    const methods = [
      method('unary', 'Hold', hold),
      ...[lockPath, putPath].map((path) => ({ ...method('unary', '', hold), path })),
      method('unary', 'Echo', (request: Buffer, _call: unknown, reply: Reply<Buffer>) => reply.ok(request)),
      method('serverStream', 'Flood', (_: Buffer, _call: unknown, out: ServerStream<Buffer>) => {
        for (let i = 0; i < 100; i++) out.send(Buffer.alloc(50_000));
      }),
    ];
    const admit = ({ path }: IncomingCall): Admission => (path === '/t/Hold' ? { budget } : {});
    const served = await Served.open(
      methods,
      isForwarding ? { admit, isEmbedded: true, receiveBytesMax: 64 * mib } : { budget },
    );
    onTestFinished(() => served.close());
    const connect = (uploadsMax = h2Limits.uploadsMax): RpcConnection => {
      const options = { host: '127.0.0.1', port: served.port, clock: realClock, logger: silentLogger };
      const limits = { receiveBytesMax: mib, keepalive: { intervalMs: 0, timeoutMs: 0 }, connectTimeoutMs: 60_000 };
      const connection = connectH2({ ...options, ...limits }, { ...h2Limits, streamWindowBytes: 65_535, uploadsMax });
      onTestFinished(() => connection.close());
      return connection;
    };
    const usedBytes = (): number[] => [budget.requests.totalBytes, budget.totalResponseBytes];
    return { accounts, clock, budget, held, served, connect, usedBytes };
  }

  test.for(['built-in', 'grpc-js'])('large requests of a %s client wait, and small ones pass them', async (kind) => {
    const { budget, held, served, connect, usedBytes } = await setUp();
    const client = kind === 'grpc-js' ? served.client() : connect();
    const call = (path: string, request: Buffer): Promise<Buffer> =>
      'unary' in client ? client.unary(path, request, 60_000) : callUnary(client, path, request);
    const calls = Promise.all(Array.from({ length: 20 }, () => call('/t/Hold', Buffer.alloc(500_000))));
    await eventually(() => expect([held.length, budget.requests.waiterCount]).toEqual([4, 16]));
    expect(String(await call('/t/Echo', Buffer.from('small')))).toBe('small');
    for (let i = 0; i < 20; i++) {
      await eventually(() => expect(held.length).toBe(Math.min(i + 4, 20)));
      held[i]!.ok(Buffer.alloc(0));
    }
    await calls;
    expect(usedBytes()).toEqual([0, 0]);
  });

  test('a write that exceeds the window only by its prefix is admitted before later ones', async () => {
    const { budget, held, connect } = await setUp();
    const connection = connect();
    await connection.unary('/t/Echo', Buffer.alloc(0), 60_000);
    const windowBytes = initialWindowOf(limitsWithin(h2Limits, budget.sizes.requestBytes));
    const sizes = [500_000, windowBytes - 1, ...Array<number>(8).fill(500_000)];
    const calls = Promise.all(sizes.map((size) => connection.unary(putPath, Buffer.alloc(size), 60_000)));
    for (let i = 0; i < sizes.length; i++) {
      await eventually(() => expect(held.length).toBeGreaterThan(i));
      held[i]!.ok(Buffer.of(i));
    }
    expect([...Buffer.concat(await calls)]).toEqual([...sizes.keys()]);
  });

  test('forwarded requests wait in their own process, and other connections have no limit', async () => {
    const { budget, held, connect } = await setUp(true);
    const [connection, pool] = [connect(), budget.requests];
    const first = connection.unary('/t/Hold', Buffer.alloc(mib), 60_000);
    await connection.unary('/t/Echo', Buffer.alloc(0), 60_000);
    const calls = Array.from({ length: 1_000 }, () => connection.unary('/t/Hold', Buffer.alloc(20_000), 60_000));
    await eventually(() => expect([held.length, pool.waiterCount]).toEqual([50, 256]));
    expect(String(await connection.unary('/t/Echo', Buffer.from('small'), 60_000))).toBe('small');
    const other = connect();
    await Promise.all([1, 2, 3, 4].map(() => other.unary('/t/Echo', Buffer.alloc(mib), 60_000)));
    expect(pool.waiterCount).toBe(256);
    for (let done = 0; done <= 1_000; ) {
      await eventually(() => expect(held.length).toBeGreaterThan(done));
      while (done < held.length) held[done++]!.ok(Buffer.alloc(0));
    }
    await Promise.all([first, ...calls]);
    expect(pool.totalBytes).toBe(0);
  });

  test('a forwarded request beyond the hard limit is rejected before it is read', async () => {
    const { budget, held, connect } = await setUp(true);
    const call = connect().unary('/t/Hold', Buffer.alloc(17 * mib), 60_000);
    await expect(call).rejects.toThrow(kvErrors.requestTooLarge.message);
    expect([held.length, budget.requests.usedBytes]).toEqual([0, 0]);
  });

  test('a frozen process is disconnected, and only once another one waits for its memory', async () => {
    const { accounts, clock, budget, held, connect } = await setUp(true);
    const listener = { onMessage: () => {}, onEnd: vi.fn() };
    const connection = connect();
    connection.openWithRequest('/t/Hold', Buffer.alloc(0), listener).pause();
    await eventually(() => expect(held).toHaveLength(1));
    held[0]!.ok(Buffer.alloc(4 * mib));
    await connection.unary('/t/Echo', Buffer.alloc(0), 60_000);
    const start = vi.fn();
    new CallMemory(accounts[0]!, false).reserve(2 * mib, start);
    for (let i = 0; i < 10; i++) clock.advance(stallCheckMs);
    await connection.unary('/t/Echo', Buffer.alloc(0), 60_000);
    expect([listener.onEnd.mock.calls, start.mock.calls]).toEqual([[], []]);

    callOn(open(budget)).reserve(2 * mib, start);
    for (let i = 0; i < 3; i++) clock.advance(stallCheckMs);
    await eventually(() => expect(listener.onEnd.mock.calls[0]?.[0].code).toBe(Status.UNAVAILABLE));
  });

  test('the stalled upload of a paused client is reset only once another client waits', async () => {
    const { clock, budget, served } = await setUp();
    const client = await RawClient.open(served.port);
    onTestFinished(() => client.close());
    const prefix = Buffer.concat([Buffer.of(0), uint32(mib)]);
    for (const id of [1, 3]) client.send(headersFrame(id, grpcFields('/t/Hold')), dataFrame(id, prefix));
    await client.settle();
    for (let i = 0; i < 10; i++) clock.advance(stallCheckMs);
    expect([budget.requests.waiterCount, budget.parked.usedBytes]).toEqual([1, 0]);
    callOn(open(budget)).acceptRequest(3 * mib);
    callOn(open(budget)).waitForRequest(mib, 0, () => {});
    for (let i = 0; i < 3; i++) clock.advance(stallCheckMs);
    expect(await client.resetCode(1)).toBe(ErrorCode.internalError);
  });

  test('parked calls do not delay other requests, and have a separate limit', async () => {
    const { budget, held, connect, usedBytes } = await setUp();
    const connection = connect();
    const errors: string[] = [];
    for (let i = 0; i < 12; i++)
      connection.unary(lockPath, Buffer.alloc(mib), 60_000).catch((it) => errors.push(it.message));
    await eventually(() => expect([held.length, errors]).toEqual([11, [kvErrors.tooManyRequests.message]]));
    expect(await connection.unary('/t/Echo', Buffer.alloc(500_000), 60_000)).toHaveLength(500_000);
    for (const reply of held) reply.ok(Buffer.alloc(0));
    await eventually(() => expect([...usedBytes(), budget.parked.usedBytes]).toEqual([0, 0, 0]));
  });

  test('a flood is rejected at the hard limit, and its memory is released once its handlers respond', async () => {
    const { held, connect, usedBytes } = await setUp();
    const heavy = connect(Number.POSITIVE_INFINITY);
    const errors = new Set<string>();
    await heavy.unary('/t/Echo', Buffer.alloc(0), 60_000);
    heavy.unary('/t/Hold', Buffer.alloc(mib), 60_000).catch(() => {});
    for (let i = 0; i < 1_200; i++)
      heavy.unary('/t/Hold', Buffer.alloc(9_000), 60_000).catch((it) => errors.add(it.message));
    await eventually(() => expect([...errors]).toEqual([kvErrors.tooManyRequests.message]));
    expect(String(await connect().unary('/t/Echo', Buffer.from('light'), 60_000))).toBe('light');
    heavy.close();
    await eventually(() => expect(usedBytes()[0]).toBeLessThanOrEqual(2 * mib));
    expect(usedBytes()[0]).toBeGreaterThan(mib);
    for (const reply of held) reply.ok(Buffer.alloc(0));
    expect(usedBytes()).toEqual([0, 0]);
  });

  test('a stream that is not read is reset only once other calls wait for its memory', async () => {
    const { clock, budget, connect, usedBytes } = await setUp();
    const connection = connect();
    const statuses: RpcStatus[] = [];
    const listener = { onMessage: () => {}, onEnd: (end: RpcStatus) => void statuses.push(end) };
    connection.openWithRequest('/t/Flood', Buffer.alloc(0), listener).pause();
    await connection.unary('/t/Echo', Buffer.alloc(0), 60_000);
    clock.advance(60_000);
    expect(usedBytes()[1]).toBeGreaterThan(4 * mib);
    const start = vi.fn();
    callOn(open(budget)).reserve(mib, start);
    clock.advance(3 * stallCheckMs);
    await eventually(() => expect(statuses[0]?.message).toContain('RST_STREAM'));
    await eventually(() => expect(start).toHaveBeenCalledOnce());
    expect(String(await connection.unary('/t/Echo', Buffer.from('open'), 60_000))).toBe('open');
  });
});

test('the gateway reads a large body only when it fits', async () => {
  const budget = budgetOf(new ManualClock(), mib / 2);
  const held: Reply<PutResponse>[] = [];
  const methods = serviceHandlers(kvService, { put: (_request, _call, reply) => void held.push(reply) });
  const served = await serveGateway(methods, mib, budget);
  onTestFinished(() => served.close());
  const body = JSON.stringify({ key: 'YQ==', value: Buffer.alloc(150_000).toString('base64') });
  const responses = Array.from({ length: 5 }, () =>
    served.ask('/v3/kv/put', body, { 'content-length': `${body.length}` }),
  );
  await eventually(() => expect([held.length, budget.requests.waiterCount]).toEqual([2, 3]));
  for (let i = 0; i < 5; i++) {
    await eventually(() => expect(held.length).toBeGreaterThan(i));
    held[i]!.ok(PutResponse.create());
  }
  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual([200, 200, 200, 200, 200]);
  await eventually(() => expect(budget.totalBytes).toBe(0));
});
