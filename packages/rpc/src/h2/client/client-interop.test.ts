/** Tests the client against our server and against grpc-js, which uses nghttp2. */
import {
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerReadableStream,
  type sendUnaryData,
} from '@grpc/grpc-js';
import { PutRequest, PutResponse, Status, services, WatchRequest, WatchResponse } from '@quorate/proto';
import { afterEach, expect, test } from 'vitest';
import type { RpcConnection } from '../../client-api.ts';
import { StatusError } from '../../error-status.ts';
import type { ClientStreamHandler, ServiceMethod } from '../../service.ts';
import { serviceHandlers } from '../../service-table.ts';
import { MemoryLogger, realClock, Served } from '../../testing/served.ts';
import { RecordingListener } from '../testing/raw-server.ts';
import { connectH2 } from './client-connection.ts';

const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const one of open.splice(0)) await one.close();
});

function connect(port: number): RpcConnection {
  const connection = connectH2({
    host: '127.0.0.1',
    port,
    clock: realClock,
    logger: new MemoryLogger(),
    receiveBytesMax: 1 << 24,
    keepalive: { intervalMs: 60_000, timeoutMs: 60_000 },
    connectTimeoutMs: 60_000,
  });
  open.push(connection);
  return connection;
}

const countPath = '/t.T/Count';
const notFound = (bytes: number) => ({ code: Status.NOT_FOUND, details: `${bytes} bytes, ä` });

/** Starts a server that handles puts, echoes watch ids and counts bytes. Returns its port. */
async function serveOurs(): Promise<number> {
  const counted: ClientStreamHandler<PutRequest, PutResponse> = (requests, _call, reply) => {
    let bytes = 0;
    requests.onMessage(({ value }) => {
      bytes += value.length;
    });
    requests.onEnd(() => reply.fail(new StatusError(Status.NOT_FOUND, notFound(bytes).details)));
  };
  const count = { kind: 'clientStream', path: countPath, request: PutRequest, response: PutResponse, handler: counted };
  const served = await Served.open(
    [
      ...serviceHandlers(services.kv, { put: (_request, _call, reply) => reply.ok(PutResponse.create()) }),
      ...serviceHandlers(services.watch, {
        watch: (requests, _call, stream) => {
          requests.onMessage(({ cancelRequest }) =>
            stream.send(WatchResponse.create({ watchId: cancelRequest?.watchId ?? 0n })),
          );
          requests.onEnd(() => stream.end());
        },
      }),
      count as ServiceMethod,
    ],
    { receiveBytesMax: 1 << 24 },
  );
  open.push(served);
  return served.port;
}

/** Starts an equivalent grpc-js server. */
async function serveGrpcJs(): Promise<number> {
  const same = (bytes: Buffer): Buffer => bytes;
  const server = new Server({ 'grpc.max_receive_message_length': 1 << 24 });
  const { put } = services.kv.methods;
  const { watch } = services.watch.methods;
  const respondToPut = (_call: unknown, done: sendUnaryData<Buffer>): void =>
    done(null, PutResponse.encode(PutResponse.create()));
  const respondToWatch = (call: ServerDuplexStream<Buffer, Buffer>): void => {
    call.on('data', (bytes: Buffer) => {
      const watchId = WatchRequest.decode(bytes).cancelRequest?.watchId ?? 0n;
      call.write(WatchResponse.encode(WatchResponse.create({ watchId })));
    });
    call.on('end', () => call.end());
  };
  const count = (call: ServerReadableStream<Buffer, Buffer>, done: sendUnaryData<Buffer>): void => {
    let bytes = 0;
    call.on('data', (message: Buffer) => {
      bytes += PutRequest.decode(message).value.length;
    });
    call.on('end', () => done(notFound(bytes)));
  };
  server.register(put.path, respondToPut, same, same, 'unary');
  server.register(watch.path, respondToWatch, same, same, 'bidi');
  server.register(countPath, count, same, same, 'clientStream');
  open.push({ close: () => server.forceShutdown() });
  return new Promise((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
      if (error === null) resolve(port);
      else reject(error);
    });
  });
}

test.each([
  ['our own server', serveOurs],
  ['grpc-js', serveGrpcJs],
])('makes every type of call against %s', async (_name, serve) => {
  const connection = connect(await serve());
  const put = PutRequest.encode(PutRequest.create({ value: Buffer.alloc(500_000) }));
  const response = await connection.unary(services.kv.methods.put.path, put, 30_000);
  expect(PutResponse.decode(response)).toEqual(PutResponse.create());
  await expect(connection.unary('/no/where', put, 30_000)).rejects.toMatchObject({ status: Status.UNIMPLEMENTED });

  const ids: bigint[] = [];
  const watching = new RecordingListener();
  watching.onMessage = (message) => ids.push(WatchResponse.decode(message).watchId);
  const watch = connection.open(services.watch.methods.watch.path, watching);
  for (let i = 0n; i < 1_000n; i++) {
    watch.send(WatchRequest.encode(WatchRequest.create({ cancelRequest: { watchId: i } })));
  }
  watch.end();
  expect((await watching.ended).code).toBe(Status.OK);
  expect(ids).toEqual(Array.from({ length: 1_000 }, (_, i) => BigInt(i)));

  const counting = new RecordingListener();
  const count = connection.open(countPath, counting);
  for (let i = 0; i < 20; i++) count.send(put);
  count.end();
  expect(await counting.ended).toEqual({ code: Status.NOT_FOUND, message: '10000000 bytes, ä' });
});
