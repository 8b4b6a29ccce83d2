/** Large requests under a memory limit, from peers that schedule their streams in ways that RFC 9113 allows. */
import { kvService, PutRequest, PutResponse, Status } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { serveGateway } from '../gateway/testing/served.ts';
import { serviceHandlers } from '../service-table.ts';
import { budgetOf } from '../testing/budget.ts';
import { ManualClock } from '../testing/served.ts';
import { Flag, FrameType, readUint32, Setting } from './frames.ts';
import type { FieldText } from './hpack-encoder.ts';
import { messagePrefixBytes } from './responses.ts';
import { dataFrame, grpcFields, grpcMessage, headersFrame, RawClient, rawFrame } from './testing/raw-client.ts';
import { abandonedMs, probeIntervalMs } from './upload-probe.ts';

const poolBytes = 400_000;
const value = Buffer.alloc(70_000);
const frameBytes = 8_192;
const methods = serviceHandlers(kvService, { put: (_request, _call, reply) => reply.ok(PutResponse.create()) });

interface Protocol {
  readonly fields: readonly FieldText[];
  readonly body: Buffer;
  outcomeOf(fields: Record<string, string>): string | undefined;
}

const json = Buffer.from(JSON.stringify({ key: 'aw==', value: value.subarray(0, 52_500).toString('base64') }));
const protocols: Record<string, Protocol> = {
  gRPC: {
    fields: grpcFields(),
    body: grpcMessage(PutRequest.encode(PutRequest.create({ key: Buffer.from('k'), value }))),
    outcomeOf: (fields) => ({ [Status.OK]: 'ok', [Status.RESOURCE_EXHAUSTED]: 'rejected' })[fields['grpc-status']!],
  },
  JSON: {
    fields: [...grpcFields('/v3/kv/put').slice(0, 4), ['content-length', String(json.length)]],
    body: json,
    outcomeOf: (fields) => ({ 200: 'ok', 429: 'rejected' })[fields[':status']!],
  },
};

interface Stream {
  readonly client: RawClient;
  readonly id: number;
  sentBytes: number;
  windowBytes: number;
  outcome: string | undefined;
}

/** A peer that sends nothing while the stream that it has chosen has no window. It always acknowledges PINGs. */
class Peer {
  readonly clock = new ManualClock();
  readonly budget = budgetOf(this.clock, poolBytes);
  readonly #protocol: Protocol;
  readonly #served = serveGateway(methods, 100_000, this.budget, this.clock);
  /** The number of frames that have been handled on each connection. */
  readonly #seen = new Map<RawClient, number>();
  readonly #streams: Stream[] = [];
  /** The last stream of a round trip, above those of the requests. */
  #lastId = 1_001;

  constructor(protocol: Protocol) {
    this.#protocol = protocol;
  }

