import { type ClientHttp2Session, connect } from 'node:http2';
import { KeyValue, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeResponse, services } from '@quorate/proto';
import { afterEach, expect, test } from 'vitest';
import { serveDefaults } from '../server-options.ts';
import { serviceHandlers } from '../service-table.ts';
import { ManualClock, Served } from '../testing/served.ts';
import { h2Limits } from './connection-limits.ts';

const largeBytes = 2_000_000;
const methods = [
  ...serviceHandlers(services.lease, {
    leaseKeepAlive: (requests, _call, stream) => {
      stream.sendHeaders();
      requests.onMessage(() => stream.send(LeaseKeepAliveResponse.create()));
    },
  }),
  ...serviceHandlers(services.kv, {
    range: (_request, _call, reply) => {
      reply.ok(RangeResponse.create({ kvs: [KeyValue.create({ value: Buffer.alloc(largeBytes) })] }));
    },
  }),
];
const keepAlivePath = services.lease.methods.leaseKeepAlive.path;

let served: Served | undefined;
let session: ClientHttp2Session | undefined;
afterEach(async () => {
  session?.destroy();
  await served?.close();
});

const clock = new ManualClock();

async function connected(keepalive = serveDefaults.keepalive): Promise<ClientHttp2Session> {
  served = await Served.open(methods, { clock, keepalive });
  const opened = connect(`http://127.0.0.1:${served.port}`);
  session = opened;
  opened.on('error', () => {});
  await new Promise<void>((resolve) => opened.once('remoteSettings', () => resolve()));
  return opened;
}

function ping(on: ClientHttp2Session): Promise<void> {
  return new Promise((resolve, reject) => {
    on.ping((error) => (error === null ? resolve() : reject(error)));
  });
}

/** Returns the debug data of the final GOAWAY. */
function endSocket(on: ClientHttp2Session): Promise<string> {
  return new Promise((resolve) =>
    on.once('goaway', (_code, _last, data) => resolve(Buffer.from(data ?? []).toString())),
  );
}

async function openStream(on: ClientHttp2Session): Promise<{ send(): Promise<void> }> {
  const stream = on.request({ ':method': 'POST', ':path': keepAlivePath, 'content-type': 'application/grpc' });
  stream.on('error', () => {});
  await new Promise((resolve) => stream.once('response', resolve));
  return {
    send: () =>
      new Promise((resolve) => {
        stream.once('data', () => resolve());
        const message = LeaseKeepAliveRequest.encode({ id: 1n });
        stream.write(Buffer.concat([Buffer.from([0, 0, 0, 0, message.length]), message]));
      }),
  };
}

test('closes the connection with too_many_pings on the third early ping', async () => {
  const on = await connected();
  const words = endSocket(on);
  await openStream(on);
  // The stream's headers excuse the first ping. Three strikes follow.
  for (let i = 0; i < 4; i++) await ping(on);
  expect(await words).toBe('too_many_pings');
});

test('accepts pings at the minimum interval indefinitely while a call is open', async () => {
  const on = await connected();
  await openStream(on);
  for (let i = 0; i < 10; i++) {
    await ping(on);
    clock.advance(5_000);
  }
  expect(on.closed).toBe(false);
});

test('resets the strikes when a response is sent between pings', async () => {
  const on = await connected();
  const stream = await openStream(on);
  for (let i = 0; i < 10; i++) {
    await ping(on);
    await stream.send();
  }
  expect(on.closed).toBe(false);
});

test('completes a large response for a client that sends BDP pings on every chunk', async () => {
  const on = await connected();
  const stream = on.request({
    ':method': 'POST',
    ':path': services.kv.methods.range.path,
    'content-type': 'application/grpc',
  });
  stream.end(Buffer.alloc(5));
  let received = 0;
  let pings = 0;
  for await (const piece of stream as AsyncIterable<Buffer>) {
    received += piece.length;
    if (received < 65_536 * (pings + 1)) continue;
    pings++;
    on.ping(() => {});
  }
  expect(received).toBeGreaterThan(largeBytes);
  expect(pings).toBeGreaterThan(20);
});

test('treats pings every 5 seconds as too many when there are no calls', async () => {
  const on = await connected();
  const words = endSocket(on);
  for (let i = 0; i < 4; i++) {
    await ping(on);
    clock.advance(5_000);
  }
  expect(await words).toBe('too_many_pings');
});

test('allows any ping rate without calls if the minimum time is 0', async () => {
  const on = await connected({ ...serveDefaults.keepalive, minTimeMs: 0 });
  for (let i = 0; i < 10; i++) await ping(on);
  expect([on.closed, on.destroyed]).toEqual([false, false]);
});

test('sends a sign of life every second during a slow upload, behind which pings would wait', async () => {
  const on = await connected({ ...serveDefaults.keepalive, minTimeMs: 0 });
  const stream = on.request({ ':method': 'POST', ':path': keepAlivePath, 'content-type': 'application/grpc' });
  stream.on('error', () => {});
  const upload = async (data: Buffer): Promise<number> => {
    await new Promise((resolve) => stream.write(data, resolve));
    await ping(on);
    return h2Limits.connectionWindowBytes - on.state.remoteWindowSize!;
  };
  // The prefix of a message of 1 MiB.
  await upload(Buffer.from([0, 0, 16, 0, 0]));

  const unacknowledgedBytes: number[] = [];
  for (let i = 0; i < 4; i++) {
    clock.advance(500);
    unacknowledgedBytes.push(await upload(Buffer.alloc(10_000)));
  }

  expect(unacknowledgedBytes).toEqual([10_005, 0, 10_000, 0]);
});
