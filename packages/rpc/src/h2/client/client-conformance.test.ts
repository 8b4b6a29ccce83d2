/**
 * Tests the client against RFC 9113 and RFC 7541: the frames it sends, and the valid ones it must
 * accept.
 */
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer, type TLSSocket } from 'node:tls';
import { silentLogger } from '@quorate/base';
import { Status } from '@quorate/proto';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { MemoryLogger, realClock } from '../../testing/served.ts';
import { writeCertificate } from '../../tls/certificate.ts';
import { type TlsSettings, tlsDefaults } from '../../tls/settings.ts';
import { TlsDialer } from '../../tls/tls-dialer.ts';
import { h2Limits } from '../connection-limits.ts';
import { ErrorCode, Flag, FrameType, frameHeaderBytes, Setting } from '../frames.ts';
import { HpackDecoder } from '../hpack-decoder.ts';
import { encodeFields, type FieldText } from '../hpack-encoder.ts';
import {
  dataFrame,
  grpcMessage,
  headersFrame,
  pingFrame,
  preface,
  type RawFrame,
  rawFrame,
  rstFrame,
  settingsFrame,
  windowUpdateFrame,
} from '../testing/raw-client.ts';
import { headFields, lastFlags, okTrailers, RawServer, RecordingListener } from '../testing/raw-server.ts';
import { connectH2 } from './client-connection.ts';

vi.setConfig({ testTimeout: 60_000 });

const nothing = Buffer.alloc(0);
const head = headersFrame(1, headFields);
const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const one of open.splice(0)) await one.close();
});

async function calling(...args: Parameters<typeof RawServer.calling>) {
  const made = await RawServer.calling(...args);
  open.push(made.server);
  return made;
}

function fieldsOf(block: Buffer): FieldText[] {
  return new HpackDecoder(1 << 20).decode(block, 0, block.length).fields.map(({ name, value }) => [name, value]);
}

const isReset = ({ type }: RawFrame): boolean => type === FrameType.rstStream;

describe('sent frames', () => {
  test('sends each pseudo-header once and first, and uses lowercase names', async () => {
    const { server } = await calling();
    server.connection.unary('/a.B/C', nothing, 2_500).catch(() => {});
    const opened = await server.next(({ type, streamId }) => type === FrameType.headers && streamId === 3);
    expect(fieldsOf(opened.payload)).toEqual([
      [':method', 'POST'],
      [':scheme', 'http'],
      [':path', '/a.B/C'],
      [':authority', expect.stringMatching(/^127\.0\.0\.1:\d+$/)],
      ['content-type', 'application/grpc'],
      ['te', 'trailers'],
      ['grpc-accept-encoding', 'identity,deflate,gzip'],
      ['grpc-timeout', '2500m'],
    ]);
  });

  test('sends only known frame types and flags, on increasing odd streams, with the reserved bit unset', async () => {
    const { server, call } = await calling();
    for (let i = 0; i < 3; i++) server.connection.open('/a/b', new RecordingListener()).end();
    call.cancel();
    server.send(pingFrame());
    await server.settle();
    server.connection.close();
    await server.goAwayCode();
    const defined: Readonly<Record<number, number>> = {
      [FrameType.data]: Flag.endStream,
      [FrameType.headers]: Flag.endStream | Flag.endHeaders,
      [FrameType.rstStream]: 0,
      [FrameType.settings]: Flag.ack,
      [FrameType.ping]: Flag.ack,
      [FrameType.goAway]: 0,
      [FrameType.windowUpdate]: 0,
    };
    for (const { type, flags, streamId } of server.frames) {
      expect([type, flags & ~(defined[type] ?? -1)]).toEqual([type, 0]);
      expect([0, 1, 3, 5, 7]).toContain(streamId);
    }
    const opened = server.frames.filter(({ type }) => type === FrameType.headers).map(({ streamId }) => streamId);
    expect(opened).toEqual([1, 3, 5, 7]);
  });

  test('sends END_STREAM without waiting for the flow-control window', async () => {
    const { server, call } = await calling();
    server.send(settingsFrame([[Setting.initialWindowSize, 0]]));
    await server.settle();
    call.end();
    const last = await server.next(({ type, streamId }) => type === FrameType.data && streamId === 1);
    expect([last.flags, last.payload.length]).toEqual([Flag.endStream, 0]);
  });

  test('sends nothing on a stream after receiving RST_STREAM', async () => {
    const { server, call, recorded } = await calling();
    server.send(settingsFrame([[Setting.initialWindowSize, 0]]));
    await server.settle();
    call.send(Buffer.from('waits for a window'));
    server.send(rstFrame(1, 0xdead_beef), rstFrame(1));
    expect(await recorded.ended).toMatchObject({ code: Status.INTERNAL });
    const before = server.frames.length;
    server.send(settingsFrame([[Setting.initialWindowSize, 100]]));
    expect(call.send(nothing)).toBe(false);
    call.end();
    call.cancel();
    await server.settle();
    const after = server.frames.slice(before);
    expect(after.filter(({ streamId }) => streamId === 1)).toEqual([]);
    expect(server.frames.some(isReset)).toBe(false);
  });

  test('sends no data while the stream window is negative', async () => {
    const { server, call } = await calling();
    call.send(Buffer.alloc(995));
    await server.next(({ type }) => type === FrameType.data);
    server.send(settingsFrame([[Setting.initialWindowSize, 500]]));
    await server.settle();
    call.send(Buffer.alloc(95));
    server.send(windowUpdateFrame(1, 500));
    await server.settle();
    expect(server.dataBytes(1)).toBe(1_000);
    server.send(windowUpdateFrame(1, 1));
    await server.next(({ type, payload }) => type === FrameType.data && payload.length === 1);
    server.send(windowUpdateFrame(1, 1_000));
    await vi.waitFor(() => expect(server.dataBytes(1)).toBe(1_100), 30_000);
  });
});

