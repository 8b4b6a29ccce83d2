/** Tests the wire format of requests and responses: gRPC over HTTP/2 and RFC 9113, section 8. */
import { gzipSync } from 'node:zlib';
import { WatchRequest, WatchResponse } from '@quorate/proto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { StatusError } from '../error-status.ts';
import { serveDefaults } from '../server-options.ts';
import { ManualClock } from '../testing/served.ts';
import { h2Limits } from './connection-limits.ts';
import { ErrorCode, Flag, FrameType, Setting } from './frames.ts';
import { encodeFields, type FieldText } from './hpack-encoder.ts';
import { expectStreamError, Probe, rangePath, snapshotPath, watchPath } from './testing/probe.ts';
import {
  dataFrame,
  emptyPut,
  grpcFields,
  grpcMessage,
  headersFrame,
  putFrames,
  putPath,
  type RawClient,
  rawFrame,
  rstFrame,
  windowUpdateFrame,
} from './testing/raw-client.ts';

let probe: Probe;
beforeEach(async () => {
  probe = await Probe.open();
});
afterEach(() => probe.close());

const nothing = Buffer.alloc(0);
const ended = Flag.endHeaders | Flag.endStream;

/** Returns the default request fields with overrides. An undefined value omits the field. */
function fieldsWith(changes: Record<string, string | undefined>): FieldText[] {
  return grpcFields()
    .map(([name, value]): [string, string | undefined] => [name, name in changes ? changes[name] : value])
    .filter((field): field is [string, string] => field[1] !== undefined);
}

describe('8.2 and 8.3: malformed requests are stream errors', () => {
  test.each<[string, FieldText[]]>([
    ['rejects a missing :method', fieldsWith({ ':method': undefined })],
    ['rejects a missing :scheme', fieldsWith({ ':scheme': undefined })],
    ['rejects a missing :path', fieldsWith({ ':path': undefined })],
    ['rejects an empty :path', fieldsWith({ ':path': '' })],
    ['rejects a duplicate :method', [[':method', 'POST'], ...grpcFields()]],
    ['rejects a duplicate :path', [[':path', '/a'], ...grpcFields()]],
    ['rejects a duplicate :scheme', [[':scheme', 'http'], ...grpcFields()]],
    ['rejects a duplicate :authority', [[':authority', 'kvd'], ...grpcFields()]],
    ['rejects :protocol, which is not enabled', [[':protocol', 'websocket'], ...grpcFields()]],
    ['rejects a response pseudo-header', [[':status', '200'], ...grpcFields()]],
    ['rejects an unknown pseudo-header', [[':what', 'x'], ...grpcFields()]],
    [
      'rejects a pseudo-header after a regular field',
      [...fieldsWith({ ':authority': undefined }), [':authority', 'kvd']],
    ],
    ['rejects an uppercase field name', grpcFields(putPath, ['Token', 'x'])],
    ['rejects an empty field name', grpcFields(putPath, ['', 'x'])],
    ['rejects a space in a field name', grpcFields(putPath, ['to ken', 'x'])],
    ['rejects a colon in a field name', grpcFields(putPath, ['to:ken', 'x'])],
    ['rejects DEL in a field name', grpcFields(putPath, ['to\x7fken', 'x'])],
    ['rejects a byte above 0x7f in a field name', grpcFields(putPath, ['t\xf6ken', 'x'])],
    ['rejects NUL in a field value', grpcFields(putPath, ['token', 'a\0b'])],
    ['rejects a line feed in a field value', grpcFields(putPath, ['token', 'a\nb'])],
    ['rejects a carriage return in a field value', grpcFields(putPath, ['token', 'a\rb'])],
    ['rejects a leading space in a field value', grpcFields(putPath, ['token', ' a'])],
    ['rejects a trailing tab in a field value', grpcFields(putPath, ['token', 'a\t'])],
    ['rejects a line feed in :path', fieldsWith({ ':path': '/a\nb' })],
    ['rejects the connection header', grpcFields(putPath, ['connection', 'keep-alive'])],
    ['rejects the proxy-connection header', grpcFields(putPath, ['proxy-connection', 'keep-alive'])],
    ['rejects the keep-alive header', grpcFields(putPath, ['keep-alive', '1'])],
    ['rejects the transfer-encoding header', grpcFields(putPath, ['transfer-encoding', 'chunked'])],
    ['rejects the upgrade header', grpcFields(putPath, ['upgrade', 'h2c'])],
    ['rejects a te header other than trailers', fieldsWith({ te: 'gzip' })],
    ['rejects a non-numeric content-length', grpcFields(putPath, ['content-length', 'x'])],
    [
      'rejects conflicting content-length headers',
      grpcFields(putPath, ['content-length', '1'], ['content-length', '2']),
    ],
    ['rejects CONNECT with a path', fieldsWith({ ':method': 'CONNECT', ':scheme': undefined })],
  ])('%s', async (_what, fields) => {
    const client = await probe.client();
    client.send(headersFrame(1, fields));
    await expectStreamError(client, 1, ErrorCode.protocolError);
  });

  test.each([
    ['shorter', '4', ErrorCode.protocolError],
    ['longer', '5000', ErrorCode.protocolError],
  ])('8.1.1: rejects content %s than its content-length', async (_what, length, code) => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(putPath, ['content-length', length])));
    client.send(dataFrame(1, emptyPut, Flag.endStream));
    await expectStreamError(client, 1, code);
  });

  test('8.1.1: padding does not count toward content-length', async () => {
    const client = await probe.client();
    const padded = Buffer.concat([Buffer.from([3]), emptyPut, Buffer.alloc(3)]);
    for (const [id, length] of [
      [1, emptyPut.length],
      [3, padded.length],
    ] as const) {
      client.send(headersFrame(id, grpcFields(putPath, ['content-length', String(length)])));
      client.send(rawFrame(FrameType.data, Flag.padded | Flag.endStream, id, padded));
    }
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
    await expectStreamError(client, 3, ErrorCode.protocolError);
  });

  test('rejects a content-length without content', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(putPath, ['content-length', '5']), ended));
    await expectStreamError(client, 1, ErrorCode.protocolError);
  });

  test('8.1: trailers must have END_STREAM', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(watchPath)), headersFrame(1, [['x', 'y']]));
    await expectStreamError(client, 1, ErrorCode.protocolError);
  });

  test.each<[string, FieldText]>([
    ['a pseudo-header', [':path', '/a']],
    ['a malformed field', ['Token', 'x']],
  ])('8.1: rejects %s in trailers', async (_what, field) => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(watchPath)), headersFrame(1, [field], ended));
    await expectStreamError(client, 1, ErrorCode.protocolError);
  });
});

