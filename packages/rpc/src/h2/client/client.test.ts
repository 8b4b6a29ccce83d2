/**
 * Tests the client against RFC 9113 and gRPC's PROTOCOL-HTTP2.md, using a raw socket as a
 * misbehaving server.
 */

import { type AddressInfo, createServer } from 'node:net';
import { platform } from 'node:os';
import { freePort } from '@quorate/base/testing';
import { DecodeError, Status } from '@quorate/proto';
import { afterEach, describe, expect, test, vi } from 'vitest';
import type { RpcConnection } from '../../client-api.ts';
import { ManualClock, MemoryLogger, realClock } from '../../testing/served.ts';
import { idleFlood } from '../connection-limits.ts';
import { ErrorCode, Flag, FrameType, Setting, windowLimit } from '../frames.ts';
import { encodeFields, type FieldText } from '../hpack-encoder.ts';
import {
  dataFrame,
  grpcMessage,
  headersFrame,
  pingFrame,
  rawFrame,
  rstFrame,
  settingsFrame,
  uint32,
  windowUpdateFrame,
} from '../testing/raw-client.ts';
import { headFields, lastFlags, okTrailers, RawServer, RecordingListener } from '../testing/raw-server.ts';
import { connectH2 } from './client-connection.ts';
import { percentDecode } from './response-head.ts';

vi.setConfig({ testTimeout: 60_000 });

const nothing = Buffer.alloc(0);
const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const one of open.splice(0)) await one.close();
});

async function calling(...args: Parameters<typeof RawServer.calling>) {
  const made = await RawServer.calling(...args);
  open.push(made.server);
  return made;
}

const head = headersFrame(1, headFields);
const goAwayFrame = (last: number, code: number = ErrorCode.noError): Buffer =>
  rawFrame(FrameType.goAway, 0, 0, Buffer.concat([uint32(last), uint32(code)]));

test('sends the connection preface with push disabled', async () => {
  const { server } = await calling();
  const [first] = server.frames;
  expect([first!.type, first!.flags, first!.streamId]).toEqual([FrameType.settings, 0, 0]);
  expect([first!.payload.readUInt16BE(0), first!.payload.readUInt32BE(2)]).toEqual([Setting.enablePush, 0]);
});

