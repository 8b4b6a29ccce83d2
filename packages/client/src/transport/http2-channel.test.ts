import { once } from 'node:events';
import { createServer, type ServerHttp2Session } from 'node:http2';
import { type AddressInfo, createServer as createNetServer, type Server, type Socket } from 'node:net';
import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Status } from '@quorate/proto';
import { connectH2, h2Limits } from '@quorate/rpc/client';
import { expect, test, vi } from 'vitest';
import { systemClock } from '../common/system.ts';
import { parseEndpoint } from './endpoint.ts';
import { Http2Channel, type Http2ChannelOptions } from './http2-channel.ts';

function channelTo(
  server: Server,
  connection: Pick<Http2ChannelOptions, 'keepalive'> & { clock: ManualClock; connectTimeoutMs: number },
  channel: Pick<Http2ChannelOptions, 'clock' | 'keepsOverdue'>,
): Http2Channel {
  const { port } = server.address() as AddressInfo;
  const options = { host: '127.0.0.1', port, logger: silentLogger, receiveBytesMax: 1024, ...connection };
  return new Http2Channel(parseEndpoint(`127.0.0.1:${port}`), {
    keepalive: connection.keepalive,
    connect: (events) => connectH2({ ...options, ...events }, h2Limits),
    explain: String,
    ...channel,
  });
}

test('doubles the ping interval after the server reports too many pings', async () => {
  const clock = new ManualClock();
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const keepalive = { intervalMs: 1_000, timeoutMs: 100_000 };
  const channel = channelTo(server, { clock, keepalive, connectTimeoutMs: 100_000 }, { clock: systemClock });

  const connected = async (): Promise<ServerHttp2Session> => {
    const session = once(server, 'session');
    await channel.connect(10_000, undefined);
    return (await session)[0];
  };
  const first = await connected();
  const pinged = once(first, 'ping');
  clock.advance(1_000);
  await pinged;
  first.goaway(11, 0, Buffer.from('too_many_pings'));
  await vi.waitFor(() => expect(channel.isConnected).toBe(false));

  const second = await connected();
  let pings = 0;
  second.on('ping', () => pings++);
  clock.advance(1_999);
  await new Promise((resolve) => second.ping(resolve));
  expect(pings).toBe(0);
  // The server's own ping counts as traffic and restarts the interval.
  const pingedLater = once(second, 'ping');
  clock.advance(2_000);
  await pingedLater;
  channel.close();
  server.close();
});

test.for([0, 1, 2, 3, 4])('reports an unsent call if a new connection is lost after %i microtasks', async (count) => {
  const connect = vi.fn<Http2ChannelOptions['connect']>().mockReturnValue({ openWithRequest: vi.fn() } as never);
  const keepalive = { intervalMs: 1_000, timeoutMs: 1_000 };
  const options = { clock: new ManualClock(), keepalive, connect, explain: String };
  const channel = new Http2Channel(parseEndpoint('127.0.0.1:2379'), options);
  const errors: unknown[] = [];
  channel
    .unary('/path', Buffer.alloc(0), { timeoutMs: undefined, signal: undefined, metadata: {} })
    .catch((error: unknown) => errors.push(error));
  const [events] = connect.mock.lastCall!;
  const { openWithRequest } = connect.mock.results[0]!.value;

  events.onReady();
  for (let i = 0; i < count; i++) await Promise.resolve();
  const wasSent = openWithRequest.mock.calls.length > 0;
  events.onClosed('reset', undefined);
  await new Promise(setImmediate);

  // The connection itself fails the calls that it has received.
  expect(errors).toEqual(wasSent ? [] : [expect.objectContaining({ status: Status.UNAVAILABLE, sent: false })]);
});

test.for(['overdue', 'latest', 'neither'] as const)(
  'keeps one overdue handshake until %s completes',
  async (winner) => {
    const clock = new ManualClock();
    const server = createNetServer((socket) => socket.resume()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const keepalive = { intervalMs: 100_000, timeoutMs: 100_000 };
    const channel = channelTo(server, { clock, keepalive, connectTimeoutMs: 1_000 }, { clock, keepsOverdue: true });
    const sockets: Socket[] = [];
    let attempt: Promise<void> | undefined;
    for (let i = 0; i < 3; i++) {
      clock.advance(1_000);
      await attempt;
      attempt = channel.connect(10_000, undefined);
      const [socket] = await once(server, 'connection');
      await once(socket, 'data');
      sockets.push(socket);
    }

    const emptySettingsFrame = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
    if (winner === 'neither') channel.close();
    else sockets[winner === 'overdue' ? 0 : 2]!.write(emptySettingsFrame);
    await attempt;

    expect(channel.isConnected).toBe(winner !== 'neither');
    const open = [winner === 'overdue', false, winner === 'latest'];
    await vi.waitFor(() => expect(sockets.map(({ destroyed }) => !destroyed)).toEqual(open));
    channel.close();
    server.close();
  },
);
