/**
 * Tests the server's frame handling against RFC 9113, section by section, over a raw socket. A
 * connection error must not affect other connections, and a stream error must leave the connection
 * usable.
 */
import { PutRequest } from '@quorate/proto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { h2Limits } from './connection-limits.ts';
import { ErrorCode, Flag, FrameType, readUint32, Setting, windowLimit } from './frames.ts';
import { encodeFields } from './hpack-encoder.ts';
import { expectConnectionError, expectStreamError, Probe, rangePath, watchPath } from './testing/probe.ts';
import {
  dataFrame,
  emptyPut,
  grpcFields,
  grpcMessage,
  headersFrame,
  pingFrame,
  preface,
  putFrames,
  type RawFrame,
  rawFrame,
  rstFrame,
  settingsFrame,
  uint32,
  windowUpdateFrame,
} from './testing/raw-client.ts';

let probe: Probe;
beforeEach(async () => {
  probe = await Probe.open({ maxConcurrentStreams: 4 });
});
afterEach(() => probe.close());

const nothing = Buffer.alloc(0);
const openPut = headersFrame(1, grpcFields());

describe('3.4 preface', () => {
  test('sends SETTINGS first, even if the client sends nothing further', async () => {
    const client = await probe.connect();
    client.send(preface);
    const first = await client.next(() => true);
    expect([first.type, first.flags, first.streamId]).toEqual([FrameType.settings, 0, 0]);
  });

  test('closes the connection if the preface is invalid after its first line', async () => {
    const client = await probe.connect();
    client.send(Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r!', 'latin1'));
    await expectConnectionError(probe, client, ErrorCode.protocolError);
  });

  test('accepts the preface byte by byte, immediately followed by requests', async () => {
    const client = await probe.connect();
    for (const byte of preface) client.socket.write(Buffer.from([byte]));
    client.send(settingsFrame(), putFrames(1));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test.each([
    ['HEADERS', openPut],
    ['an acknowledgment', rawFrame(FrameType.settings, Flag.ack, 0, nothing)],
    ['PING', pingFrame()],
  ])('the first frame must be SETTINGS, not %s', async (_name, frame) => {
    const client = await probe.connect();
    client.send(preface, frame);
    await expectConnectionError(probe, client, ErrorCode.protocolError);
  });
});

describe('4 frames', () => {
  test('ignores unknown frame types, including on streams', async () => {
    const client = await probe.client();
    client.send(rawFrame(0x77, 0xff, 0, Buffer.from('what')), openPut, rawFrame(0x10, 0xff, 1, nothing));
    client.send(dataFrame(1, emptyPut, Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('undefined flags and the reserved bit are ignored', async () => {
    const client = await probe.client();
    client.send(rawFrame(FrameType.ping, 0xfe, 0, Buffer.from('abcdefgh')));
    client.send(rawFrame(FrameType.headers, Flag.endHeaders | 0x82, 0x8000_0001, encodeFields(grpcFields())));
    client.send(dataFrame(1, emptyPut, Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
    await client.next((frame) => frame.type === FrameType.ping && frame.payload.toString() === 'abcdefgh');
  });

  test('accepts a frame of the maximum size', async () => {
    const client = await probe.client();
    const message = grpcMessage(Buffer.concat([Buffer.from([0x12, 0xf7, 0x7f]), Buffer.alloc(16_375, 'v')]));
    expect(message.length).toBe(16_383);
    client.send(
      openPut,
      rawFrame(FrameType.data, Flag.padded | Flag.endStream, 1, Buffer.concat([Buffer.from([0]), message])),
    );
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('4.3: an undecodable header block is a connection error in any stream state', async () => {
    const bad = Buffer.from([0xff, 0xff, 0xff, 0xff, 0xff]);
    const good = encodeFields(grpcFields());
    for (const frames of [
      [headersFrame(1, bad)],
      [openPut, headersFrame(1, bad, Flag.endHeaders | Flag.endStream)],
      [headersFrame(1, good, 0), rawFrame(FrameType.continuation, Flag.endHeaders, 1, bad)],
      [openPut, rstFrame(1), headersFrame(1, bad)],
    ]) {
      const client = await probe.client();
      client.send(...frames);
      await expectConnectionError(probe, client, ErrorCode.compressionError);
    }
  });

  test('4.1: sends only known frame types and flags, with the reserved bit unset', async () => {
    const client = await probe.client();
    client.send(putFrames(1), pingFrame(), headersFrame(3, grpcFields(watchPath)), rstFrame(3));
    client.send(headersFrame(5, [[':method', 'POST']]), headersFrame(7, grpcFields('/no/where')));
    await client.settle();
    client.send(dataFrame(0, nothing));
    await client.closed;
    const defined: Readonly<Record<number, number>> = {
      [FrameType.data]: Flag.endStream,
      [FrameType.headers]: Flag.endStream | Flag.endHeaders,
      [FrameType.rstStream]: 0,
      [FrameType.settings]: Flag.ack,
      [FrameType.ping]: Flag.ack,
      [FrameType.goAway]: 0,
      [FrameType.windowUpdate]: 0,
      [FrameType.continuation]: Flag.endHeaders,
    };
    for (const { type, flags, streamId } of client.frames) {
      expect([type, flags & ~(defined[type] ?? -1)]).toEqual([type, 0]);
      expect([0, 1, 3, 5, 7]).toContain(streamId);
    }
    expect(new Set(client.frames.map(({ type }) => type)).size).toBeGreaterThanOrEqual(7);
  });

  test('4.3: the header block of a refused stream still updates the HPACK table', async () => {
    const client = await probe.client();
    const indexed = Buffer.concat([Buffer.from([0x40, 3]), Buffer.from('x-a'), Buffer.from([1]), Buffer.from('b')]);
    for (const id of [1, 3, 5, 7]) client.send(headersFrame(id, grpcFields(watchPath)));
    client.send(headersFrame(9, Buffer.concat([encodeFields(grpcFields()), indexed])));
    expect(await client.resetCode(9)).toBe(ErrorCode.refusedStream);
    client.send(rstFrame(1), headersFrame(11, Buffer.concat([encodeFields(grpcFields()), Buffer.from([0xbe])])));
    client.send(dataFrame(11, emptyPut, Flag.endStream));
    expect(await client.trailers(11)).toMatchObject({ 'grpc-status': '0' });
  });

  test.each([
    ['DATA', FrameType.data, 1],
    ['HEADERS', FrameType.headers, 3],
    ['SETTINGS', FrameType.settings, 0],
    ['an unknown type', 0x55, 0],
  ])(
    '%s larger than SETTINGS_MAX_FRAME_SIZE is a connection error before its payload arrives',
    async (_n, type, stream) => {
      const client = await probe.client();
      client.send(openPut, rawFrame(type, 0, stream, nothing, 16_385));
      await expectConnectionError(probe, client, ErrorCode.frameSizeError);
    },
  );

  test('rejects a header block interrupted by a frame of another stream or type', async () => {
    const begin = headersFrame(1, grpcFields(), 0);
    for (const intruder of [
      dataFrame(1, nothing),
      headersFrame(3, grpcFields()),
      rawFrame(FrameType.continuation, Flag.endHeaders, 3, nothing),
      pingFrame(),
      settingsFrame(),
      rawFrame(0x99, 0, 0, nothing),
      rawFrame(FrameType.priority, 0, 1, Buffer.alloc(5)),
    ]) {
      const client = await probe.client();
      client.send(begin, intruder);
      await expectConnectionError(probe, client, ErrorCode.protocolError);
    }
  });
});

describe('5.1 stream states', () => {
  test.each([
    ['DATA', dataFrame(1, nothing)],
    ['RST_STREAM', rstFrame(1)],
    ['WINDOW_UPDATE', windowUpdateFrame(1, 1)],
    ['CONTINUATION', rawFrame(FrameType.continuation, Flag.endHeaders, 1, nothing)],
    ['DATA on an even stream', dataFrame(2, nothing)],
    ['RST_STREAM on an even stream', rstFrame(2)],
    ['WINDOW_UPDATE on an even stream', windowUpdateFrame(2, 1)],
  ])('idle: %s is a connection error', async (_name, frame) => {
    const client = await probe.client();
    client.send(frame);
    await expectConnectionError(probe, client, ErrorCode.protocolError);
  });

  test.each([
    ['DATA', dataFrame(1, nothing)],
    ['HEADERS', headersFrame(1, [], Flag.endHeaders | Flag.endStream)],
    ['HEADERS of another request', headersFrame(1, grpcFields())],
  ])('half-closed (remote): %s is a stream error', async (_name, frame) => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(rangePath)), dataFrame(1, grpcMessage(nothing), Flag.endStream), frame);
    await expectStreamError(client, 1, ErrorCode.streamClosed);
    expect(probe.held[0]?.call.cancelled).toBe(true);
  });

  test('half-closed (remote): WINDOW_UPDATE, PRIORITY and RST_STREAM are accepted', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(rangePath)), dataFrame(1, grpcMessage(nothing), Flag.endStream));
    client.send(windowUpdateFrame(1, 100), rawFrame(FrameType.priority, 0, 1, Buffer.alloc(5)), rstFrame(1));
    await client.put(3);
    expect(probe.held[0]?.call.cancelled).toBe(true);
  });

  test.each([
    ['DATA', dataFrame(1, nothing)],
    ['HEADERS', headersFrame(1, grpcFields())],
  ])('closed by END_STREAM: %s is a connection error', async (_name, frame) => {
    const client = await probe.client();
    await client.put(1);
    client.send(frame);
    await expectConnectionError(probe, client, ErrorCode.streamClosed);
  });

  test.each([
    ['DATA', dataFrame(1, nothing)],
    ['HEADERS', headersFrame(1, grpcFields())],
  ])('closed by the client with RST_STREAM: %s is a stream error', async (_name, frame) => {
    const client = await probe.client();
    client.send(openPut, rstFrame(1), frame);
    await expectStreamError(client, 1, ErrorCode.streamClosed);
  });

  test('closed by the server with RST_STREAM: in-flight frames are ignored but still update the HPACK table', async () => {
    const client = await probe.client();
    const indexed = Buffer.concat([Buffer.from([0x40, 3]), Buffer.from('x-a'), Buffer.from([1]), Buffer.from('b')]);
    // The server resets this malformed request.
    client.send(headersFrame(1, [[':method', 'POST']]));
    expect(await client.resetCode(1)).toBe(ErrorCode.protocolError);
    client.send(dataFrame(1, Buffer.alloc(100)), headersFrame(1, indexed, Flag.endHeaders | Flag.endStream));
    client.send(windowUpdateFrame(1, 1), rstFrame(1));
    // Index 62 exists only if the previous block was decoded.
    client.send(headersFrame(3, Buffer.concat([encodeFields(grpcFields()), Buffer.from([0xbe])])));
    client.send(dataFrame(3, emptyPut, Flag.endStream));
    expect(await client.trailers(3)).toMatchObject({ 'grpc-status': '0' });
  });

  test('closed: WINDOW_UPDATE, RST_STREAM and PRIORITY are ignored', async () => {
    const client = await probe.client();
    await client.put(1);
    client.send(windowUpdateFrame(1, 1), rstFrame(1), rawFrame(FrameType.priority, 0, 1, Buffer.alloc(5)));
    await client.put(3);
  });

  test('5.1.1: clients may only open odd-numbered streams', async () => {
    const client = await probe.client();
    client.send(headersFrame(2, grpcFields()));
    await expectConnectionError(probe, client, ErrorCode.protocolError);
  });

  test.each([
    ['HEADERS', headersFrame(3, grpcFields())],
    ['DATA', dataFrame(3, nothing)],
  ])('5.1.1: %s on a skipped stream id is a connection error', async (_name, frame) => {
    const client = await probe.client();
    await client.put(1);
    await client.put(5);
    client.send(frame);
    await expectConnectionError(probe, client, ErrorCode.protocolError);
  });

  test('5.1.2: streams beyond SETTINGS_MAX_CONCURRENT_STREAMS are refused and can be retried', async () => {
    const client = await probe.client();
    const settings = client.frames[0]!.payload;
    expect(settings.indexOf(Buffer.concat([Buffer.from([0, Setting.maxConcurrentStreams]), uint32(4)])) % 6).toBe(0);
    for (const id of [1, 3, 5, 7, 9]) client.send(headersFrame(id, grpcFields(watchPath)));
    expect(await client.resetCode(9)).toBe(ErrorCode.refusedStream);
    expect(probe.watches.length).toBe(4);
    client.send(rstFrame(3));
    await client.put(11);
  });

  test('5.4.2: never responds to RST_STREAM with RST_STREAM, for any stream or code', async () => {
    const client = await probe.client();
    await client.put(1);
    client.send(rstFrame(1), headersFrame(3, grpcFields(watchPath)), rstFrame(3, 0xdead_beef), rstFrame(3));
    await client.put(5);
    expect(client.frames.some(({ type }) => type === FrameType.rstStream)).toBe(false);
    expect(probe.watches[0]?.call.cancelled).toBe(true);
  });

  test('5.4.1: GOAWAY contains the id of the last accepted stream', async () => {
    const client = await probe.client();
    client.send(putFrames(7), putFrames(13), dataFrame(0, nothing));
    await client.closed;
    const goAway = client.frames.at(-1)!;
    expect([goAway.type, goAway.streamId, readUint32(goAway.payload, 0)]).toEqual([FrameType.goAway, 0, 13]);
    expect(client.frames.filter((frame) => (frame.flags & Flag.endStream) !== 0 && frame.streamId === 13).length).toBe(
      1,
    );
  });
});

describe('5.2 and 6.9 flow control', () => {
  test('DATA that exceeds the stream window is a stream error', async () => {
    probe.pauseWatches = true;
    const client = await probe.client();
    const part = Buffer.alloc(16_384);
    client.send(headersFrame(1, grpcFields(watchPath)));
    for (let sent = 0; sent < h2Limits.streamWindowBytes; sent += part.length) client.send(dataFrame(1, part));
    await client.settle();
    expect(client.frames.some((frame) => frame.type === FrameType.rstStream)).toBe(false);
    client.send(dataFrame(1, Buffer.alloc(1)));
    await expectStreamError(client, 1, ErrorCode.flowControlError);
    expect(probe.watches[0]?.call.cancelled).toBe(true);
  });

  test('padding counts against the flow-control windows and is credited back', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(watchPath)));
    const padded = Buffer.concat([Buffer.from([250]), grpcMessage(nothing), Buffer.alloc(250)]);
    const half = h2Limits.connectionWindowBytes / 2;
    const frame = rawFrame(FrameType.data, Flag.padded, 1, padded);
    const batch = Buffer.concat(Array.from({ length: 256 }, () => frame));
    for (let sent = 0; sent <= half; sent += 256 * 256) client.send(batch);
    await client.next(({ type, streamId }) => type === FrameType.windowUpdate && streamId === 1);
    const update = await client.next(({ type, streamId, payload }) => {
      return type === FrameType.windowUpdate && streamId === 0 && readUint32(payload, 0) <= half + 16_384;
    });
    expect(readUint32(update.payload, 0)).toBeGreaterThanOrEqual(half);
  });

  test.each([
    ['that the server reset', ErrorCode.protocolError, headersFrame(1, [[':method', 'POST']])],
    ['that received an early response', ErrorCode.noError, headersFrame(1, grpcFields('/no/where'))],
  ])('DATA on a stream %s counts against the connection window and is credited back', async (_name, code, open) => {
    const client = await probe.client();
    client.send(open);
    expect(await client.resetCode(1)).toBe(code);
    const half = h2Limits.connectionWindowBytes / 2;
    const frame = dataFrame(1, Buffer.alloc(16_384));
    for (let sent = 0; sent < half; sent += 16_384) client.send(frame);
    const isUpdate = ({ type, payload }: RawFrame) =>
      type === FrameType.windowUpdate && readUint32(payload, 0) === half;
    expect((await client.next(isUpdate)).streamId).toBe(0);
    await client.put(3);
  });

  test('sends headers while the window is exhausted, and completes the response once it reopens', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 0]]);
    client.send(putFrames(1));
    await client.settle();
    const types = () => client.frames.filter(({ streamId }) => streamId === 1).map(({ type }) => type);
    expect(types()).toEqual([FrameType.headers]);
    client.send(windowUpdateFrame(1, 1_000));
    await client.trailers(1);
    expect(types()).toEqual([FrameType.headers, FrameType.data, FrameType.headers]);
  });

  test('respects a stream window that was set before the stream opened', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 5]]);
    client.send(putFrames(1));
    await client.settle();
    expect(client.body(1).length).toBe(5);
    client.send(windowUpdateFrame(1, 1));
    await client.settle();
    expect(client.body(1).length).toBe(6);
    client.send(windowUpdateFrame(1, 1_000));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('stops sending while a window is negative and resumes when it is positive', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 5]]);
    client.send(putFrames(1));
    await client.settle();
    client.send(settingsFrame([[Setting.initialWindowSize, 1]]));
    client.send(windowUpdateFrame(1, 4));
    await client.settle();
    expect(client.body(1).length).toBe(5);
    client.send(windowUpdateFrame(1, 1));
    await client.settle();
    expect(client.body(1).length).toBe(6);
    client.send(settingsFrame([[Setting.initialWindowSize, 100]]));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('respects the connection window regardless of stream windows', async () => {
    const client = await probe.client([[Setting.initialWindowSize, windowLimit]]);
    const value = Buffer.alloc(60_000, 1);
    client.send(...largePut(1, value), ...largePut(3, value));
    await client.settle();
    expect(client.body(1).length + client.body(3).length).toBe(65_535);
    client.send(windowUpdateFrame(0, 100_000));
    await Promise.all([client.trailers(1), client.trailers(3)]);
    expect(client.body(3).length).toBeGreaterThan(60_000);
  });

  test('splits responses according to the maximum frame size of the client', async () => {
    const client = await probe.client([
      [Setting.initialWindowSize, 1 << 20],
      [Setting.maxFrameSize, 20_000],
    ]);
    client.send(...largePut(1, Buffer.alloc(50_000, 1)));
    await client.trailers(1);
    const sizes = client.frames.filter((frame) => frame.type === FrameType.data).map((frame) => frame.payload.length);
    expect(sizes.slice(0, 2)).toEqual([20_000, 20_000]);
  });

  test.each([
    ['WINDOW_UPDATE beyond 2^31-1 on the connection', windowUpdateFrame(0, windowLimit), ErrorCode.flowControlError],
    ['WINDOW_UPDATE by 0 on the connection', windowUpdateFrame(0, 0), ErrorCode.protocolError],
    ['WINDOW_UPDATE of three bytes', rawFrame(FrameType.windowUpdate, 0, 0, Buffer.alloc(3)), ErrorCode.frameSizeError],
    [
      'an initial window beyond 2^31-1',
      settingsFrame([[Setting.initialWindowSize, windowLimit + 1]]),
      ErrorCode.flowControlError,
    ],
  ])('%s is a connection error', async (_name, frame, code) => {
    const client = await probe.client();
    client.send(frame);
    await expectConnectionError(probe, client, code);
  });

  test('an initial window size that overflows the window of an open stream is a connection error', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(watchPath)), windowUpdateFrame(1, windowLimit - 65_535));
    client.send(settingsFrame([[Setting.initialWindowSize, 65_536]]));
    await expectConnectionError(probe, client, ErrorCode.flowControlError);
  });

  test.each([
    ['beyond 2^31-1', windowLimit, ErrorCode.flowControlError],
    ['by 0', 0, ErrorCode.protocolError],
  ])('WINDOW_UPDATE %s on a stream is a stream error', async (_name, increment, code) => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(watchPath)), windowUpdateFrame(1, increment));
    await expectStreamError(client, 1, code);
  });
});