describe('accepted input', () => {
  test('ignores unknown frames, settings and flags', async () => {
    const { server } = await calling();
    server.send(rawFrame(0x77, 0xff, 0, Buffer.from('what')), rawFrame(0x10, 0xff, 1, nothing));
    server.send(settingsFrame([[0x99, 7]]), rawFrame(FrameType.ping, 0xfe, 0x8000_0000, Buffer.from('abcdefgh')));
    await server.next(({ type, payload }) => type === FrameType.ping && payload.toString() === 'abcdefgh');
    await server.mustWork();
  });

  test('accepts maximum-size frames, padding and priorities', async () => {
    const { server, recorded } = await calling();
    const block = encodeFields(headFields);
    const prioritized = Buffer.concat([Buffer.from([2]), Buffer.alloc(5), block, Buffer.alloc(2)]);
    server.send(rawFrame(FrameType.priority, 0, 1, Buffer.from([0, 0, 0, 1, 9])));
    server.send(rawFrame(FrameType.headers, Flag.padded | Flag.priority | Flag.endHeaders, 1, prioritized));
    const message = grpcMessage(Buffer.alloc(16_377, 'v'));
    const padded = Buffer.concat([Buffer.from([1]), message, Buffer.alloc(1)]);
    expect(padded.length).toBe(16_384);
    server.send(rawFrame(FrameType.data, Flag.padded, 1, padded), headersFrame(1, okTrailers, lastFlags));
    expect(await recorded.ended).toMatchObject({ code: Status.OK });
    expect(recorded.messages.map((text) => text.length)).toEqual([16_377]);
  });

  test('does not respond to a PING acknowledgment', async () => {
    const { server } = await calling();
    server.send(pingFrame('ack only', Flag.ack));
    await server.mustWork();
    expect(server.frames.some(({ type }) => type === FrameType.ping)).toBe(false);
  });

  test('keeps a complete response when the server then resets the stream', async () => {
    const { server, recorded, call } = await calling();
    server.send(head, dataFrame(1, grpcMessage(Buffer.from('kept'))), headersFrame(1, okTrailers, lastFlags));
    server.send(rstFrame(1, ErrorCode.noError));
    expect(await recorded.ended).toMatchObject({ code: Status.OK });
    expect(recorded.messages).toEqual(['kept']);
    call.end();
    await server.mustWork();
  });

  test('applies frames for a canceled call to the HPACK table and the connection window', async () => {
    const { server, call } = await calling();
    call.cancel();
    await server.resetCode(1);
    const indexed = Buffer.concat([Buffer.from([0x40, 3]), Buffer.from('x-a'), Buffer.from([1]), Buffer.from('b')]);
    server.send(headersFrame(1, Buffer.concat([encodeFields(headFields), indexed])));
    const frame = dataFrame(1, Buffer.alloc(16_384));
    for (let sent = 0; sent < h2Limits.connectionWindowBytes / 2; sent += 16_384) server.send(frame);
    const isUpdate = ({ type, streamId }: RawFrame): boolean => type === FrameType.windowUpdate && streamId === 0;
    // The first WINDOW_UPDATE is part of the connection preface.
    await server.next(() => server.frames.filter(isUpdate).length === 2);
    const second = new RecordingListener();
    server.connection.open('/a/c', second).end();
    await server.next(({ type, streamId }) => type === FrameType.headers && streamId === 3);
    const last = Buffer.concat([encodeFields([...headFields, ...okTrailers]), Buffer.from([0xbe])]);
    server.send(headersFrame(3, last, lastFlags));
    expect(await second.ended).toMatchObject({ code: Status.OK });
  });

  test('accepts content that matches its content-length', async () => {
    const { server, recorded } = await calling();
    const message = grpcMessage(Buffer.from('abc'));
    const length: FieldText = ['content-length', String(message.length)];
    server.send(headersFrame(1, [...headFields, length, length]), dataFrame(1, message));
    server.send(headersFrame(1, okTrailers, lastFlags));
    expect(await recorded.ended).toMatchObject({ code: Status.OK });
  });
});