describe('well-formed requests', () => {
  test('accepts a correct content-length given twice', async () => {
    const client = await probe.client();
    const length: FieldText = ['content-length', String(emptyPut.length)];
    client.send(headersFrame(1, grpcFields(putPath, length, length)), dataFrame(1, emptyPut, Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test.each(['https', 'ftp', 'HTTP', ''])('accepts the :scheme "%s" without TLS', async (scheme) => {
    const client = await probe.client();
    client.send(headersFrame(1, fieldsWith({ ':scheme': scheme })), dataFrame(1, emptyPut, Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('accepts a request ended by trailers or an empty DATA frame, without a reset', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields()), dataFrame(1, emptyPut), headersFrame(1, [['x-a', 'b']], ended));
    client.send(headersFrame(3, grpcFields()), dataFrame(3, emptyPut), dataFrame(3, nothing, Flag.endStream));
    await client.put(5);
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
    expect(await client.trailers(3)).toMatchObject({ 'grpc-status': '0' });
    expect(client.frames.some((frame) => frame.type === FrameType.rstStream)).toBe(false);
  });

  test('accepts a message that arrives byte by byte', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields()));
    for (const byte of emptyPut) client.send(dataFrame(1, Buffer.from([byte])));
    client.send(dataFrame(1, nothing, Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  });

  test('resets the stream with NO_ERROR after an early response and ignores the rest', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields()), dataFrame(1, emptyPut));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
    expect(await client.resetCode(1)).toBe(ErrorCode.noError);
    client.send(dataFrame(1, Buffer.alloc(1_000)), dataFrame(1, nothing, Flag.endStream));
    await client.put(3);
  });

  test('delivers several messages from one frame in order', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(watchPath)));
    client.send(
      dataFrame(1, Buffer.concat([grpcMessage(nothing), grpcMessage(nothing), grpcMessage(nothing).subarray(0, 3)])),
    );
    await client.settle();
    expect(probe.watched.length).toBe(2);
    client.send(dataFrame(1, Buffer.concat([grpcMessage(nothing).subarray(3), grpcMessage(nothing)]), Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
    expect(probe.watched.length).toBe(4);
  });
});