describe('connection errors send the right GOAWAY code and fail all calls', () => {
  const { protocolError, frameSizeError, flowControlError, compressionError, streamClosed } = ErrorCode;
  test.each<[string, number, Buffer[]]>([
    ['DATA on stream 0', protocolError, [dataFrame(0, nothing)]],
    ['DATA on an idle stream', protocolError, [dataFrame(3, nothing)]],
    ['DATA on an even stream', protocolError, [dataFrame(2, nothing)]],
    ['padded DATA without a pad length', frameSizeError, [head, dataFrame(1, nothing, Flag.padded)]],
    ['padding longer than DATA', protocolError, [head, dataFrame(1, Buffer.from([9, 0]), Flag.padded)]],
    ['HEADERS on stream 0', protocolError, [headersFrame(0, headFields)]],
    ['HEADERS on an idle stream', protocolError, [headersFrame(3, headFields)]],
    [
      'HEADERS with truncated priority fields',
      frameSizeError,
      [headersFrame(1, Buffer.alloc(3), Flag.endHeaders | Flag.priority)],
    ],
    ['a header block with invalid HPACK', compressionError, [headersFrame(1, Buffer.from([0x80]))]],
    ['an interrupted header block', protocolError, [headersFrame(1, headFields, 0), pingFrame()]],
    [
      'a header block continued on another stream',
      protocolError,
      [headersFrame(1, headFields, 0), rawFrame(FrameType.continuation, Flag.endHeaders, 3, nothing)],
    ],
    ['CONTINUATION without HEADERS', protocolError, [rawFrame(FrameType.continuation, Flag.endHeaders, 1, nothing)]],
    [
      'endless CONTINUATION frames',
      ErrorCode.enhanceYourCalm,
      [headersFrame(1, headFields, 0), ...new Array<Buffer>(100).fill(rawFrame(FrameType.continuation, 0, 1, nothing))],
    ],
    ['PRIORITY with an invalid length', frameSizeError, [rawFrame(FrameType.priority, 0, 1, Buffer.alloc(4))]],
    ['PRIORITY on stream 0', protocolError, [rawFrame(FrameType.priority, 0, 0, Buffer.alloc(5))]],
    ['RST_STREAM with an invalid length', frameSizeError, [rawFrame(FrameType.rstStream, 0, 1, Buffer.alloc(3))]],
    ['RST_STREAM on stream 0', protocolError, [rstFrame(0)]],
    ['RST_STREAM on an idle stream', protocolError, [rstFrame(5)]],
    ['SETTINGS on a stream', protocolError, [rawFrame(FrameType.settings, 0, 1, nothing)]],
    ['SETTINGS with an invalid length', frameSizeError, [rawFrame(FrameType.settings, 0, 0, Buffer.alloc(5))]],
    [
      'a SETTINGS acknowledgment with a payload',
      frameSizeError,
      [rawFrame(FrameType.settings, Flag.ack, 0, Buffer.alloc(6))],
    ],
    ['ENABLE_PUSH from a server', protocolError, [settingsFrame([[Setting.enablePush, 1]])]],
    [
      'an initial window above 2^31-1',
      flowControlError,
      [settingsFrame([[Setting.initialWindowSize, windowLimit + 1]])],
    ],
    ['MAX_FRAME_SIZE below the minimum', protocolError, [settingsFrame([[Setting.maxFrameSize, 1_000]])]],
    [
      'PUSH_PROMISE',
      protocolError,
      [rawFrame(FrameType.pushPromise, Flag.endHeaders, 1, Buffer.concat([uint32(2), encodeFields(headFields)]))],
    ],
    ['PING with an invalid length', frameSizeError, [rawFrame(FrameType.ping, 0, 0, Buffer.alloc(7))]],
    ['PING on a stream', protocolError, [rawFrame(FrameType.ping, 0, 1, Buffer.alloc(8))]],
    ['GOAWAY on a stream', protocolError, [rawFrame(FrameType.goAway, 0, 1, Buffer.alloc(8))]],
    ['GOAWAY too short', frameSizeError, [rawFrame(FrameType.goAway, 0, 0, Buffer.alloc(7))]],
    ['GOAWAY with an increased last stream id', protocolError, [goAwayFrame(1), goAwayFrame(3)]],
    ['WINDOW_UPDATE with an invalid length', frameSizeError, [rawFrame(FrameType.windowUpdate, 0, 0, Buffer.alloc(3))]],
    ['WINDOW_UPDATE with a zero increment', protocolError, [windowUpdateFrame(0, 0)]],
    ['WINDOW_UPDATE on an idle stream', protocolError, [windowUpdateFrame(7, 1)]],
    ['a window above 2^31-1', flowControlError, [windowUpdateFrame(0, windowLimit)]],
    ['a frame above the maximum size', frameSizeError, [rawFrame(FrameType.data, 0, 1, nothing, 16_385)]],
  ])('%s', async (_name, code, frames) => {
    const { server, recorded } = await calling();
    server.send(...frames);
    expect(await server.goAwayCode()).toBe(code);
    const status = await recorded.ended;
    expect(status.code).toBe(Status.UNAVAILABLE);
    expect(server.connection.isClosed).toBe(true);
    expect(server.logger.lines.map(({ message }) => message)).toContain(
      'closing connection after a protocol error by the server',
    );
  });

  test('DATA on a stream that both sides have closed', async () => {
    const { server, call } = await calling();
    call.end();
    server.send(headersFrame(1, [...headFields, ...okTrailers], lastFlags), dataFrame(1, nothing));
    expect(await server.goAwayCode()).toBe(streamClosed);
  });

  test('a first frame other than SETTINGS', async () => {
    const server = await RawServer.open();
    open.push(server);
    server.send(pingFrame());
    expect(await server.goAwayCode()).toBe(protocolError);
  });

  test('a flood of useless frames', async () => {
    const { server } = await calling();
    // Send just over the limit. If bytes remain unread, the kernel drops the GOAWAY.
    server.send(...new Array<Buffer>(idleFlood.burst + 100).fill(pingFrame()));
    expect(await server.goAwayCode()).toBe(ErrorCode.enhanceYourCalm);
  });
});

