import { EventEmitter, once } from 'node:events';
import { promisify } from 'node:util';
import { Client, credentials, Metadata, Server, ServerCredentials } from '@grpc/grpc-js';
import { Deferred } from '@quorate/base';
import { type Codec, KvError, Status } from '@quorate/proto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { StatusError } from '../error-status.ts';
import type { CallSettings } from '../server-options.ts';
import type { BidiHandler, MethodKind, ServerCall, ServiceMethod, UnaryHandler } from '../service.ts';
import { budgetOf } from '../testing/budget.ts';
import { callUnary, MemoryLogger, realClock } from '../testing/served.ts';
import { GrpcJsCall } from './call.ts';
import { GrpcJsServices } from './services.ts';

const path = '/test.Service/Method';
const same = (bytes: Buffer): Buffer => bytes;
const raw = { encode: same, decode: same } as unknown as Codec<unknown>;
const settings = { clock: realClock, logger: new MemoryLogger(), receiveBytesMax: 100_000 };
const empty = Buffer.alloc(0);

function methodOf(kind: MethodKind, handler: unknown, at = path): ServiceMethod {
  return { kind, path: at, request: raw, response: raw, handler } as ServiceMethod;
}

async function serve(method: ServiceMethod, options: CallSettings = settings) {
  const server = new Server();
  const services = new GrpcJsServices(server, [method], options);
  const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', ServerCredentials.createInsecure());
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure());
  onTestFinished(() => {
    client.close();
    server.forceShutdown();
  });
  const openStream = () => client.makeBidiStreamRequest(path, same, same).on('error', () => {});
  return { server, services, client, openStream };
}

const serveUnary = (handler: UnaryHandler<Buffer, Buffer>) => serve(methodOf('unary', handler));
const serveBidi = (handler: BidiHandler<Buffer, Buffer>) => serve(methodOf('bidi', handler));

test('passes metadata in both directions', async () => {
  const { client } = await serveUnary((_request, call, reply) => {
    call.setHeader('seen', `${call.metadata.get('token')} ${call.metadata.get('id-bin')}`);
    call.setTrailer('last', 'trailer');
    reply.pieces([Buffer.from('a'), Buffer.from('b')]);
  });
  const metadata = new Metadata();
  metadata.set('token', 'secret');
  metadata.set('id-bin', Buffer.from([1, 2]));
  const done = vi.fn();
  const call = client.makeUnaryRequest(path, same, same, empty, metadata, done);
  const [[headers], [status]] = await Promise.all([once(call, 'metadata'), once(call, 'status')]);
  expect([headers.get('seen'), status.metadata.get('last')]).toEqual([['secret AQI='], ['trailer']]);
  expect(done).toHaveBeenCalledWith(null, Buffer.from('ab'));
});

test('rejects requests beyond the byte budget, and releases the memory of finished calls', async () => {
  const budget = budgetOf(realClock, 60_000);
  const replies: (() => void)[] = [];
  const hold: UnaryHandler<Buffer, Buffer> = (request, _call, reply) => void replies.push(() => reply.ok(request));
  const { client } = await serve(methodOf('unary', hold), { ...settings, budget });
  const call = () => callUnary(client, path, Buffer.alloc(99_000));
  const admitted = [call(), call()];
  await expect.poll(() => replies.length, { timeout: 10_000 }).toBe(2);
  await expect(call()).rejects.toMatchObject({ details: 'etcdserver: too many requests' });
  for (const reply of replies) reply();
  await Promise.all(admitted);
  await expect.poll(() => budget.totalBytes, { timeout: 10_000 }).toBe(0);
});

test('releases the finished calls of an old grpc-js, which emits no event for them, and warns once', () => {
  const [budget, logger] = [budgetOf(realClock, 60_000), new MemoryLogger()];
  const register = vi.fn<Server['register']>(() => true);
  const echo: UnaryHandler<Buffer, Buffer> = (request, _call, reply) => reply.ok(request);
  new GrpcJsServices({ register } as unknown as Server, [methodOf('unary', echo)], { ...settings, budget, logger });
  const handle = register.mock.calls[0]![1] as (call: unknown, respond: unknown) => void;
  const request = Buffer.from('a');
  const native = { request, metadata: new Metadata(), getPeer: () => 'peer', getDeadline: () => Infinity };
  const respond = vi.fn();
  for (let i = 0; i < 2; i++) handle(Object.assign(new EventEmitter(), native), respond);
  expect(respond.mock.calls.map(([, response]) => response)).toEqual([request, request]);
  expect(budget.totalBytes).toBe(0);
  expect(logger.lines).toMatchObject([{ level: 'warn', message: expect.stringContaining('1.14') }]);
});