describe('rejected input', () => {
  const withLength = (length: string, ...more: FieldText[]): Buffer =>
    headersFrame(1, [...headFields, ['content-length', length], ...more]);
  const message = grpcMessage(Buffer.from('abc'));
  const trailers = headersFrame(1, okTrailers, lastFlags);
  test.each<[string, Buffer[]]>([
    ['content shorter than its content-length', [withLength('9'), dataFrame(1, message), trailers]],
    ['content longer than its content-length', [withLength('7'), dataFrame(1, message), trailers]],
    [
      'a content-length without content',
      [headersFrame(1, [...headFields, ['content-length', '5'], ...okTrailers], lastFlags)],
    ],
    ['a non-numeric content-length', [withLength('-1')]],
    ['a conflicting content-length', [withLength('8', ['content-length', '9'])]],
    ['status 101', [headersFrame(1, [[':status', '101']])]],
    ['a connection-specific field', [headersFrame(1, [...headFields, ['transfer-encoding', 'chunked']])]],
    ['a line feed in a value', [headersFrame(1, [...headFields, ['x', 'a\nb']])]],
  ])('%s is a stream error that fails the call', async (_name, frames) => {
    const { server, recorded } = await calling();
    server.send(...frames);
    expect(await server.resetCode(1)).toBe(ErrorCode.protocolError);
    expect(await recorded.ended).toMatchObject({ code: Status.INTERNAL });
    await server.mustWork();
  });

  test.each<[string, number, Buffer]>([
    ['ENABLE_PUSH of 2', ErrorCode.protocolError, settingsFrame([[Setting.enablePush, 2]])],
    ['MAX_FRAME_SIZE of 2^24', ErrorCode.protocolError, settingsFrame([[Setting.maxFrameSize, 1 << 24]])],
    ['WINDOW_UPDATE on an even stream', ErrorCode.protocolError, windowUpdateFrame(2, 1)],
    ['HEADERS on an even stream', ErrorCode.protocolError, headersFrame(2, headFields)],
  ])('%s is a connection error', async (_name, code, frame) => {
    const { server } = await calling();
    server.send(frame);
    expect(await server.goAwayCode()).toBe(code);
  });
});