describe('stream errors reset the stream and keep the connection open', () => {
  const { protocolError, flowControlError, streamClosed } = ErrorCode;
  const trailing = (...fields: FieldText[]): Buffer => headersFrame(1, fields, lastFlags);
  test.each<[string, number, Buffer[]]>([
    ['DATA before HEADERS', protocolError, [dataFrame(1, grpcMessage(nothing))]],
    ['headers without :status', protocolError, [headersFrame(1, [['content-type', 'application/grpc']])]],
    ['duplicate :status', protocolError, [headersFrame(1, [[':status', '200'], ...headFields])]],
    [':status after a regular field', protocolError, [headersFrame(1, [...headFields].reverse())]],
    ['an invalid status', protocolError, [headersFrame(1, [[':status', '2oo']])]],
    [
      'a request pseudo-header in a response',
      protocolError,
      [headersFrame(1, [...headFields.slice(0, 1), [':path', '/']])],
    ],
    [
      'an uppercase field name',
      protocolError,
      [headersFrame(1, Buffer.concat([encodeFields(headFields), Buffer.from('\0\x01A\x01b')]))],
    ],
    [
      'a connection-specific field',
      protocolError,
      [headersFrame(1, Buffer.concat([encodeFields(headFields), Buffer.from('\0\x07upgrade\x01b')]))],
    ],
    ['an interim response with END_STREAM', protocolError, [headersFrame(1, [[':status', '100']], lastFlags)]],
    ['trailers without END_STREAM', protocolError, [head, headersFrame(1, okTrailers)]],
    [':status in trailers', protocolError, [head, trailing([':status', '200'])]],
    ['WINDOW_UPDATE with a zero increment', protocolError, [windowUpdateFrame(1, 0)]],
    ['a window above 2^31-1', flowControlError, [windowUpdateFrame(1, windowLimit)]],
    ['HEADERS after a reset', streamClosed, [rstFrame(1), head]],
    ['DATA after a reset', streamClosed, [rstFrame(1), dataFrame(1, nothing)]],
  ])('%s', async (_name, code, frames) => {
    const { server, recorded } = await calling();
    server.send(...frames);
    expect(await server.resetCode(1)).toBe(code);
    expect((await recorded.ended).code).not.toBe(Status.OK);
    await server.mustWork();
  });
});

