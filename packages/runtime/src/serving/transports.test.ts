/**
 * The contract of the call lifecycle, on every transport: however a call ends, its handler stops and
 * its memory is released.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { silentLogger } from '@quorate/base';
import { ManualClock, realClock } from '@quorate/base/testing';
import { type AnyMethod, KvError, messageText, RangeResponse, services } from '@quorate/proto';
import {
  Account,
  ByteBudget,
  connectH2,
  Port,
  type Reply,
  Reservation,
  type ServerCall,
  type ServerStream,
  type ServiceMethod,
  serveDefaults,
  serveGrpcJs,
  serveH2,
} from '@quorate/rpc';
import { Gateway } from '@quorate/rpc/gateway';
import { Forwarder, MemberChannel, memorySizes } from '@quorate/server';
import { describe, expect, onTestFinished, test, vi } from 'vitest';

const timeoutMs = 600_000;
const eventually = (check: () => void): Promise<void> => vi.waitFor(check, { timeout: 30_000, interval: 2 });

/** Timers fire only when a test advances the clock, but sockets need the real event loop. */
class ServerClock extends ManualClock {
  override soon(fn: () => void): void {
    setImmediate(fn);
  }

  override wallMs(): number {
    return Date.now();
  }
}

interface Server {
  readonly methods: readonly ServiceMethod[];
  readonly clock: ServerClock;
  readonly budget: ByteBudget;
}

interface Connection {
  start(method: AnyMethod, request: unknown): void;
  disconnect(): void;
}

const logger = silentLogger;
const { receiveBytesMax } = serveDefaults;

type Connect = () => Promise<Connection>;

const transports: Readonly<Record<string, (server: Server) => Promise<Connect>>> = {
  'HTTP/2': async ({ methods, ...options }) =>
    grpcClient(await listen(serveH2(methods, { ...serveDefaults, ...options, logger }))),
  'grpc-js': async ({ methods, ...options }) =>
    grpcClient(await listen(await serveGrpcJs(methods, { ...serveDefaults, ...options, logger }))),
  'the gateway, with pipelined requests': async ({ methods, ...options }) => {
    const gateway = new Gateway(methods, { ...options, logger, receiveBytesMax });
    const port = await listen(serveH2([], { ...serveDefaults, clock: options.clock, logger }), gateway);
    return async () => {
      const socket = connect(port, '127.0.0.1').on('error', () => {});
      await once(socket.resume(), 'connect');
      const start = ({ httpPaths, request: codec }: AnyMethod, request: unknown): void => {
        const body = messageText(codec, request);
        const headers = `Host: localhost\r\nGrpc-Timeout: ${timeoutMs}m\r\nContent-Length: ${body.length}`;
        socket.write(`POST ${httpPaths![0]} HTTP/1.1\r\n${headers}\r\n\r\n${body}`);
      };
      return { start, disconnect: () => socket.destroy() };
    };
  },
  'an embedded channel': async (server) => async () => {
    const channel = channelOf(server);
    const start = ({ path, request: codec, requestStream, responseStream }: AnyMethod, request: unknown): void => {
      const [bytes, attempt] = [codec.encode(request), { metadata: {}, timeoutMs, signal: undefined }];
      if (!responseStream) channel.unary(path, bytes, attempt).catch(() => {});
      else if (requestStream) void drain(channel.bidiStream(path, attempt).responses);
      else void drain(channel.serverStream(path, bytes, attempt));
    };
    return { start, disconnect: () => channel.stop() };
  },
  "a shared directory's socket": async (server) => {
    const { clock, budget } = server;
    const { methods } = new Forwarder(channelOf(server));
    return grpcClient(await listen(serveH2(methods, { ...serveDefaults, clock, budget, logger, isEmbedded: true })));
  },
};

function channelOf({ methods, clock, budget }: Server): MemberChannel {
  return new MemberChannel(methods, { clock, logger, budget });
}

async function drain(responses: AsyncIterable<Buffer>): Promise<void> {
  try {
    for await (const _ of responses);
  } catch {
    // The tests look only at the server.
  }
}

async function listen(rpc: ReturnType<typeof serveH2>, gateway?: Gateway): Promise<number> {
  const port = await Port.listen({ clock: realClock, logger, host: '127.0.0.1', port: 0 });
  port.serve({ rpc, http: (request, response) => gateway!.serve(request, response) });
  onTestFinished(async () => {
    rpc.close();
    await port.close(0);
  });
  return port.number;
}

function grpcClient(port: number): Connect {
  const limits = { receiveBytesMax: 2 ** 30, keepalive: { intervalMs: 0, timeoutMs: 0 }, connectTimeoutMs: 60_000 };
  const listener = { onMessage: () => {}, onEnd: () => {} };
  return async () => {
    const connection = connectH2({ host: '127.0.0.1', port, clock: realClock, logger, ...limits });
    return {
      start: ({ path, request: codec }, request) =>
        void connection.openWithRequest(path, codec.encode(request), listener, { timeoutMs }),
      disconnect: () => connection.close(),
    };
  };
}

const large = Buffer.alloc(100_000, 'v');
const { put, range } = services.kv.methods;
const { lock } = services.lock.methods;
const { observe } = services.election.methods;
const { watch } = services.watch.methods;