  /** Opens `count` streams on new connections, and sends `firstBytes` of each request. */
  async open(count: number, connections: number, firstBytes = frameBytes): Promise<Stream[]> {
    const port = Number((await this.#served).address.split(':')[1]);
    const clients = await Promise.all(Array.from({ length: connections }, () => RawClient.open(port)));
    for (const client of clients) this.#seen.set(client, 0);
    const settings = clients[0]!.frames.find(({ type }) => type === FrameType.settings)!.payload;
    const windowAt = [0, 6, 12, 18, 24].find((at) => settings.readUInt16BE(at) === Setting.initialWindowSize)!;
    const streams = Array.from({ length: count }, (_, i) => ({
      client: clients[i % connections]!,
      id: 2 * Math.floor(i / connections) + 1,
      sentBytes: 0,
      windowBytes: settings.readUInt32BE(windowAt + 2),
      outcome: undefined,
    }));
    this.#streams.push(...streams);
    for (const { client, id } of streams) client.send(headersFrame(id, this.#protocol.fields));
    for (const stream of streams) await this.#send(stream, firstBytes);
    return streams;
  }

  /** Sends one frame of `streams` for each of `turns`, and returns their outcomes. */
  async complete(streams: readonly Stream[], turns: readonly number[]): Promise<string[]> {
    for (const turn of turns) await this.#send(streams[turn]!, frameBytes);
    await this.waitUntil(() => streams.every(({ outcome }) => outcome !== undefined));
    return streams.map(({ outcome }) => outcome!);
  }

  async waitUntil(isDone: () => boolean): Promise<void> {
    for (let rounds = 0; !isDone(); rounds++) {
      if (rounds === 2_000) throw new Error('deadlock');
      const busy = new Set(this.#streams.filter(({ outcome }) => outcome === undefined).map(({ client }) => client));
      await Promise.all([
        new Promise((resolve) => setImmediate(resolve)),
        ...[...busy].map((client) => this.#receive(client)),
      ]);
      this.clock.advance(probeIntervalMs);
    }
  }

  async close(): Promise<void> {
    for (const client of this.#seen.keys()) client.close();
    await (await this.#served).close();
  }

  async #send(stream: Stream, bytes: number): Promise<void> {
    const { body } = this.#protocol;
    const endBytes = Math.min(stream.sentBytes + bytes, body.length);
    while (stream.sentBytes < endBytes) {
      await this.waitUntil(() => stream.outcome !== undefined || stream.windowBytes > stream.sentBytes);
      if (stream.outcome !== undefined) return;
      const piece = body.subarray(stream.sentBytes, Math.min(endBytes, stream.windowBytes));
      stream.sentBytes += piece.length;
      stream.client.send(dataFrame(stream.id, piece, stream.sentBytes === body.length ? Flag.endStream : 0));
    }
  }

  /** Makes a round trip, and handles the frames before it. SETTINGS and PING would exceed their rate limits. */
  async #receive(client: RawClient): Promise<void> {
    this.#lastId += 2;
    const id = this.#lastId;
    client.send(headersFrame(id, grpcFields('/unknown/Method'), Flag.endHeaders | Flag.endStream));
    await client.next(({ streamId }) => streamId === id);
    for (const frame of client.frames.slice(this.#seen.get(client))) {
      if (frame.type === FrameType.ping) client.send(rawFrame(FrameType.ping, Flag.ack, 0, frame.payload));
      const stream = this.#streams.find((one) => one.client === client && one.id === frame.streamId);
      if (stream === undefined) continue;
      if (frame.type === FrameType.windowUpdate) stream.windowBytes += readUint32(frame.payload, 0);
      stream.outcome ??= this.#protocol.outcomeOf(Object.fromEntries(client.fieldsOf(frame)));
    }
    this.#seen.set(client, client.frames.length);
  }
}

function peerOf(protocol: string): Peer {
  const peer = new Peer(protocols[protocol]!);
  onTestFinished(() => peer.close());
  return peer;
}

const framesLeft = Math.ceil(value.length / frameBytes);
/** Each of `count` streams in turn, until all are complete. */
const lockstep = (count: number): number[] => Array.from({ length: count * framesLeft }, (_, i) => i % count);

describe.for([
  { protocol: 'gRPC', spread: 'one connection' },
  { protocol: 'gRPC', spread: 'a connection each' },
  { protocol: 'JSON', spread: 'one connection' },
])('$protocol requests on $spread', ({ protocol, spread }) => {
  const open = (peer: Peer, count: number): Promise<Stream[]> =>
    peer.open(count, spread === 'one connection' ? 1 : count);

  test('complete in any order if they fit in the parked pool', async () => {
    const peer = peerOf(protocol);
    const orders = fc.shuffledSubarray(lockstep(12), { minLength: 12 * framesLeft });
    const reversed = lockstep(12).sort((a, b) => b - a);
    await fc.assert(
      fc.asyncProperty(orders, async (turns) => {
        expect(await peer.complete(await open(peer, 12), turns)).toEqual(Array(12).fill('ok'));
        await peer.waitUntil(() => peer.budget.totalBytes === 0);
      }),
      { numRuns: 6, examples: [[lockstep(12)], [reversed]], endOnFailure: true },
    );
  });

  test('are rejected beyond the parked pool, and the others complete', async () => {
    const peer = peerOf(protocol);
    const outcomes = await peer.complete(await open(peer, 30), lockstep(30));
    expect(new Set(outcomes)).toEqual(new Set(['ok', 'rejected']));
    expect(outcomes.filter((outcome) => outcome === 'ok').length).toBeGreaterThanOrEqual(15);
    expect(peer.clock.nowMs()).toBeLessThan(abandonedMs);
  });
});

test('a client that has only announced its requests may pause behind a proxy', async () => {
  const peer = peerOf('gRPC');
  const streams = await peer.open(25, 1, messagePrefixBytes);
  await peer.waitUntil(() => peer.clock.nowMs() > abandonedMs * 1.5);
  const oneByOne = lockstep(25).sort((a, b) => a - b);
  expect(await peer.complete(streams, oneByOne)).toEqual(Array(25).fill('ok'));
});

test('abandoned uploads leave the parked pool when other requests wait', async () => {
  const peer = peerOf('gRPC');
  const abandoned = await peer.open(16, 1);
  await peer.waitUntil(() => peer.budget.parked.usedBytes > 0 && !peer.budget.requests.hasWaiters);
  peer.clock.advance(abandonedMs);
  expect(await peer.complete(await peer.open(12, 1), lockstep(12))).toEqual(Array(12).fill('ok'));
  expect(await peer.complete(abandoned, [])).toEqual(Array(16).fill('rejected'));
});