describe('rejections with the messages of grpc-go', () => {
  test.each<[string, Record<string, string | undefined>, string, string, string]>([
    [
      'a non-gRPC content-type',
      { 'content-type': 'text/plain' },
      '415',
      '3',
      'invalid gRPC request content-type "text/plain"',
    ],
    ['no content-type', { 'content-type': undefined }, '415', '3', 'invalid gRPC request content-type ""'],
    [
      'a content-type with only a matching prefix',
      { 'content-type': 'application/grpcx' },
      '415',
      '3',
      'invalid gRPC request content-type "application/grpcx"',
    ],
    [
      'a method other than POST',
      { ':method': 'GET' },
      '405',
      '13',
      'Received a HEADERS frame with :method "GET" which should be POST',
    ],
    ['an unknown service', { ':path': '/x.Y/Z' }, '200', '12', 'unknown service x.Y'],
    [
      'an unknown method',
      { ':path': '/etcdserverpb.KV/Z' },
      '200',
      '12',
      'unknown method Z for service etcdserverpb.KV',
    ],
    ['a malformed path', { ':path': 'x' }, '200', '12', 'malformed method name: "x"'],
  ])('%s', async (_what, changes, httpStatus, status, message) => {
    const client = await probe.client();
    client.send(headersFrame(1, fieldsWith(changes)));
    expect(await client.trailers(1)).toEqual({
      ':status': httpStatus,
      'content-type': 'application/grpc',
      'grpc-status': status,
      'grpc-message': message,
    });
    await expectStreamError(client, 1, ErrorCode.noError);
    expect(probe.puts).toBe(1);
  });

  test('CONNECT without scheme or path', async () => {
    const client = await probe.client();
    const fields = fieldsWith({ ':method': 'CONNECT', ':scheme': undefined, ':path': undefined });
    client.send(headersFrame(1, fields, ended));
    expect(await client.trailers(1)).toMatchObject({ ':status': '405' });
  });

  test('rejects a complete request without resetting the stream', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, fieldsWith({ ':path': '/x.Y/Z' }), ended));
    await client.put(3);
    expect(client.frames.some((frame) => frame.type === FrameType.rstStream)).toBe(false);
  });

  test.each(['application/grpc+proto', 'application/grpc;charset=utf-8', 'Application/GRPC+proto'])(
    'accepts content-type %s',
    async (contentType) => {
      const client = await probe.client();
      client.send(headersFrame(1, fieldsWith({ 'content-type': contentType })), dataFrame(1, emptyPut, Flag.endStream));
      expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
    },
  );

  test('rejects a malformed grpc-timeout', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(putPath, ['grpc-timeout', '5 minutes']), ended));
    expect(await client.trailers(1)).toMatchObject({ ':status': '400', 'grpc-status': '13' });
  });

  test('rejects an unsupported encoding and lists the supported ones', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(putPath, ['grpc-encoding', 'snappy']), ended));
    expect(await client.trailers(1)).toMatchObject({
      'grpc-status': '12',
      'grpc-accept-encoding': 'gzip',
      'grpc-message': 'grpc: Decompressor is not installed for grpc-encoding "snappy"',
    });
  });

  test('10.5.1: responds with 431 to an oversized header list and keeps the connection open', async () => {
    const client = await probe.client();
    const settings = client.frames[0]!.payload;
    expect(settings.readUInt32BE(settings.indexOf(Buffer.from([0, Setting.maxHeaderListSize])) + 2)).toBe(
      h2Limits.headerListBytesMax,
    );
    const block = encodeFields(grpcFields(putPath, ['token', 'x'.repeat(h2Limits.headerListBytesMax)]));
    client.send(headersFrame(1, block.subarray(0, 16_384), Flag.endStream));
    for (let at = 16_384; at < block.length; at += 16_384) {
      const isLast = at + 16_384 >= block.length;
      client.send(rawFrame(FrameType.continuation, isLast ? Flag.endHeaders : 0, 1, block.subarray(at, at + 16_384)));
    }
    expect(await client.trailers(1)).toEqual({ ':status': '431' });
    await client.put(3);
  });
});