describe('6 frame definitions', () => {
  test.each([
    ['DATA on stream 0', dataFrame(0, nothing), ErrorCode.protocolError],
    ['padded DATA without a pad length', rawFrame(FrameType.data, Flag.padded, 1, nothing), ErrorCode.frameSizeError],
    [
      'DATA with only excess padding',
      rawFrame(FrameType.data, Flag.padded, 1, Buffer.from([1])),
      ErrorCode.protocolError,
    ],
    [
      'DATA with padding as long as the frame',
      rawFrame(FrameType.data, Flag.padded, 1, Buffer.from([3, 0, 0])),
      ErrorCode.protocolError,
    ],
    ['HEADERS on stream 0', headersFrame(0, grpcFields()), ErrorCode.protocolError],
    [
      'HEADERS with too much padding',
      rawFrame(FrameType.headers, Flag.padded | Flag.endHeaders, 3, Buffer.from([9, 0x82])),
      ErrorCode.protocolError,
    ],
    [
      'HEADERS with truncated priority fields',
      rawFrame(FrameType.headers, Flag.priority | Flag.endHeaders, 3, Buffer.alloc(4)),
      ErrorCode.frameSizeError,
    ],
    [
      'HEADERS whose padding overlaps the priority fields',
      rawFrame(
        FrameType.headers,
        Flag.priority | Flag.padded | Flag.endHeaders,
        3,
        Buffer.concat([Buffer.from([4]), Buffer.alloc(8)]),
      ),
      ErrorCode.protocolError,
    ],
    ['PRIORITY on stream 0', rawFrame(FrameType.priority, 0, 0, Buffer.alloc(5)), ErrorCode.protocolError],
    ['RST_STREAM on stream 0', rstFrame(0), ErrorCode.protocolError],
    ['RST_STREAM of three bytes', rawFrame(FrameType.rstStream, 0, 1, Buffer.alloc(3)), ErrorCode.frameSizeError],
    ['SETTINGS on a stream', rawFrame(FrameType.settings, 0, 1, nothing), ErrorCode.protocolError],
    ['SETTINGS of five bytes', rawFrame(FrameType.settings, 0, 0, Buffer.alloc(5)), ErrorCode.frameSizeError],
    [
      'a SETTINGS acknowledgment with a payload',
      rawFrame(FrameType.settings, Flag.ack, 0, Buffer.alloc(6)),
      ErrorCode.frameSizeError,
    ],
    ['ENABLE_PUSH of 2', settingsFrame([[Setting.enablePush, 2]]), ErrorCode.protocolError],
    ['MAX_FRAME_SIZE of 16383', settingsFrame([[Setting.maxFrameSize, 16_383]]), ErrorCode.protocolError],
    ['MAX_FRAME_SIZE of 2^24', settingsFrame([[Setting.maxFrameSize, 1 << 24]]), ErrorCode.protocolError],
    ['PUSH_PROMISE', rawFrame(FrameType.pushPromise, Flag.endHeaders, 1, uint32(2)), ErrorCode.protocolError],
    ['PING on a stream', rawFrame(FrameType.ping, 0, 1, Buffer.alloc(8)), ErrorCode.protocolError],
    ['PING of seven bytes', rawFrame(FrameType.ping, 0, 0, Buffer.alloc(7)), ErrorCode.frameSizeError],
    ['PING of nine bytes', rawFrame(FrameType.ping, 0, 0, Buffer.alloc(9)), ErrorCode.frameSizeError],
    ['GOAWAY on a stream', rawFrame(FrameType.goAway, 0, 1, Buffer.alloc(8)), ErrorCode.protocolError],
    ['GOAWAY of seven bytes', rawFrame(FrameType.goAway, 0, 0, Buffer.alloc(7)), ErrorCode.frameSizeError],
    ['CONTINUATION on stream 0', rawFrame(FrameType.continuation, 0, 0, nothing), ErrorCode.protocolError],
    [
      'CONTINUATION after a complete block',
      rawFrame(FrameType.continuation, Flag.endHeaders, 1, nothing),
      ErrorCode.protocolError,
    ],
    [
      'PRIORITY of four bytes on an idle stream',
      rawFrame(FrameType.priority, 0, 9, Buffer.alloc(4)),
      ErrorCode.frameSizeError,
    ],
  ])('%s is a connection error', async (_name, frame, code) => {
    const client = await probe.client();
    client.send(openPut, frame);
    await expectConnectionError(probe, client, code);
  });

  test('PRIORITY of four bytes on an open stream is a stream error', async () => {
    const client = await probe.client();
    client.send(openPut, rawFrame(FrameType.priority, 0, 1, Buffer.alloc(4)));
    await expectStreamError(client, 1, ErrorCode.frameSizeError);
  });

  test('ignores PRIORITY in every stream state, including self-dependencies', async () => {
    const client = await probe.client();
    client.send(rawFrame(FrameType.priority, 0, 7, Buffer.concat([uint32(7), Buffer.from([1])])));
    client.send(rawFrame(FrameType.priority, 0, 2, Buffer.alloc(5)));
    await client.put(1);
  });

  test('strips padding and priority fields from HEADERS, and padding from DATA', async () => {
    const client = await probe.client();
    const block = encodeFields(grpcFields());
    const payload = Buffer.concat([Buffer.from([7]), uint32(0x8000_0001), Buffer.from([16]), block, Buffer.alloc(7)]);
    client.send(rawFrame(FrameType.headers, Flag.padded | Flag.priority | Flag.endHeaders, 1, payload));
    const padded = Buffer.concat([Buffer.from([200]), emptyPut, Buffer.alloc(200)]);
    client.send(rawFrame(FrameType.data, Flag.padded | Flag.endStream, 1, padded));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('reassembles a header block from many frames', async () => {
    const client = await probe.client();
    const block = encodeFields(grpcFields());
    client.send(headersFrame(1, block.subarray(0, 10), 0));
    for (let at = 10; at < block.length; at += 5) {
      const isLast = at + 5 >= block.length;
      client.send(rawFrame(FrameType.continuation, isLast ? Flag.endHeaders : 0, 1, block.subarray(at, at + 5)));
    }
    client.send(dataFrame(1, emptyPut, Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('accepts CONTINUATION after HEADERS with END_STREAM', async () => {
    const client = await probe.client();
    const block = encodeFields(grpcFields(watchPath));
    client.send(headersFrame(1, block.subarray(0, 10), Flag.endStream));
    client.send(rawFrame(FrameType.continuation, Flag.endHeaders, 1, block.subarray(10)));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('acknowledges SETTINGS and ignores unknown settings', async () => {
    const client = await probe.client();
    client.send(
      settingsFrame([
        [0x99, 7],
        [Setting.maxHeaderListSize, 1],
        [Setting.maxConcurrentStreams, 0],
      ]),
    );
    await client.put(1);
    const acks = client.frames.filter((frame) => frame.type === FrameType.settings && frame.flags === Flag.ack);
    expect(acks.length).toBe(2);
  });

  test('applies the entries of a SETTINGS frame in order', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 0]]);
    client.send(
      settingsFrame([
        [Setting.initialWindowSize, 100],
        [Setting.initialWindowSize, 3],
      ]),
      putFrames(1),
    );
    await client.settle();
    expect(client.body(1).length).toBe(3);
  });

  test('does not respond to a PING acknowledgment', async () => {
    const client = await probe.client();
    client.send(pingFrame('ack only', Flag.ack));
    await client.put(1);
    expect(client.frames.some((frame) => frame.type === FrameType.ping)).toBe(false);
  });

  test('starts the next header block with a size update after the client shrinks the table', async () => {
    const client = await probe.client([[Setting.headerTableSize, 100]]);
    await client.put(1);
    await client.put(3);
    const blocks = client.frames.filter((frame) => frame.type === FrameType.headers && frame.streamId > 0);
    expect(blocks.map((frame) => frame.payload[0]! & 0xe0).filter((bits) => bits === 0x20).length).toBe(1);
    expect(blocks[0]!.payload[0]).toBe(0x20);
  });

  test('acknowledges SETTINGS before sending frames that depend on them', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 0]]);
    client.send(putFrames(1));
    await client.settle();
    const before = client.frames.length;
    client.send(
      settingsFrame([
        [Setting.initialWindowSize, 100],
        [Setting.headerTableSize, 0],
      ]),
    );
    await client.trailers(1);
    const [ack, data, end] = client.frames.slice(before);
    expect([ack?.type, ack?.flags, data?.type, end?.type]).toEqual([
      FrameType.settings,
      Flag.ack,
      FrameType.data,
      FrameType.headers,
    ]);
    expect(end?.payload[0]).toBe(0x20);
  });

  test('acknowledges PING with the same payload', async () => {
    const client = await probe.client();
    client.send(pingFrame('\x00\xff\x01ping!'));
    const response = await client.next((frame) => frame.type === FrameType.ping);
    expect([response.flags, response.payload.toString('latin1')]).toEqual([Flag.ack, '\x00\xff\x01ping!']);
  });

  test('completes in-flight calls after GOAWAY from the client', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(rangePath)), dataFrame(1, grpcMessage(nothing), Flag.endStream));
    client.send(rawFrame(FrameType.goAway, 0, 0, Buffer.alloc(8)));
    client.send(rawFrame(FrameType.goAway, 0, 0, Buffer.concat([uint32(0), uint32(0xdead_beef), Buffer.from('why')])));
    await client.settle();
    probe.held[0]?.reply.encoded(nothing);
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });
});

function largePut(streamId: number, value: Buffer): Buffer[] {
  const message = grpcMessage(PutRequest.encode(PutRequest.create({ key: Buffer.from('k'), value })));
  const frames = [headersFrame(streamId, grpcFields())];
  for (let at = 0; at < message.length; at += 16_384) {
    const part = message.subarray(at, at + 16_384);
    frames.push(dataFrame(streamId, part, at + part.length === message.length ? Flag.endStream : 0));
  }
  return frames;
}
