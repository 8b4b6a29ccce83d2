import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer, type TLSSocket } from 'node:tls';
import { expect, test } from 'vitest';
import { ca, serverCert, serverKey } from '../testing/certificates.ts';
import { parseEndpoint } from './endpoint.ts';
import { http2Channel } from './http2-transport.ts';
import { settingsOf } from './transport-options.ts';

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