describe('messages', () => {
  test.each<[string, Buffer, string, string]>([
    [
      'with an unknown payload format',
      Buffer.from([2, 0, 0, 0, 0]),
      '13',
      'grpc: received unexpected payload format 2',
    ],
    [
      'compressed without an encoding',
      grpcMessage(nothing, 1),
      '13',
      'grpc: compressed flag set with identity or empty encoding',
    ],
    [
      'with a declared length over the limit',
      Buffer.from([0, 0x7f, 0xff, 0xff, 0xff]),
      '8',
      `grpc: received message larger than max (2147483647 vs. ${serveDefaults.receiveBytesMax})`,
    ],
    ['with a truncated payload', emptyPut.subarray(0, 6), '13', 'unexpected EOF'],
    ['with a truncated prefix', emptyPut.subarray(0, 3), '13', 'unexpected EOF'],
    ['that are missing', nothing, '13', 'unexpected EOF'],
  ])('rejects messages %s', async (_what, body, status, message) => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields()), dataFrame(1, body, Flag.endStream));
    expect(await client.trailers(1)).toMatchObject({ 'grpc-status': status, 'grpc-message': message });
    await client.put(3);
  });

  test.each([serveDefaults.receiveBytesMax, 2 ** 40, Number.POSITIVE_INFINITY])(
    'decompresses gzip messages mixed with uncompressed ones, up to %d bytes',
    async (receiveBytesMax) => {
      await probe.close();
      probe = await Probe.open({ receiveBytesMax });
      const client = await probe.client();
      const gzip = headersFrame(1, grpcFields(watchPath, ['grpc-encoding', 'gzip']));
      client.send(
        gzip,
        dataFrame(1, Buffer.concat([grpcMessage(gzipSync(nothing), 1), grpcMessage(nothing)]), Flag.endStream),
      );
      expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
      expect(probe.watched.length).toBe(2);
    },
  );

  test('rejects invalid gzip data', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(putPath, ['grpc-encoding', 'gzip'])));
    client.send(dataFrame(1, grpcMessage(Buffer.from('no gzip'), 1), Flag.endStream));
    const { 'grpc-status': status, 'grpc-message': message } = await client.trailers(1);
    expect([status, message]).toEqual([
      '13',
      'grpc: failed to decompress the received message: incorrect header check',
    ]);
  });

  test('fails only the call that exceeds the buffer limit of the connection', async () => {
    await probe.close();
    probe = await Probe.open({}, { heldBytesMax: 100_000 });
    probe.pauseWatches = true;
    const client = await probe.client();
    const message = grpcMessage(WatchRequest.encode(WatchRequest.create({})));
    for (const id of [1, 3, 5, 7]) client.send(headersFrame(id, grpcFields(watchPath)));
    for (let i = 0; i < 3; i++) {
      for (const id of [1, 3, 5])
        client.send(dataFrame(id, Buffer.concat(Array.from({ length: 2_000 }, () => message))));
    }
    await client.settle();
    expect(client.frames.some((frame) => frame.type === FrameType.headers)).toBe(false);
    client.send(dataFrame(7, Buffer.alloc(16_000)));
    expect(await client.trailers(7)).toMatchObject({ 'grpc-status': '8' });
    for (const { requests } of probe.watches) requests.resume();
    expect(probe.watched.length).toBe(18_000);
    await client.put(1_001);
    client.send(dataFrame(1, Buffer.concat([message, message, message.subarray(0, 4)])));
    await client.settle();
    expect(probe.watched.length).toBe(18_002);
  });

  test('spreads expensive decompression over event loop iterations, in order', async () => {
    const client = await probe.client();
    const large = WatchRequest.encode(
      WatchRequest.create({ createRequest: { ...createRequest, key: Buffer.alloc(1_000_000) } }),
    );
    const bomb = grpcMessage(gzipSync(large), 1);
    const small = grpcMessage(gzipSync(WatchRequest.encode(WatchRequest.create({ createRequest }))), 1);
    for (const id of [1, 3, 5]) {
      client.send(headersFrame(id, grpcFields(watchPath, ['grpc-encoding', 'gzip'])));
      client.send(dataFrame(id, Buffer.concat([bomb, small]), Flag.endStream));
    }
    for (const id of [1, 3, 5]) expect(await client.trailers(id)).toMatchObject({ 'grpc-status': '0' });
    const sizes = probe.watched.map((request) => request.createRequest?.key.length);
    expect(sizes.filter((size) => size === 1_000_000).length).toBe(3);
    expect(sizes.indexOf(1)).toBeGreaterThan(sizes.indexOf(1_000_000));
  });
});

