import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer as createTcpServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer, type TLSSocket } from 'node:tls';
import { issueCa } from '@quorate/rpc/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Client } from '../client.ts';
import { ca, serverCert, serverKey } from '../testing/certificates.ts';
import { startRangeServer } from '../testing/grpc-server.ts';
import { parseEndpoint } from './endpoint.ts';
import { http2Channel } from './http2-transport.ts';
import { settingsOf, type TlsOptions } from './transport-options.ts';

test('rejects TLS renegotiation by the member', async () => {
  const server = createServer({ cert: serverCert, key: serverKey, maxVersion: 'TLSv1.2', ALPNProtocols: ['h2'] });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const channel = http2Channel(parseEndpoint(`https://localhost:${port}`), settingsOf({ tls: { ca } }));
  const end = new AbortController();
  const connecting = channel.connect(60_000, end.signal).catch(() => undefined);
  const [member] = (await once(server, 'secureConnection')) as [TLSSocket];
  await once(member, 'data');
  const refused = new Promise((resolve) => member.once('error', resolve));
  member.renegotiate({}, () => {
    // The resulting error is checked below.
  });
  expect(await refused).toMatchObject({ code: 'ERR_SSL_NO_RENEGOTIATION' });
  end.abort();
  await connecting;
  channel.close();
  server.close();
});

/** Resolves with the cipher of a client's handshake, or with undefined if the client rejects the certificate. */
async function cipherWith(env: Record<string, string>, tls: TlsOptions): Promise<string | undefined> {
  const server = createServer({ cert: serverCert, key: serverKey, maxVersion: 'TLSv1.2', ALPNProtocols: ['h2'] });
  let cipher: string | undefined;
  server.on('secureConnection', (socket) =>
    socket
      .on('error', () => {})
      .once('data', () => {
        cipher = socket.getCipher().name;
        socket.destroy();
      }),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  const endpoint = parseEndpoint(`https://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const channel = http2Channel(endpoint, settingsOf({ tls: { serverName: 'localhost', ...tls } }));
  vi.unstubAllEnvs();
  await channel.connect(30_000, undefined);
  channel.close();
  server.close();
  return cipher;
}

test('trusts the CAs of GRPC_DEFAULT_SSL_ROOTS_FILE_PATH, unless `tls.ca` is set', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'roots-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const env = { GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: join(directory, 'roots.pem') };
  writeFileSync(env.GRPC_DEFAULT_SSL_ROOTS_FILE_PATH, ca);
  expect(await cipherWith(env, {})).toBeDefined();
  expect(await cipherWith(env, { ca: issueCa().pem })).toBeUndefined();
  expect(await cipherWith({ GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: '' }, {})).toBeUndefined();
  writeFileSync(env.GRPC_DEFAULT_SSL_ROOTS_FILE_PATH, `\ufeff${ca}`, 'utf16le');
  expect(await cipherWith(env, {})).toBeDefined();
});

test('offers only the ciphers of GRPC_SSL_CIPHER_SUITES', async () => {
  const cipher = 'ECDHE-ECDSA-CHACHA20-POLY1305';
  expect(await cipherWith({ GRPC_SSL_CIPHER_SUITES: cipher }, { ca })).toBe(cipher);
});

// Only Linux resolves names without the system, and has more than one loopback address.
test.runIf(process.platform === 'linux').each([
  ['is frozen', (socket: Socket) => socket.resume()],
  ['closes each connection', (socket: Socket) => socket.destroy()],
])('reaches the second address of a name if the first %s', async (_, onConnection) => {
  const { server, port } = await startRangeServer({ count: 7 });
  const faulty = createTcpServer((socket) => onConnection(socket.on('error', () => {})));
  await once(faulty.listen(port, '127.0.0.2'), 'listening');
  const spies = [
    vi.spyOn(Resolver.prototype, 'resolve4').mockResolvedValue(['127.0.0.2', '127.0.0.1']),
    vi.spyOn(Resolver.prototype, 'resolve6').mockResolvedValue([]),
  ];
  vi.stubEnv('no_proxy', '*').stubEnv('NO_PROXY', '*');
  const client = new Client({ endpoints: [`members.invalid:${port}`], dialTimeoutMs: 200 });
  onTestFinished(() => {
    client.close();
    for (const spy of spies) spy.mockRestore();
    vi.unstubAllEnvs();
    faulty.close();
    server.forceShutdown();
  });
  expect(await client.kv.get('k', {}, { timeoutMs: 15_000 })).toMatchObject({ count: 7 });
});

test.runIf(process.platform === 'linux')(
  'only a connection that seeks a member starts at the next address of a name',
  async () => {
    const reached: string[] = [];
    const servers = [0, 1].map(() =>
      createTcpServer((socket) => void reached.push(socket.on('error', () => {}).resume().localAddress!)),
    );
    await once(servers[0]!.listen(0, '127.0.0.1'), 'listening');
    const { port } = servers[0]!.address() as AddressInfo;
    await once(servers[1]!.listen(port, '127.0.0.2'), 'listening');
    const spies = [
      vi.spyOn(Resolver.prototype, 'resolve4').mockResolvedValue(['127.0.0.1', '127.0.0.2']),
      vi.spyOn(Resolver.prototype, 'resolve6').mockResolvedValue([]),
    ];
    onTestFinished(() => {
      for (const spy of spies) spy.mockRestore();
      for (const server of servers) server.close();
    });
    const endpoint = parseEndpoint(`members.invalid:${port}`);
    for (const [i, seeksMember] of [false, false, true].entries()) {
      const channel = http2Channel(endpoint, settingsOf({}), undefined, seeksMember);
      const connecting = channel.connect(60_000, undefined).catch(() => undefined);
      await vi.waitUntil(() => reached.length > i, 10_000);
      channel.abort();
      await connecting;
    }
    expect(reached).toEqual(['127.0.0.1', '127.0.0.1', '127.0.0.2']);
  },
);
