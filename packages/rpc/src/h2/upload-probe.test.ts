/** Large requests under a memory limit, from peers that schedule their streams in ways that RFC 9113 allows. */
import { kvService, PutRequest, PutResponse, Status } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { serveGateway } from '../gateway/testing/served.ts';
import { serviceHandlers } from '../service-table.ts';
import { budgetOf } from '../testing/budget.ts';
import { ManualClock } from '../testing/served.ts';
import { Flag, FrameType, readUint32, Setting } from './frames.ts';
import type { FieldText } from './hpack-encoder.ts';
import { dataFrame, grpcFields, grpcMessage, headersFrame, RawClient, rawFrame } from './testing/raw-client.ts';
import { probeIntervalMs } from './upload-probe.ts';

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

/**
 * Opens `count` streams with one frame each. It then sends the other frames in the order of `turns`, and sends nothing
 * while the stream whose turn it is has no window. Returns the outcome of each request.
 */
async function sendInOrder(protocol: Protocol, count: number, turns: readonly number[]): Promise<string[]> {
  const clock = new ManualClock();
  const budget = budgetOf(clock, poolBytes);
  const served = await serveGateway(methods, 100_000, budget, clock);
  const client = await RawClient.open(Number(served.address.split(':')[1]));
  const settings = client.frames.find(({ type }) => type === FrameType.settings)!.payload;
  const windowAt = [0, 6, 12, 18, 24].find((at) => settings.readUInt16BE(at) === Setting.initialWindowSize)!;
  const streams = Array.from({ length: count }, (_, i) => ({
    id: 2 * i + 1,
    sentBytes: 0,
    windowBytes: settings.readUInt32BE(windowAt + 2),
    outcome: undefined as string | undefined,
  }));
  let seen = 0;
  const exchange = async (): Promise<void> => {
    // A SETTINGS round trip would exceed its rate limit, which follows the manual clock.
    await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
    for (const frame of client.frames.slice(seen)) {
      const stream = streams[(frame.streamId - 1) / 2];
      if (frame.type === FrameType.ping) client.send(rawFrame(FrameType.ping, Flag.ack, 0, frame.payload));
      if (stream === undefined) continue;
      if (frame.type === FrameType.windowUpdate) stream.windowBytes += readUint32(frame.payload, 0);
      stream.outcome ??= protocol.outcomeOf(Object.fromEntries(client.fieldsOf(frame)));
    }
    seen = client.frames.length;
  };
  const waitUntil = async (isDone: () => boolean): Promise<void> => {
    for (let rounds = 0; !isDone(); rounds++) {
      if (rounds === 20_000) throw new Error(`deadlock: ${JSON.stringify(streams)}`);
      await exchange();
      clock.advance(probeIntervalMs);
    }
  };
  try {
    for (const { id } of streams) client.send(headersFrame(id, protocol.fields));
    for (const stream of [...streams, ...turns.map((turn) => streams[turn]!)]) {
      const endBytes = Math.min(stream.sentBytes + frameBytes, protocol.body.length);
      while (stream.sentBytes < endBytes) {
        await waitUntil(() => stream.outcome !== undefined || stream.windowBytes > stream.sentBytes);
        if (stream.outcome !== undefined) break;
        const piece = protocol.body.subarray(stream.sentBytes, Math.min(endBytes, stream.windowBytes));
        stream.sentBytes += piece.length;
        client.send(dataFrame(stream.id, piece, stream.sentBytes === protocol.body.length ? Flag.endStream : 0));
      }
    }
    await waitUntil(() => streams.every(({ outcome }) => outcome !== undefined));
    await vi.waitFor(() => expect(budget.totalBytes).toBe(0));
    return streams.map(({ outcome }) => outcome!);
  } finally {
    client.close();
    await served.close();
  }
}

const framesLeft = Math.ceil(value.length / frameBytes);
/** Each of `count` streams in turn, until all are complete. */
const lockstep = (count: number): number[] => Array.from({ length: count * framesLeft }, (_, i) => i % count);

test.for(Object.keys(protocols))('%s requests that fit in the parked pool complete in any order', async (name) => {
  const orders = fc.shuffledSubarray(lockstep(12), { minLength: 12 * framesLeft });
  const reversed = lockstep(12).sort((a, b) => b - a);
  await fc.assert(
    fc.asyncProperty(orders, async (turns) => {
      expect(await sendInOrder(protocols[name]!, 12, turns)).toEqual(Array(12).fill('ok'));
    }),
    { numRuns: 10, examples: [[lockstep(12)], [reversed]], endOnFailure: true },
  );
});

test.for(Object.keys(protocols))(
  '%s requests beyond the parked pool are rejected, and the others complete',
  async (name) => {
    const outcomes = await sendInOrder(protocols[name]!, 25, lockstep(25));
    expect(outcomes).toEqual([...Array(15).fill('ok'), ...Array(10).fill('rejected')]);
  },
);
