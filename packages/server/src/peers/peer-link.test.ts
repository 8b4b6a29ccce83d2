import { silentLogger } from '@quorate/base';
import { realClock as clock } from '@quorate/base/testing';
import { Batch, Hello, Message, MessageType, services } from '@quorate/proto';
import { type BidiHandler, type ClientStream, Port, type ServiceMethod, serveDefaults, serveH2 } from '@quorate/rpc';
import { afterEach, expect, test, vi } from 'vitest';
import { CountingMeter } from '../testing/counting-meter.ts';
import { PeerLink } from './peer-link.ts';
import { PeerMetrics } from './peer-metrics.ts';
import { PeerOutage } from './peer-outage.ts';

const open: { stop(): unknown }[] = [];
afterEach(async () => {
  for (const one of open.splice(0)) await one.stop();
});

/** Links member 1 to a peer that completes the handshake and then reads only on demand. */
async function linkToSlowPeer() {
  const received: { readonly sizeBytes: number; readonly indexes: readonly number[] }[] = [];
  const streams: ClientStream<Batch>[] = [];
  const handler: BidiHandler<Batch, Batch> = (requests, _call, stream) => {
    streams.push(requests);
    requests.onEnd(() => stream.end());
    requests.onMessage((batch) => {
      if (batch.hello === undefined) {
        received.push({ sizeBytes: Batch.size(batch), indexes: batch.messages.map(({ index }) => index) });
        return;
      }
      requests.pause();
      stream.send(Batch.create({ hello: Hello.create({ from: 2n }) }));
    });
  };
  const { path } = services.peer.methods.raft;
  const method = { kind: 'bidi', path, request: Batch, response: Batch, handler } as ServiceMethod;
  const port = await Port.listen({ host: '127.0.0.1', port: 0, clock, logger: silentLogger });
  const rpc = serveH2([method], { ...serveDefaults, clock, logger: silentLogger });
  port.serve({ rpc });
  const meter = new CountingMeter();
  const reports: string[] = [];
  const link = new PeerLink({
    peer: 2n,
    urls: [`http://127.0.0.1:${port.number}`],
    hello: () => Hello.create({ from: 1n, to: 2n }),
    clock,
    logger: silentLogger,
    metrics: new PeerMetrics(meter, 1n).of(2n),
    outage: new PeerOutage({ peer: 2n, clock, logger: silentLogger }),
    appliedIndex: () => 0,
    connected: () => void reports.push('connected'),
    unreachable: () => void reports.push('unreachable'),
    gone: () => {},
    rejectionOf: () => undefined,
    refused: () => {},
  });
  const peer = {
    resume: (): void => streams.at(-1)!.resume(),
    stop: async (): Promise<void> => {
      rpc.close();
      await port.close(0);
    },
  };
  open.push(link, peer);
  link.start();
  await vi.waitFor(() => expect(reports).toEqual(['connected']), 30_000);
  return { link, peer, received, reports, counted: (name: string) => meter.value(`${name}{To=2}`) };
}

const partBytes = 250_000;

/** A backlog of 20 MB for the peer. */
const entries = [{ type: 0, term: 1, index: 1, data: Buffer.alloc(partBytes) }];
const appends = Array.from({ length: 80 }, (_, index) => Message.create({ type: MessageType.MSG_APP, index, entries }));
const heartbeat = Message.create({ type: MessageType.MSG_HEARTBEAT, index: 1_000 });

test("delivers a slow peer's backlog once, in small batches, without delaying heartbeats", async () => {
  const { link, peer, received, reports, counted } = await linkToSlowPeer();
  link.send([...appends, heartbeat]);
  // The backlog must not be encoded all at once.
  expect(counted('etcd_network_peer_sent_bytes_total')).toBeLessThan(4 * partBytes);
  expect(link.takesRequests).toBe(false);
  peer.resume();
  await vi.waitFor(() => expect(received.flatMap(({ indexes }) => indexes)).toHaveLength(81), 30_000);
  const [first, ...others] = received.flatMap(({ indexes }) => indexes);
  expect(first).toBe(1_000);
  expect(others).toEqual(Array.from({ length: 80 }, (_, i) => i));
  expect(Math.max(...received.map(({ sizeBytes }) => sizeBytes))).toBeLessThan(partBytes + 1_000);
  expect(link.takesRequests).toBe(true);
  expect(reports).toEqual(['connected']);
});

test('a heartbeat overtakes queued appends', async () => {
  const { link, peer, received, counted } = await linkToSlowPeer();
  link.send(appends);
  // The peer's flow control window is exhausted.
  await vi.waitFor(
    () => expect(counted('etcd_network_peer_sent_bytes_total')).toBeGreaterThan(4 * 1024 * 1024),
    30_000,
  );
  link.send([heartbeat]);
  peer.resume();
  await vi.waitFor(() => expect(received.flatMap(({ indexes }) => indexes)).toHaveLength(81), 30_000);
  expect(received.flatMap(({ indexes }) => indexes).indexOf(1_000)).toBeLessThan(25);
});

test('reports and counts queued messages as lost when the stream fails', async () => {
  const { link, peer, reports, counted } = await linkToSlowPeer();
  link.send(appends);
  await peer.stop();
  await vi.waitFor(() => expect(reports).toContain('unreachable'), 30_000);
  expect(counted('etcd_network_peer_sent_failures_total')).toBeGreaterThan(50);
});
