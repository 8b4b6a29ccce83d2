/** Tests graceful shutdown by the server (RFC 9113, 6.8). */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { ManualClock } from '../testing/served.ts';
import { h2Limits } from './connection-limits.ts';
import { ErrorCode, Flag, FrameType, readUint31, readUint32 } from './frames.ts';
import { encodeFields } from './hpack-encoder.ts';
import { Probe, rangePath } from './testing/probe.ts';
import {
  dataFrame,
  grpcFields,
  grpcMessage,
  headersFrame,
  preface,
  putFrames,
  type RawClient,
  type RawFrame,
  rawFrame,
} from './testing/raw-client.ts';

let probe: Probe;
let clock: ManualClock;
beforeEach(async () => {
  clock = new ManualClock();
  probe = await Probe.open({ clock });
});
afterEach(() => probe.close());

const nothing = Buffer.alloc(0);

function startRange(client: RawClient, id: number): void {
  client.send(headersFrame(id, grpcFields(rangePath)), dataFrame(id, grpcMessage(nothing), Flag.endStream));
}

function goAways(client: RawClient): [lastStreamId: number, code: number][] {
  return client.frames
    .filter((frame) => frame.type === FrameType.goAway)
    .map(({ payload }) => [readUint31(payload, 0), readUint32(payload, 4)]);
}

async function ackPing(client: RawClient): Promise<void> {
  const ping = await client.next((frame) => frame.type === FrameType.ping && frame.flags === 0);
  client.send(rawFrame(FrameType.ping, Flag.ack, 0, ping.payload));
}

const isGoAway = ({ type }: RawFrame): boolean => type === FrameType.goAway;

test('serves streams opened before the client saw GOAWAY, refuses later ones, then closes', async () => {
  const client = await probe.client();
  startRange(client, 1);
  await client.settle();
  const drained = probe.served.transport.drain(5_000);
  await client.next(isGoAway);
  expect(goAways(client)).toEqual([[0x7fff_ffff, ErrorCode.noError]]);
  await client.put(3);
  await ackPing(client);
  await client.next((frame) => isGoAway(frame) && readUint31(frame.payload, 0) === 3);
  client.send(putFrames(5));
  expect(await client.resetCode(5)).toBe(ErrorCode.refusedStream);
  probe.held[0]?.reply.encoded(nothing);
  expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  expect(await client.goAwayCode()).toBe(ErrorCode.noError);
  expect(await drained).toBe(true);
});

test('applies frames of refused streams to the HPACK table and the connection window', async () => {
  const client = await probe.client();
  startRange(client, 1);
  await client.settle();
  const drained = probe.served.transport.drain(5_000);
  await ackPing(client);
  await client.next((frame) => isGoAway(frame) && readUint31(frame.payload, 0) === 1);
  const indexed = Buffer.concat([Buffer.from([0x40, 3]), Buffer.from('x-a'), Buffer.from([1]), Buffer.from('b')]);
  client.send(headersFrame(3, Buffer.concat([encodeFields(grpcFields()), indexed])));
  // Index 62 exists only if the previous block was decoded. An invalid index would close the
  // connection.
  client.send(headersFrame(5, Buffer.concat([encodeFields(grpcFields()), Buffer.from([0xbe])])));
  const part = dataFrame(3, Buffer.alloc(16_384));
  for (let sent = 0; sent < h2Limits.connectionWindowBytes / 2; sent += 16_384) client.send(part);
  // The first WINDOW_UPDATE is part of the connection preface.
  const isUpdate = ({ type, streamId }: RawFrame): boolean => type === FrameType.windowUpdate && streamId === 0;
  await client.next(() => client.frames.filter(isUpdate).length === 2);
  probe.held[0]?.reply.encoded(nothing);
  expect(await client.trailers(1)).toMatchObject({ 'grpc-status': '0' });
  expect(await client.goAwayCode()).toBe(ErrorCode.noError);
  expect(await drained).toBe(true);
});

test('closes an idle connection once the client acknowledges the ping', async () => {
  const client = await probe.client();
  const drained = probe.served.transport.drain(5_000);
  await ackPing(client);
  await client.closed;
  expect(await drained).toBe(true);
  expect(goAways(client).length).toBe(2);
});

test('closes the connection if the client does not acknowledge the ping', async () => {
  const client = await probe.client();
  const drained = probe.served.transport.drain(5_000);
  await client.next(isGoAway);
  clock.advance(1_000);
  await client.closed;
  expect(await drained).toBe(true);
});

test('immediately closes connections without a preface, and refuses new ones', async () => {
  const silent = await probe.connect();
  silent.send(preface.subarray(0, 20));
  // Receiving SETTINGS shows that the server has accepted the connection.
  await silent.next(({ type }) => type === FrameType.settings);
  expect(await probe.served.transport.drain(5_000)).toBe(true);
  await silent.closed;
  const late = await probe.connect();
  late.send(preface);
  await late.closed;
  expect(late.frames).toEqual([]);
});

test('destroys the socket if the client does not close its side', async () => {
  const client = await probe.client();
  client.socket.allowHalfOpen = true;
  const drained = probe.served.transport.drain(5_000);
  const ended = new Promise((resolve) => client.socket.once('end', resolve));
  await ackPing(client);
  await ended;
  expect(client.isClosed).toBe(false);
  clock.advance(1_000);
  expect(await drained).toBe(true);
});
