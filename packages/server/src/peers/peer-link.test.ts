import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { silentLogger } from '@quorate/base';
import { realClock as clock } from '@quorate/base/testing';
import { Batch, Hello, Message, MessageType, Status, services } from '@quorate/proto';
import { type BidiHandler, Port, type ServiceMethod, serveDefaults, serveH2 } from '@quorate/rpc';
import { afterEach, expect, test, vi } from 'vitest';
import { CountingMeter } from '../testing/counting-meter.ts';
import { PeerLink } from './peer-link.ts';
import { PeerMetrics } from './peer-metrics.ts';
import { PeerOutage } from './peer-outage.ts';
import type { PeerRejection } from './peer-transport.ts';

const open: { stop(): unknown }[] = [];
afterEach(async () => {
  for (const one of open.splice(0)) await one.stop();
});

/** A TCP proxy that stalls a connection in the middle of its first large message, until `resume`. */
async function slowNetwork(port: number) {
  const sockets: Socket[] = [];
  let bytesMax = 10_000;
  const server = createServer((near) => {
    const far = connect(port, '127.0.0.1');
    sockets.push(near);
    near.on('error', () => {}).on('close', () => far.destroy());
    far.on('error', () => {}).on('close', () => near.destroy());
    far.pipe(near);
    near.on('data', (data) => {
      far.write(data);
      if (near.bytesRead > bytesMax) near.pause();
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    sockets,
    resume: (): void => {
      bytesMax = Number.POSITIVE_INFINITY;
      for (const socket of sockets) socket.resume();
    },
    stop: (): void => {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

function soon(check: () => void): Promise<void> {
  return vi.waitFor(check, 30_000);
}

/** Links member 1 to a peer behind a slow network. The peer's first hellos have `incarnations`. */
async function startLink(incarnations: bigint[] = [], rejection?: PeerRejection) {
  const received: { readonly sizeBytes: number; readonly indexes: readonly number[] }[] = [];
  const streams = new Set<object>();
  const handler: BidiHandler<Batch, Batch> = (requests, call, stream) => {
    streams.add(stream);
    call.onCancel(() => streams.delete(stream));
    requests.onEnd(() => stream.end());
    requests.onMessage((batch) => {
      if (batch.hello === undefined) {
        received.push({ sizeBytes: Batch.size(batch), indexes: batch.messages.map(({ index }) => index) });
        return;
      }
      stream.send(Batch.create({ hello: Hello.create({ from: 2n, incarnation: incarnations.shift() ?? 1n }) }));
    });
  };
  const { path } = services.peer.methods.raft;
  const method = { kind: 'bidi', path, request: Batch, response: Batch, handler } as ServiceMethod;
  const port = await Port.listen({ host: '127.0.0.1', port: 0, clock, logger: silentLogger });
  const rpc = serveH2([method], { ...serveDefaults, clock, logger: silentLogger });
  port.serve({ rpc });
  const network = await slowNetwork(port.number);
  const meter = new CountingMeter();
  const reports: string[] = [];
  const outage = new PeerOutage({ peer: 2n, clock, logger: silentLogger });
  const link = new PeerLink({
    peer: 2n,
    urls: [network.url],
    hello: () => Hello.create({ from: 1n, to: 2n }),
    clock,
    logger: silentLogger,
    metrics: new PeerMetrics(meter, 1n).of(2n),
    outage,
    appliedIndex: () => 0,
    connected: () => void reports.push('connected'),
    unreachable: () => void reports.push('unreachable'),
    gone: () => {},
    rejectionOf: () => rejection,
    refused: () => {},
  });
  const peer = {
    streams,
    indexes: (): number[] => received.flatMap(({ indexes }) => indexes),
    stop: async (): Promise<void> => {
      rpc.close();
      await port.close(0);
    },
  };
  open.push(link, network, peer);
  link.start();
  const counted = (name: string) => meter.value(`${name}{To=2}`);
  return { link, network, peer, received, reports, outage, counted };
}

async function linkToSlowPeer() {
  const scene = await startLink();
  await soon(() => expect(scene.reports).toEqual(['connected']));
  return scene;
}

const partBytes = 250_000;

/** A backlog of 20 MB for the peer. */
const entries = [{ type: 0, term: 1, index: 1, data: Buffer.alloc(partBytes) }];
const appends = Array.from({ length: 80 }, (_, index) => Message.create({ type: MessageType.MSG_APP, index, entries }));
const heartbeat = Message.create({ type: MessageType.MSG_HEARTBEAT, index: 1_000 });

test("delivers a slow peer's backlog once, in small batches, without delaying heartbeats", async () => {
  const { link, network, peer, received, reports, counted } = await linkToSlowPeer();
  link.send([...appends, heartbeat]);
  // The backlog must not be encoded all at once.
  expect(counted('etcd_network_peer_sent_bytes_total')).toBeLessThan(4 * partBytes);
  expect(link.takesRequests).toBe(false);
  await soon(() => expect(peer.indexes()).toEqual([1_000]));
  network.resume();
  await soon(() => expect(peer.indexes()).toEqual([1_000, ...appends.keys()]));
  expect(Math.max(...received.map(({ sizeBytes }) => sizeBytes))).toBeLessThan(partBytes + 1_000);
  expect(link.takesRequests).toBe(true);
  expect(reports).toEqual(['connected']);
});

test.each(['MSG_APP', 'MSG_PROP'] as const)(
  'control messages and requests overtake a %s in the socket',
  async (name) => {
    const { link, network, peer } = await linkToSlowPeer();
    const ordered: number[] = [MessageType.MSG_PROP, MessageType.MSG_APP, MessageType.MSG_TIMEOUT_NOW];
    const control = Object.values(MessageType).filter((type) => !ordered.includes(type));
    link.send([Message.create({ type: MessageType[name], index: 1_000, entries })]);

    link.send([...ordered, ...control].map((type) => Message.create({ type, index: type })));

    await soon(() => expect(peer.indexes()).toEqual(control));
    const renewal = link.forwardLease({ id: 1n, renew: true, keys: false }, 30_000);
    await expect(renewal).rejects.toMatchObject({ status: Status.UNIMPLEMENTED });
    network.resume();
    await soon(() => expect(peer.indexes()).toEqual([...control, 1_000, ...ordered]));
  },
);

test.each([0, 1])('reports one outage and reopens both streams if only connection %i fails', async (i) => {
  const { link, network, peer, reports } = await linkToSlowPeer();
  network.resume();

  network.sockets[i]!.destroy();

  await soon(() => expect(reports).toEqual(['connected', 'unreachable', 'connected']));
  link.send([appends[0]!, heartbeat]);
  await soon(() => expect(peer.indexes().sort()).toEqual([0, 1_000]));
  expect([network.sockets.length, peer.streams.size]).toEqual([3, 2]);
});

test('sends nothing and redials if its connections reach different incarnations', async () => {
  const { link, network, peer, reports } = await startLink([1n, 2n]);

  link.send([heartbeat]);

  await soon(() => expect(reports).toEqual(['unreachable', 'connected']));
  expect([network.sockets.length, peer.indexes()]).toEqual([4, []]);
});

test('reports and counts queued messages as lost when the stream fails', async () => {
  const { link, peer, reports, counted } = await linkToSlowPeer();
  link.send(appends);
  await peer.stop();
  await vi.waitFor(() => expect(reports).toContain('unreachable'), 30_000);
  expect(counted('etcd_network_peer_sent_failures_total')).toBeGreaterThan(50);
});

test('gives its own rejection of a peer as the reason for the outage', async () => {
  const { network, reports, outage } = await startLink([], 'needs kvd 0.17.0 or later');
  await soon(() => expect(reports).toContain('unreachable'));
  expect(outage.why).toBe(`${network.url}: this member refuses it (needs kvd 0.17.0 or later)`);
  expect(reports).not.toContain('connected');
});