const createRequest: NonNullable<WatchRequest['createRequest']> = {
  key: Buffer.from('k'),
  rangeEnd: Buffer.alloc(0),
  startRevision: 0,
  progressNotify: false,
  filters: [],
  prevKv: false,
  watchId: 0n,
  fragment: false,
};

describe('responses', () => {
  test('sends headers, one message and trailers for a unary response', async () => {
    const client = await probe.client();
    await client.put(1);
    const [head, data, end] = client.frames.filter((frame) => frame.streamId === 1);
    expect(client.fieldsOf(head!)).toEqual([
      [':status', '200'],
      ['content-type', 'application/grpc'],
    ]);
    expect(data?.payload.readUInt32BE(1)).toBe((data?.payload.length ?? 0) - 5);
    expect(client.fieldsOf(end!)).toEqual([['grpc-status', '0']]);
    expect([head?.flags, data?.flags, end?.flags]).toEqual([Flag.endHeaders, 0, ended]);
  });

  test('sends an error as a trailers-only response with a percent-encoded message', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(rangePath)), dataFrame(1, grpcMessage(nothing), Flag.endStream));
    await client.settle();
    probe.held[0]?.reply.fail(new StatusError(9, '100% ~ Größe\n'));
    expect(await client.trailers(1)).toEqual({
      ':status': '200',
      'content-type': 'application/grpc',
      'grpc-status': '9',
      'grpc-message': '100%25 ~ Gr%C3%B6%C3%9Fe%0A',
    });
    expect(client.frames.filter((frame) => frame.streamId === 1).length).toBe(1);
  });

  test('sends the response headers of a handler even if the call fails', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(rangePath)), dataFrame(1, grpcMessage(nothing), Flag.endStream));
    await client.settle();
    const { call, reply } = probe.held[0]!;
    call.setHeader('x-first', 'a');
    call.setHeader('x-first', 'b');
    call.setTrailer('x-last', 'c');
    reply.fail(new StatusError(9, 'no'));
    expect(await client.trailers(1)).toEqual({ 'grpc-status': '9', 'grpc-message': 'no', 'x-last': 'c' });
    const head = client.frames.find((frame) => frame.streamId === 1);
    expect(client.fieldsOf(head!)).toContainEqual(['x-first', 'b']);
    expect(() => call.setHeader('x\n', 'a')).toThrow(TypeError);
    expect(() => call.setTrailer('x', 'a\nb')).toThrow(TypeError);
  });

  test('splits large trailers into CONTINUATION frames', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(rangePath)), dataFrame(1, grpcMessage(nothing), Flag.endStream));
    await client.settle();
    probe.held[0]?.reply.fail(new StatusError(9, 'x'.repeat(40_000)));
    await client.next((frame) => frame.type === FrameType.continuation && frame.flags === Flag.endHeaders);
    const frames = client.frames.filter((frame) => frame.streamId === 1);
    expect(frames.map(({ type, flags }) => [type, flags])).toEqual([
      [FrameType.headers, Flag.endStream],
      [FrameType.continuation, 0],
      [FrameType.continuation, Flag.endHeaders],
    ]);
    expect(Buffer.concat(frames.map((frame) => frame.payload)).toString('latin1')).toContain('x'.repeat(40_000));
    expect(Math.max(...frames.map((frame) => frame.payload.length))).toBe(16_384);
  });

  test('sends the status after flow-controlled messages, unless the deadline passes', async () => {
    await probe.close();
    const clock = new ManualClock();
    probe = await Probe.open({ clock });
    const client = await probe.client([[Setting.initialWindowSize, 0]]);
    const request = dataFrame(1, grpcMessage(nothing), Flag.endStream);
    client.send(headersFrame(1, grpcFields(snapshotPath)), request);
    client.send(
      headersFrame(3, grpcFields(snapshotPath, ['grpc-timeout', '50m'])),
      dataFrame(3, grpcMessage(nothing), Flag.endStream),
    );
    await client.settle();
    for (const stream of probe.snapshots) {
      stream.sendEncoded(Buffer.alloc(100));
      expect(stream.queuedBytes).toBe(105);
    }
    probe.snapshots[0]?.end();
    clock.advance(100);
    expect(await client.trailers(3)).toEqual({ 'grpc-status': '4', 'grpc-message': 'context deadline exceeded' });
    expect(client.body(3).length).toBe(0);
    client.send(windowUpdateFrame(1, 105));
    expect(await client.trailers(1)).toEqual({ 'grpc-status': '0' });
    expect(client.body(1).length).toBe(105);
  });

  test('notifies the handler when a blocked stream drains', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 0]]);
    client.send(headersFrame(1, grpcFields(watchPath)));
    await client.settle();
    const { stream } = probe.watches[0]!;
    let drained = 0;
    stream.onDrain(() => drained++);
    const large = Buffer.alloc(100_000);
    expect([stream.sendEncoded(large), stream.sendEncoded(large), stream.sendEncoded(large)]).toEqual([
      true,
      true,
      false,
    ]);
    await takeAll(client, 1, 150_000);
    expect(drained).toBe(0);
    await takeAll(client, 1, 30_000);
    expect(drained).toBe(1);
    await takeAll(client, 1, 200_000);
    expect([drained, stream.queuedBytes]).toEqual([1, 0]);
    expect(stream.send(WatchResponse.create())).toBe(true);
  });

  test('shares the connection fairly among busy streams', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 1 << 30]]);
    client.send(windowUpdateFrame(0, 1 << 30));
    for (const id of [1, 3, 5]) {
      client.send(headersFrame(id, grpcFields(snapshotPath)), dataFrame(id, grpcMessage(nothing), Flag.endStream));
    }
    await client.settle();
    for (const stream of probe.snapshots) {
      stream.sendEncoded(Buffer.alloc(1_000_000));
      stream.end();
    }
    client.send(putFrames(7));
    await Promise.all([1, 3, 5, 7].map((id) => client.trailers(id)));
    const order = client.frames.filter((frame) => frame.type === FrameType.data).map((frame) => frame.streamId);
    expect(order.indexOf(7)).toBeLessThan(order.length / 2);
    expect(order.indexOf(5)).toBeLessThan(order.lastIndexOf(1));
    for (const id of [1, 3, 5]) expect(client.body(id).length).toBe(1_000_005);
  });
});

