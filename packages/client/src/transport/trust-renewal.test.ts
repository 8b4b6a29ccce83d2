import { once } from 'node:events';
import { createSecureServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { nodeClock } from '@quorate/base/node';
import { issueCa, issueLeaf } from '@quorate/rpc/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseEndpoint } from './endpoint.ts';
import { grpcChannel } from './grpc-channel.ts';
import { http2Channel } from './http2-transport.ts';
import { settingsOf } from './transport-options.ts';

test.each(Object.entries({ http2Channel, grpcChannel }))(
  '%s connects to a server with a renewed intermediate CA after the version in `ca` expires',
  async (_name, openChannel) => {
    const root = issueCa();
    const old = issueCa(root, { notAfter: new Date(Date.now() - 60_000) });
    const renewed = issueCa(root, { subject: old.name, keys: old.keys });
    const { pem, key } = issueLeaf(renewed);
    const server = createSecureServer({ cert: pem + renewed.pem, key }).listen(0, '127.0.0.1');
    server.on('session', (session) => session.on('error', () => {}));
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    const endpoint = parseEndpoint(`https://127.0.0.1:${(server.address() as AddressInfo).port}`);

    const earlier = vi.spyOn(nodeClock, 'wallMs').mockReturnValue(Date.now() - 120_000);
    onTestFinished(() => earlier.mockRestore());
    const channel = await openChannel(endpoint, settingsOf({ tls: { ca: old.pem + root.pem } }));
    onTestFinished(() => channel.close());
    // OpenSSL already sees the later time, so this shows that the old version is in the trust store.
    await channel.connect(30_000, undefined);
    expect(channel.isConnected).toBe(false);

    earlier.mockRestore();
    // A channel may still be in its reconnect backoff.
    await vi.waitFor(async () => {
      await channel.connect(30_000, undefined);
      expect(channel.isConnected).toBe(true);
    }, 30_000);
  },
);
