import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger, silentMeter } from '@quorate/base';
import { realClock as clock, freePort } from '@quorate/base/testing';
import { selfSignedFiles, type TlsSettings, tlsDefaults } from '@quorate/rpc/tls';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { GrpcPeerTransport } from './grpc-peer-transport.ts';

let directory: string;
let tls: TlsSettings;
const open: GrpcPeerTransport[] = [];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-peer-tls-'));
  const files = selfSignedFiles({
    directory,
    hosts: ['127.0.0.1'],
    years: 1,
    wallMs: Date.now(),
    logger: silentLogger,
  });
  tls = { ...tlsDefaults, ...files };
});
afterEach(async () => {
  for (const transport of open.splice(0)) await transport.stop();
  rmSync(directory, { recursive: true });
});

async function freeAddress(): Promise<string> {
  const port = await freePort();
  return `127.0.0.1:${port}`;
}

async function listening(url: string, settings: TlsSettings | undefined): Promise<GrpcPeerTransport> {
  const parts = { clock, logger: silentLogger, meter: silentMeter, version: 't' };
  const transport = new GrpcPeerTransport({ listenUrls: [url], tls: settings, ...parts });
  open.push(transport);
  await transport.listen();
  return transport;
}

test('members with the same CA connect over TLS', async () => {
  const address = await freeAddress();
  const trusting = { ...tls, trustedCaFile: tls.certFile };
  await listening(`https://${address}`, trusting);
  const asking = await listening(`https://${await freeAddress()}`, trusting);
  await expect(asking.fetchInfo(`https://${address}`, 30_000)).rejects.toThrow('the member is starting');
});

test('members still connect after their CA file was emptied', async () => {
  const address = await freeAddress();
  const trusting = { ...tls, trustedCaFile: join(directory, 'ca.pem') };
  copyFileSync(tls.certFile, trusting.trustedCaFile);
  await listening(`https://${address}`, trusting);
  const asking = await listening(`https://${await freeAddress()}`, trusting);
  writeFileSync(trusting.trustedCaFile, '');
  await expect(asking.fetchInfo(`https://${address}`, 30_000)).rejects.toThrow('the member is starting');
});

test('members with self-signed certificates skip verification', async () => {
  const address = await freeAddress();
  await listening(`https://${address}`, { ...tls, isSelfSigned: true });
  const asking = await listening(`https://${await freeAddress()}`, { ...tls, isSelfSigned: true });
  await expect(asking.fetchInfo(`https://${address}`, 30_000)).rejects.toThrow('the member is starting');
});

test('reports a wrong scheme or certificate without waiting for the timeout', async () => {
  const [secure, plain] = [await freeAddress(), await freeAddress()];
  const one = await listening(`https://${secure}`, tls);
  const other = await listening(`http://${plain}`, undefined);
  await expect(one.fetchInfo(`https://${plain}`, 600_000)).rejects.toThrow(`${plain}: tls: wrong version number`);
  await expect(other.fetchInfo(`http://${secure}`, 600_000)).rejects.toThrow(/closed the connection|ECONNRESET/);
  await expect(other.fetchInfo(`https://${secure}`, 600_000)).rejects.toThrow('--peer-cert-file is not set');
  await expect(one.fetchInfo(`https://${secure}`, 600_000)).rejects.toThrow('self-signed certificate');
});