describe('call status', () => {
  const ends = (...fields: FieldText[]): Buffer => headersFrame(1, fields, lastFlags);
  const reset = (code: number): Buffer => rstFrame(1, code);
  test.each<[string, Buffer[], number, string | RegExp]>([
    ['a trailers-only response', [ends(...headFields, ['grpc-status', '9'], ['grpc-message', 'no'])], 9, 'no'],
    ['trailers', [head, ends(...okTrailers)], 0, ''],
    ['a percent-encoded status message', [head, ends(['grpc-status', '5'], ['grpc-message', '%C3%A4%zz'])], 5, 'ä%zz'],
    [
      'an interim response before the final one',
      [headersFrame(1, [[':status', '103']]), head, ends(...okTrailers)],
      0,
      '',
    ],
    ['no status', [head, ends(['other', 'x'])], Status.UNKNOWN, 'Received HTTP status code 200'],
    ['DATA with END_STREAM', [head, dataFrame(1, nothing, Flag.endStream)], Status.INTERNAL, /without gRPC status/],
    ['an invalid status', [head, ends(['grpc-status', 'x'])], Status.UNKNOWN, 'unknown status: x'],
    ['an HTTP error from a proxy', [headersFrame(1, [[':status', '503']])], Status.UNAVAILABLE, /503/],
    ['an HTTP error with END_STREAM', [ends([':status', '404'])], Status.UNIMPLEMENTED, /404/],
    [
      'a non-gRPC response from a web server',
      [
        headersFrame(1, [
          [':status', '200'],
          ['content-type', 'text/html'],
        ]),
      ],
      Status.INTERNAL,
      /text\/html/,
    ],
    ['a response without a content type', [headersFrame(1, [[':status', '200']]), ends(...okTrailers)], Status.OK, ''],
    [
      'a truncated message',
      [head, dataFrame(1, Buffer.alloc(3)), ends(...okTrailers)],
      Status.INTERNAL,
      'unexpected EOF',
    ],
    [
      'an oversized message',
      [head, dataFrame(1, Buffer.concat([Buffer.alloc(1), uint32(1 << 21)]))],
      Status.RESOURCE_EXHAUSTED,
      /larger/,
    ],
    ['a compressed message', [head, dataFrame(1, grpcMessage(nothing, 1))], Status.INTERNAL, /compressed/],
    ['a refused stream', [reset(ErrorCode.refusedStream)], Status.UNAVAILABLE, /refused/],
    ['a canceled stream', [reset(ErrorCode.cancel)], Status.CANCELLED, /cancelled/],
    ['a reset with ENHANCE_YOUR_CALM', [reset(ErrorCode.enhanceYourCalm)], Status.RESOURCE_EXHAUSTED, /exhausted/],
    ['a reset with another error code', [reset(ErrorCode.internalError)], Status.INTERNAL, /code 2/],
    [
      'headers too large',
      [
        headersFrame(1, [...headFields, ...new Array<FieldText>(4).fill(['x', 'y'.repeat(4_000)])], 0),
        ...new Array<Buffer>(5).fill(
          rawFrame(FrameType.continuation, 0, 1, encodeFields(new Array<FieldText>(3).fill(['x', 'y'.repeat(4_000)]))),
        ),
        rawFrame(FrameType.continuation, Flag.endHeaders, 1, nothing),
      ],
      Status.INTERNAL,
      /too large/,
    ],
  ])('%s', async (_name, frames, code, text) => {
    const { server, recorded } = await calling();
    server.send(...frames);
    const status = await recorded.ended;
    expect(status.code).toBe(code);
    expect(status.message).toMatch(text);
    await server.mustWork();
  });

  test('delivers messages in order regardless of framing, followed by the status', async () => {
    const { server, recorded } = await calling();
    const body = Buffer.concat(['a', 'bb', '', 'ccc'].map((text) => grpcMessage(Buffer.from(text))));
    server.send(head, ...[...body].map((byte) => dataFrame(1, Buffer.from([byte]))), ends(...okTrailers));
    expect((await recorded.ended).code).toBe(Status.OK);
    expect(recorded.messages).toEqual(['a', 'bb', '', 'ccc']);
  });

  test('fails only the call when its listener cannot decode a message', async () => {
    const { server } = await calling();
    const recorded = new RecordingListener();
    recorded.onMessage = () => {
      throw new DecodeError('nonsense', 0);
    };
    server.connection.open('/a/c', recorded);
    server.send(headersFrame(3, headFields), dataFrame(3, grpcMessage(Buffer.from('x'))));
    expect(await recorded.ended).toMatchObject({ code: Status.INTERNAL, message: expect.stringContaining('nonsense') });
    expect(await server.resetCode(3)).toBe(ErrorCode.cancel);
    await server.mustWork();
  });

  test('resets a canceled call and ignores its remaining frames', async () => {
    const { server, recorded, call } = await calling();
    call.cancel();
    expect(await server.resetCode(1)).toBe(ErrorCode.cancel);
    expect((await recorded.ended).code).toBe(Status.CANCELLED);
    server.send(head, dataFrame(1, grpcMessage(nothing)), headersFrame(1, okTrailers, lastFlags));
    await server.mustWork();
    expect(recorded.messages).toEqual([]);
  });

  test('sends the deadline to the server and fails the call when it passes', async () => {
    const clock = new ManualClock();
    const { server } = await calling({ clock });
    const response = server.connection.unary('/a/c', nothing, 1_500).catch((error: unknown) => error);
    await server.next(({ type, streamId }) => type === FrameType.data && streamId === 3);
    clock.advance(1_500);
    expect(await response).toMatchObject({ status: Status.DEADLINE_EXCEEDED });
    expect(await server.resetCode(3)).toBe(ErrorCode.cancel);
  });
});

