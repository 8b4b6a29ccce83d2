/** Every way to dial a host name survives a slow lookup, and gives up on a silent address as soon as without one. */
import { once } from 'node:events';
import { createServer as createHttp2Server } from 'node:http2';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { silentLogger, silentMeter, sleep } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import type { Channel } from '@quorate/client/internal';
import { PeerSearch } from '@quorate/formation';
import { BootstrapPeer, PeerSeatRequest, Status } from '@quorate/proto';
import { HostNames } from '@quorate/rpc';
import { GrpcPeerTransport } from '@quorate/server';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { sendReport } from './leader-finder.ts';
import { peerChannels } from './peer-channels.ts';
import { VoterChannel } from './voter-channel.ts';

/** Longer than every dial timeout and keepalive timeout. */
const lookupMs = 16_000;
const attempt = { timeoutMs: 500, signal: undefined, metadata: {} };
const joinRequest = { name: 'b', peerUrls: [], incarnation: 2n, replace: false };

async function behindSlowDns(server: Server) {
  const clock = new ManualClock();
  const sockets: Socket[] = [];
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const lookup = vi.spyOn(HostNames.prototype, 'addresses').mockImplementation(async () => {
    await sleep(clock, lookupMs);
    return [{ address: '127.0.0.1', family: 4 }];
  });
  onTestFinished(() => {
    lookup.mockRestore();
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const url = `http://localhost:${(server.address() as AddressInfo).port}`;
  const parts = { clock, logger: silentLogger, meter: silentMeter, version: 't', listenUrls: [], advertiseUrls: [] };
  const channel = peerChannels(parts)({ id: 1n, url });
  const voters = new VoterChannel(() => channel, { below: () => 0 } as never, clock);
  voters.update(7n, [{ id: 1n, url }]);
  const transport = new GrpcPeerTransport(parts);
  return { clock, url, channel, voters, transport, peers: transport.discovery };
}

function respondingServer(): Server {
  const headers = { 'content-type': 'application/grpc', 'grpc-status': Status.ABORTED, 'grpc-message': 'reached' };
  return createHttp2Server().on('stream', (stream) =>
    stream.on('error', () => {}).respond(headers, { endStream: true }),
  );
}

async function connectAndCall(channel: Channel): Promise<Buffer> {
  await channel.connect(2_000, undefined);
  return channel.unary('/a/b', Buffer.alloc(0), attempt);
}

describe.each<[string, number, (world: Awaited<ReturnType<typeof behindSlowDns>>) => Promise<unknown>]>([
  ['a poll', 1_000, ({ peers, url }) => peers.probe(url, [], 1_000)],
  ['a join', 5_000, ({ peers, url }) => peers.join(url, { clusterId: 7n, memberId: 1n }, joinRequest, 15_000)],
  ['a report', 2_000, ({ channel }) => sendReport(channel, PeerSeatRequest.create(), 7n, new AbortController().signal)],
  ['a spare', 1_000, ({ voters }) => connectAndCall(voters)],
  ["a client's channel", 2_000, ({ channel }) => connectAndCall(channel)],
])('%s', (_name, timeoutMs, dial) => {
  test('reaches its peer after a slow lookup', async () => {
    const world = await behindSlowDns(respondingServer());
    const outcome = dial(world).catch(String);
    await world.clock.run(lookupMs);
    expect(await outcome).toContain('reached');
  });

  test(`gives up on a silent address ${timeoutMs} ms after the lookup`, async () => {
    const world = await behindSlowDns(createServer());
    const startMs = world.clock.nowMs();
    const elapsedMs = dial(world).catch(() => world.clock.nowMs() - startMs);
    await world.clock.run(lookupMs + timeoutMs);
    expect(await elapsedMs).toBe(lookupMs + timeoutMs);
  });
});

test('the deadline of a call includes the lookup, which continues for the next call', async () => {
  const { clock, channel } = await behindSlowDns(respondingServer());
  const first = channel.unary('/a/b', Buffer.alloc(0), attempt).catch((error: unknown) => error);
  await clock.run(attempt.timeoutMs);
  expect(await first).toMatchObject({ status: Status.DEADLINE_EXCEEDED, sent: false });
  await clock.run(lookupMs - attempt.timeoutMs);
  await expect(connectAndCall(channel)).rejects.toThrow('reached');
});

test('a poll that only delays a startup includes the lookup in its timeout', async () => {
  const { clock, peers, url } = await behindSlowDns(createServer());
  const search = new PeerSearch({ own: BootstrapPeer.create(), peers, findPeers: undefined, includesLookup: true });
  const startMs = clock.nowMs();
  const elapsedMs = search.look([{ peerUrls: [url] }]).then(() => clock.nowMs() - startMs);
  await clock.run(2 * lookupMs);
  expect(await elapsedMs).toBe(1_000);
});

test('stopping a member cancels the lookups of its polls, which would keep the process alive', async () => {
  const { transport, peers, url } = await behindSlowDns(createServer());
  const outcome = peers.probe(url, [], 1_000).catch(String);
  await transport.stop();
  expect(await outcome).toContain('closed');
});