describe('calls that end early', () => {
  test('RST_STREAM cancels a call and discards its queued output', async () => {
    const client = await probe.client([[Setting.initialWindowSize, 0]]);
    client.send(headersFrame(1, grpcFields(snapshotPath)), dataFrame(1, grpcMessage(nothing), Flag.endStream));
    client.send(headersFrame(3, grpcFields(rangePath)), dataFrame(3, grpcMessage(nothing), Flag.endStream));
    await client.settle();
    const [stream] = probe.snapshots;
    stream?.sendEncoded(Buffer.alloc(1_000));
    client.send(rstFrame(1), rstFrame(3));
    await client.settle();
    expect(stream?.queuedBytes).toBe(0);
    expect(stream?.sendEncoded(Buffer.alloc(1))).toBe(false);
    const { call, reply } = probe.held[0]!;
    expect(call.cancelled).toBe(true);
    reply.encoded(nothing);
    await client.settle();
    expect(client.frames.some((frame) => frame.streamId === 3)).toBe(false);
    expect(probe.served.logger.lines).toEqual([]);
  });

  test('closing the connection cancels every call', async () => {
    const client = await probe.client();
    client.send(headersFrame(1, grpcFields(rangePath)), dataFrame(1, grpcMessage(nothing), Flag.endStream));
    client.send(headersFrame(3, grpcFields(watchPath)));
    await client.settle();
    const cancelled = Promise.all(
      [probe.held[0]!.call, probe.watches[0]!.call].map(
        (call) => new Promise<void>((resolve) => call.onCancel(resolve)),
      ),
    );
    client.socket.end();
    await cancelled;
    await client.closed;
  });
});

/** Grows a stream's window by `bytes` and waits until the server has processed the update. */
async function takeAll(client: RawClient, streamId: number, bytes: number): Promise<void> {
  client.send(windowUpdateFrame(0, bytes), windowUpdateFrame(streamId, bytes));
  await client.settle();
}