describe('flow control', () => {
  test('respects the stream and connection windows', async () => {
    const { server, call } = await calling();
    expect(call.send(Buffer.alloc(300_000))).toBe(true);
    expect(call.send(Buffer.alloc(300_000))).toBe(false);
    await server.settle();
    expect(server.dataBytes(1)).toBe(65_535);
    server.send(windowUpdateFrame(1, 100_000));
    await server.settle();
    expect(server.dataBytes(1)).toBe(65_535);
    server.send(windowUpdateFrame(0, 10));
    await vi.waitFor(() => expect(server.dataBytes(1)).toBe(65_545), 30_000);
    expect(Math.max(...server.frames.map(({ payload }) => payload.length))).toBeLessThanOrEqual(16_384);
  });

  test('adjusts the windows of open streams on SETTINGS and notifies blocked senders', async () => {
    const { server, call, recorded } = await calling();
    call.send(Buffer.alloc(400_000));
    server.send(windowUpdateFrame(0, 1_000_000), settingsFrame([[Setting.initialWindowSize, 0]]));
    await server.settle();
    const before = server.dataBytes(1);
    await server.settle();
    expect(server.dataBytes(1)).toBe(before);
    server.send(settingsFrame([[Setting.initialWindowSize, 1_000_000]]));
    await vi.waitFor(() => expect(server.dataBytes(1)).toBe(400_005), 30_000);
    expect(recorded.drains).toBe(1);
    expect(call.queuedBytes).toBe(0);
  });

  test('sends WINDOW_UPDATE as messages are delivered', async () => {
    const { server, recorded } = await calling();
    server.send(head);
    for (let i = 0; i < 400; i++) server.send(dataFrame(1, grpcMessage(Buffer.alloc(16_000))));
    const isUpdate = (streamId: number) => (frame: { type: number; streamId: number }) =>
      frame.type === FrameType.windowUpdate && frame.streamId === streamId;
    await server.next(isUpdate(1));
    await vi.waitFor(() => expect(recorded.messages.length).toBe(400), 30_000);
  });

  test('respects the maximum frame size of the server', async () => {
    const { server, call } = await calling();
    server.send(settingsFrame([[Setting.maxFrameSize, 50_000]]));
    await server.settle();
    call.send(Buffer.alloc(40_000));
    expect((await server.next(({ type }) => type === FrameType.data)).payload.length).toBe(40_005);
  });
});