test('cancels the handler at the deadline', async () => {
  const canceled = new Deferred<ServerCall>();
  const { client } = await serveUnary((request, call, reply) => {
    if (request.length > 0) reply.ok(request);
    else call.onCancel(() => canceled.resolve(call));
  });
  await callUnary(client, path, Buffer.from('connect'));
  const result = callUnary(client, path, empty, undefined, { deadline: Date.now() + 1_000 });
  await expect(result).rejects.toMatchObject({ code: Status.DEADLINE_EXCEEDED });
  expect((await canceled.promise).timeoutMs).toBeLessThanOrEqual(1_001);
});

test('rejects a request over the limit without running the handler', async () => {
  const handler = vi.fn();
  const { client } = await serveUnary(handler);
  await expect(callUnary(client, path, Buffer.alloc(100_001))).rejects.toMatchObject({
    code: Status.RESOURCE_EXHAUSTED,
    details: 'grpc: received message larger than max (100001 vs. 100000)',
  });
  expect(handler).not.toHaveBeenCalled();
});

test('sends the queued responses before an error, whatever its text', async () => {
  const { openStream } = await serveBidi((_requests, _call, stream) => {
    for (const text of ['a', 'b', 'c']) stream.send(Buffer.from(text));
    stream.fail(new StatusError(Status.ABORTED, 'é \ud800'));
  });
  const received: string[] = [];
  const call = openStream().on('data', (bytes) => received.push(String(bytes)));
  expect(await once(call, 'error')).toMatchObject([{ code: Status.ABORTED, details: 'é \ufffd' }]);
  expect(received).toEqual(['a', 'b', 'c']);
});

test('holds requests while paused, and reports the end after the last one', async () => {
  const events: string[] = [];
  const { openStream } = await serveBidi((requests, _call, stream) => {
    requests.onMessage((request) => {
      events.push(String(request));
      requests.pause();
      setImmediate(() => {
        events.push('resume');
        requests.resume();
      });
    });
    requests.onEnd(() => {
      events.push('end');
      stream.end();
    });
  });
  const call = openStream().resume();
  for (const text of ['a', 'b']) call.write(Buffer.from(text));
  call.end();
  expect(await once(call, 'status')).toMatchObject([{ code: Status.OK }]);
  expect(events).toEqual(['a', 'resume', 'b', 'resume', 'end']);
});

test('applies backpressure by bytes, and cancels the handler when the client does', async () => {
  const canceled = new Deferred<void>();
  const sentPerTurn: number[] = [];
  const { openStream } = await serveBidi((_requests, call, stream) => {
    const fill = (): void => {
      let count = 1;
      while (stream.send(Buffer.alloc(100_000))) count++;
      sentPerTurn.push(count);
    };
    call.onCancel(() => canceled.resolve());
    stream.onDrain(fill);
    fill();
  });
  const call = openStream().resume();
  await vi.waitFor(() => expect(sentPerTurn.length).toBeGreaterThan(5), 30_000);
  call.cancel();
  await canceled.promise;
  expect(Math.max(...sentPerTurn)).toBe(3);
});

test('fails in-flight and later calls once stopped', async () => {
  const started = new Deferred<ServerCall>();
  const { client, services } = await serveUnary((_request, call) => started.resolve(call));
  const inFlight = callUnary(client, path, empty);
  const call = await started.promise;
  services.stop();
  const stopped = { code: Status.UNAVAILABLE, details: new KvError('stopped').message };
  await expect(inFlight).rejects.toMatchObject(stopped);
  await expect(callUnary(client, path, empty)).rejects.toMatchObject(stopped);
  expect(call.cancelled).toBe(true);
});

test('registers nothing if a method is already taken', async () => {
  const { server, client } = await serveUnary((request, _call, reply) => reply.ok(request));
  const methods = [methodOf('unary', vi.fn(), '/test.Service/Other'), methodOf('unary', vi.fn())];
  expect(() => new GrpcJsServices(server, methods, settings)).toThrow(`already has a handler for ${path}`);
  await expect(callUnary(client, '/test.Service/Other', empty)).rejects.toMatchObject({ code: Status.UNIMPLEMENTED });
  expect(await callUnary(client, path, Buffer.from('x'))).toEqual(Buffer.from('x'));
});

test('releases a completed call without the `cancelled` event, which grpc-js 1.9 does not emit', () => {
  const register = vi.fn((_path: string, _handler: (native: unknown, respond: unknown) => void) => true);
  const echo: UnaryHandler<Buffer, Buffer> = (request, _call, reply) => reply.ok(request);
  const services = new GrpcJsServices({ register } as unknown as Server, [methodOf('unary', echo)], settings);
  const native = { request: empty, getPeer: () => '', getDeadline: () => Number.POSITIVE_INFINITY };
  const respond = vi.fn();
  register.mock.calls[0]![1](Object.assign(new EventEmitter(), native), respond);
  const abort = vi.spyOn(GrpcJsCall.prototype, 'abort');
  onTestFinished(() => abort.mockRestore());
  services.stop();
  expect(respond).toHaveBeenCalledOnce();
  expect(abort).not.toHaveBeenCalled();
});