/** A TLS server that records its clients and parses the frames of the first connection. */
async function secureServer(settings: Partial<TlsSettings> = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-h2-client-'));
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const name = { commonName: 'server' };
  const cert = writeCertificate({
    subject: name,
    issuer: { name, key: privateKey },
    publicKey,
    notBefore: new Date(Date.now() - 3_600_000),
    notAfter: new Date(Date.now() + 3_600_000),
    hosts: ['127.0.0.1', 'localhost'],
  });
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const [certFile, keyFile] = [join(directory, 'cert.pem'), join(directory, 'key.pem')];
  writeFileSync(certFile, cert);
  writeFileSync(keyFile, key);
  let accepted: (socket: TLSSocket) => void;
  const socket = new Promise<TLSSocket>((resolve) => {
    accepted = resolve;
  });
  const server = createServer({ cert, key, ALPNProtocols: ['h2'] }, (one) => {
    one.on('error', () => one.destroy());
    accepted(one);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const dialer = new TlsDialer(
    { ...tlsDefaults, certFile, keyFile, trustedCaFile: certFile, ...settings },
    silentLogger,
  );
  const connection = connectH2({
    host: 'localhost',
    port: (server.address() as AddressInfo).port,
    tls: dialer,
    clock: realClock,
    logger: new MemoryLogger(),
    receiveBytesMax: 1 << 20,
    keepalive: { intervalMs: 60_000, timeoutMs: 60_000 },
    connectTimeoutMs: 60_000,
  });
  open.push({
    close: async () => {
      connection.close();
      (await socket).destroy();
      await new Promise((resolve) => server.close(resolve));
      rmSync(directory, { recursive: true });
    },
  });
  return { connection, socket: await socket };
}

/** Returns the payload of the first HEADERS frame. */
function firstBlock(socket: TLSSocket): Promise<Buffer> {
  return new Promise((resolve) => {
    let bytes: Buffer = nothing;
    socket.on('data', (chunk: Buffer) => {
      bytes = Buffer.concat([bytes, chunk]);
      for (let at = preface.length; bytes.length >= at + frameHeaderBytes; ) {
        const end = at + frameHeaderBytes + bytes.readUIntBE(at, 3);
        if (bytes.length < end) return;
        if (bytes[at + 3] === FrameType.headers) resolve(bytes.subarray(at + frameHeaderBytes, end));
        at = end;
      }
    });
  });
}

describe('over TLS', () => {
  test('uses the https scheme, sends SNI and negotiates h2', async () => {
    const { connection, socket } = await secureServer();
    connection.open('/a/b', new RecordingListener());
    expect(fieldsOf(await firstBlock(socket))).toContainEqual([':scheme', 'https']);
    expect([socket.servername, socket.alpnProtocol]).toEqual(['localhost', 'h2']);
  });

  test('refuses TLS renegotiation and closes the connection', async () => {
    const { connection, socket } = await secureServer({ maxVersion: 'TLSv1.2' });
    const recorded = new RecordingListener();
    connection.open('/a/b', recorded);
    await firstBlock(socket);
    const error = new Promise((resolve) => socket.once('error', resolve));
    socket.renegotiate({}, () => {
      // The failure is reported through the error.
    });
    expect(await error).toMatchObject({ code: 'ERR_SSL_NO_RENEGOTIATION' });
    expect(await recorded.ended).toMatchObject({ code: Status.UNAVAILABLE });
    expect(connection.isClosed).toBe(true);
  });

  test('disconnects from a server that only speaks HTTP/1.1', async () => {
    const server = createTcpServer((socket) => {
      socket.on('error', () => {
        // The client may disconnect before reading everything.
      });
      socket.resume().end('HTTP/1.1 400 Bad Request\r\n\r\n');
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    open.push({ close: () => new Promise((resolve) => server.close(resolve)) });
    const connection = connectH2({
      host: '127.0.0.1',
      port: (server.address() as AddressInfo).port,
      clock: realClock,
      logger: new MemoryLogger(),
      receiveBytesMax: 1 << 20,
      keepalive: { intervalMs: 60_000, timeoutMs: 60_000 },
      connectTimeoutMs: 60_000,
    });
    await expect(connection.unary('/a/b', nothing, 30_000)).rejects.toMatchObject({ status: Status.UNAVAILABLE });
    expect(connection.isClosed).toBe(true);
  });
});