describe('connection lifecycle', () => {
  test('acknowledges pings', async () => {
    const { server } = await calling();
    server.send(pingFrame('abcdefgh'));
    const pong = await server.next(({ type, flags }) => type === FrameType.ping && flags === Flag.ack);
    expect(pong.payload.toString()).toBe('abcdefgh');
  });

  test('closes the connection when a keepalive ping times out', async () => {
    const clock = new ManualClock();
    const { server, recorded } = await calling({ clock, keepalive: { intervalMs: 1_000, timeoutMs: 500 } });
    clock.advance(1_000);
    await server.next(({ type }) => type === FrameType.ping);
    clock.advance(500);
    expect(await recorded.ended).toMatchObject({ code: Status.UNAVAILABLE, message: 'keepalive ping timed out' });
  });

  test('times out if the server never sends its preface', async () => {
    const clock = new ManualClock();
    const server = await RawServer.open({ clock, connectTimeoutMs: 1_000 });
    open.push(server);
    const recorded = new RecordingListener();
    server.connection.open('/a/b', recorded);
    clock.advance(1_000);
    expect(await recorded.ended).toMatchObject({ code: Status.UNAVAILABLE, message: 'connection timed out' });
  });

  test('names the host if the DNS lookup times out', async () => {
    const clock = new ManualClock();
    const connection = connectH2({
      // No connection is attempted, because the timeout expires before the lookup completes.
      ...{ host: 'localhost', port: 1, connectTimeoutMs: 1_000 },
      ...{ clock, logger: new MemoryLogger(), receiveBytesMax: 1 << 20 },
      keepalive: { intervalMs: 60_000, timeoutMs: 60_000 },
    });
    const recorded = new RecordingListener();
    connection.open('/a/b', recorded);
    clock.advance(20_000);
    expect((await recorded.ended).message).toBe('lookup localhost: the DNS server did not respond');
  });

  test('fails all calls when the server disconnects, and fails later calls asynchronously', async () => {
    const { server, recorded } = await calling();
    server.hangUp();
    expect((await recorded.ended).code).toBe(Status.UNAVAILABLE);
    const late = new RecordingListener();
    const call = server.connection.open('/a/b', late);
    expect(call.send(nothing)).toBe(false);
    expect(late.status).toBeUndefined();
    expect((await late.ended).code).toBe(Status.UNAVAILABLE);
  });

  test.skipIf(platform() === 'darwin')('binds to the requested local address', async () => {
    const listener = createServer();
    await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve));
    const { port } = listener.address() as AddressInfo;
    const caller = new Promise((resolve) => {
      listener.once('connection', (socket) => {
        resolve(socket.remoteAddress);
        socket.destroy();
      });
    });
    connect(port, '127.0.0.2');
    expect(await caller).toBe('127.0.0.2');
    await new Promise((resolve) => listener.close(resolve));
  });

  test('includes the address in a connection refused error', async () => {
    const port = await freePort();
    const refused = connect(port).unary('/a/b', nothing, 10_000);
    await expect(refused).rejects.toMatchObject({ status: Status.UNAVAILABLE, message: /ECONNREFUSED/ });
  });

  test('on GOAWAY, fails unprocessed calls, completes the others and then closes', async () => {
    const { server, recorded } = await calling();
    const second = new RecordingListener();
    server.connection.open('/a/c', second);
    server.send(goAwayFrame(0x7fff_ffff), goAwayFrame(1));
    expect(await second.ended).toMatchObject({ code: Status.UNAVAILABLE, message: 'the server is going away' });
    expect(server.connection.isClosed).toBe(true);
    expect(recorded.status).toBeUndefined();
    server.send(headersFrame(1, [...headFields, ...okTrailers], lastFlags));
    expect((await recorded.ended).code).toBe(Status.OK);
    expect(await server.goAwayCode()).toBe(ErrorCode.noError);
  });

  test('queues calls and their messages beyond the concurrency limit of the server', async () => {
    const { server, call } = await calling();
    server.send(settingsFrame([[Setting.maxConcurrentStreams, 1]]));
    await server.settle();
    const [second, third] = [new RecordingListener(), new RecordingListener()];
    const waiting = server.connection.open('/a/c', second);
    expect(waiting.send(Buffer.from('a'))).toBe(true);
    waiting.end();
    server.connection.open('/a/d', third).cancel();
    expect(third.status?.code).toBe(Status.CANCELLED);
    await server.settle();
    expect(server.frames.filter(({ type }) => type === FrameType.headers)).toHaveLength(1);
    call.cancel();
    await server.next(({ streamId, flags }) => streamId === 3 && flags === Flag.endStream);
    expect(server.dataBytes(3)).toBe(6);
    server.send(headersFrame(3, [...headFields, ...okTrailers], lastFlags));
    expect((await second.ended).code).toBe(Status.OK);
  });

  test('reports queued calls as unprocessed', async () => {
    const { server } = await calling();
    server.send(settingsFrame([[Setting.maxConcurrentStreams, 1]]));
    await server.settle();
    const waiting = new RecordingListener();
    server.connection.open('/a/c', waiting);
    server.hangUp();
    await waiting.ended;
    expect(waiting.end).toBe('unprocessed');
  });

  test('starts a queued call when another ends, even one that was paused', async () => {
    const { server, call, recorded } = await calling();
    server.send(settingsFrame([[Setting.maxConcurrentStreams, 1]]));
    call.end();
    call.pause();
    server.send(head, dataFrame(1, grpcMessage(nothing)), headersFrame(1, okTrailers, lastFlags));
    await server.settle();
    server.connection.openWithRequest('/a/c', nothing, new RecordingListener());
    await server.settle();
    expect(recorded.status).toBeUndefined();
    call.resume();
    expect(recorded.status?.code).toBe(Status.OK);
    await server.next(({ type, streamId }) => type === FrameType.headers && streamId === 3);
  });

  test('applies the same backpressure to queued and active calls', async () => {
    const { server, call } = await calling();
    server.send(settingsFrame([[Setting.maxConcurrentStreams, 1]]));
    await server.settle();
    const drained = new Promise<void>((resolve) => {
      const waiting = server.connection.open('/a/c', { onMessage: () => {}, onEnd: () => {}, onDrain: resolve });
      expect([200_000, 200_000].map((size) => waiting.send(Buffer.alloc(size)))).toEqual([true, false]);
    });
    server.send(windowUpdateFrame(0, 1_000_000), settingsFrame([[Setting.initialWindowSize, 1_000_000]]));
    expect(await Promise.race([drained, server.settle().then(() => 'waits')])).toBe('waits');
    call.cancel();
    await drained;
    await server.settle();
    expect(server.dataBytes(3)).toBeGreaterThan(100_000);
  });

  test('ends a large number of queued calls at once', async () => {
    const { server } = await calling();
    server.send(settingsFrame([[Setting.maxConcurrentStreams, 1]]));
    await server.settle();
    const count = 100_000;
    let ended = 0;
    const listener = { onMessage: () => {}, onEnd: () => void ended++ };
    const calls = Array.from({ length: count }, () => server.connection.openWithRequest('/a/c', nothing, listener));
    // End the oldest calls first, as deadlines would, and then the rest.
    for (const call of calls.slice(0, count / 2)) call.cancel();
    server.connection.close();
    expect(ended).toBe(count);
  });

  test('with sleepsWhenIdle, sends pings only while calls are active', async () => {
    const clock = new ManualClock();
    const keepalive = { intervalMs: 1_000, timeoutMs: 500 };
    const { server, call } = await calling({ clock, keepalive, sleepsWhenIdle: true });
    const pings = (): number => server.frames.filter(({ type }) => type === FrameType.ping).length;
    call.cancel();
    clock.advance(5_000);
    await server.settle();
    expect(pings()).toBe(0);
    server.connection.open('/a/c', new RecordingListener());
    clock.advance(1_000);
    await server.next(({ type }) => type === FrameType.ping);
    expect(pings()).toBe(1);
  });

  test('with sleepsWhenIdle, only foreground calls keep the process alive', async () => {
    const { server, call } = await calling({ sleepsWhenIdle: true });
    const socketCount = (): number =>
      process.getActiveResourcesInfo().filter((type) => type === 'TCPSocketWrap').length;
    const busyCount = socketCount();
    const background = server.connection.open('/a/c', new RecordingListener(), { isBackground: true });
    call.cancel();
    expect(socketCount()).toBe(busyCount - 1);
    server.connection.open('/a/c', new RecordingListener());
    expect(socketCount()).toBe(busyCount);
    background.cancel();
    expect(socketCount()).toBe(busyCount);
  });

  test('sends a table size update after the server shrinks the header table', async () => {
    const { server } = await calling();
    server.send(settingsFrame([[Setting.headerTableSize, 0]]));
    await server.settle();
    server.connection.open('/a/c', new RecordingListener());
    const opened = await server.next(({ type, streamId }) => type === FrameType.headers && streamId === 3);
    expect(opened.payload[0]).toBe(0x20);
  });

  test('close() cancels calls and sends GOAWAY', async () => {
    const { server, recorded } = await calling();
    server.connection.close();
    expect((await recorded.ended).code).toBe(Status.CANCELLED);
    expect(await server.goAwayCode()).toBe(ErrorCode.noError);
  });

  test('flushes output at the end of the tick, or immediately on flush()', async () => {
    const { server, call } = await calling();
    call.send(Buffer.from('a'));
    server.connection.flush();
    call.send(Buffer.from('b'));
    call.end();
    await server.next(({ type, flags }) => type === FrameType.data && flags === Flag.endStream);
    expect(server.dataBytes(1)).toBe(12);
  });
});

function connect(port: number, localAddress?: string): RpcConnection {
  const connection = connectH2({
    host: '127.0.0.1',
    port,
    localAddress,
    clock: realClock,
    logger: new MemoryLogger(),
    receiveBytesMax: 1 << 24,
    keepalive: { intervalMs: 60_000, timeoutMs: 60_000 },
    connectTimeoutMs: 60_000,
  });
  open.push(connection);
  return connection;
}

test('leaves invalid percent escapes unchanged', () => {
  expect(percentDecode('100%, %41%')).toBe('100%, A%');
});