type Out = Reply<unknown> & ServerStream<unknown>;

/** Calls that keep running until they are canceled, or the test completes them. */
const calls: Readonly<
  Record<string, { method: AnyMethod; request: object; begin?(call: ServerCall, out: Out): void }>
> = {
  'a small write': { method: put, request: { key: Buffer.from('k') } },
  'a large write': { method: put, request: { value: large } },
  'a parked call': { method: lock, request: { name: large } },
  'a read with a reservation': { method: range, request: {}, begin: ({ memory }) => void memory!.tryReserve(50_000) },
  'a read that waits for memory': {
    method: range,
    request: {},
    begin: ({ memory }) => memory!.reserve(5_000_000, () => expect.unreachable()),
  },
  'a response stream': {
    method: observe,
    request: {},
    begin: (_call, out) => void out.send(observe.response.decode(Buffer.alloc(0))),
  },
  'a bidirectional stream': { method: watch, request: {}, begin: (_call, out) => out.sendHeaders() },
};

interface Ending {
  readonly running: ReadonlyMap<ServerCall, Out>;
  readonly clock: ServerClock;
  readonly connection: Connection;
  readonly method: AnyMethod;
}

const endings: Readonly<Record<string, (ending: Ending) => void>> = {
  completes: ({ running, method }) => {
    const kv = { key: large, value: large, createRevision: 1, modRevision: 1, version: 1, lease: 0n };
    const response = method === range ? RangeResponse.create({ kvs: [kv] }) : method.response.create();
    for (const out of running.values()) method.responseStream ? out.end() : out.ok(response);
  },
  fails: ({ running }) => {
    for (const out of running.values()) out.fail(new KvError('noLeader'));
  },
  'times out': ({ clock }) => clock.advance(2 * timeoutMs),
  'loses its connection': ({ connection }) => connection.disconnect(),
};

async function setUp(transport: string, { method, begin }: Omit<(typeof calls)[string], 'request'>) {
  const clock = new ServerClock();
  const budget = new ByteBudget(clock, memorySizes(64_000_000));
  // Another client's download makes large responses wait.
  const other = new Reservation(new Account(budget, false, () => {}).largeResponses);
  other.resize(budget.sizes.largeResponseBytes);
  const running = new Map<ServerCall, Out>();
  const handler = (_request: unknown, call: ServerCall, out: Out): void => {
    running.set(call, out);
    call.onCancel(() => {
      running.delete(call);
      out.fail(new KvError('requestCanceled'));
    });
    begin?.(call, out);
  };
  const kind = method.requestStream ? 'bidi' : method.responseStream ? 'serverStream' : 'unary';
  const open = await transports[transport]!({
    methods: [{ ...method, kind, handler } as unknown as ServiceMethod],
    clock,
    budget,
  });
  const addConnection: Connect = async () => {
    const connection = await open();
    onTestFinished(() => connection.disconnect());
    return connection;
  };
  const state = () => ({
    reservedBytes: budget.totalBytes - other.bytes,
    waiters: budget.requests.waiterCount + budget.largeResponses.waiterCount,
  });
  return { running, clock, budget, connection: await addConnection(), addConnection, method, state };
}

describe.each(Object.keys(transports))('on %s', (transport) => {
  describe.each(Object.entries(calls))('%s', (_, call) => {
    test.for(Object.entries(endings))('leaves nothing behind when it %s', async ([ending, end]) => {
      const served = await setUp(transport, call);
      const { running, connection, method, state } = served;
      for (let i = 0; i < 3; i++) connection.start(method, method.request.create(call.request));
      await eventually(() => expect(running.size).toBe(3));
      end(served);
      const remaining = ending === 'completes' || ending === 'fails' ? 3 : 0;
      await eventually(() => expect([running.size, state()]).toEqual([remaining, { reservedBytes: 0, waiters: 0 }]));
    });
  });

  test('the calls of one connection identify it, and those of another do not', async () => {
    const { running, connection: first, addConnection } = await setUp(transport, { method: put });
    const second = await addConnection();
    for (const [i, connection] of [first, first, second, second].entries()) {
      connection.start(put, put.request.create());
      await eventually(() => expect(running.size).toBe(i + 1));
    }
    const connections = [...running.keys()].map((call) => call.connection);
    expect(connections.map((connection) => connections.indexOf(connection))).toEqual([0, 0, 2, 2]);
  });

  // grpc-js reads requests before the server can hold them back.
  if (transport === 'grpc-js') return;

  test.for(['times out', 'loses its connection'])(
    'a write that waits for the budget never runs if it %s',
    async (ending) => {
      const served = await setUp(transport, { method: put });
      const { running, budget, connection, state } = served;
      const full = new Reservation(new Account(budget, false, () => {}).requests);
      full.resize(budget.sizes.requestBytes);
      connection.start(put, put.request.create({ value: Buffer.alloc(70_000) }));
      await eventually(() => expect(state().waiters).toBe(1));
      endings[ending]!(served);
      await eventually(() => expect(state()).toEqual({ reservedBytes: full.bytes, waiters: 0 }));
      full.resize(0);
      await new Promise(setImmediate);
      expect([running.size, state().reservedBytes]).toEqual([0, 0]);
    },
  );
});
