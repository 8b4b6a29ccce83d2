/** The expected verdicts are checked against etcd in test/differential/certificates.test.ts. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ConnectionOptions, connect } from 'node:tls';
import { silentLogger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { commonNameOf } from './client-rules.ts';
import { haveCommonCa } from './common-ca.ts';
import { h2ClientContexts, h2ConnectOptions } from './h2-client.ts';
import { type TlsSettings, tlsDefaults } from './settings.ts';
import { certificateLayouts, issueCa, issueLeaf } from './testing/certificate-layouts.ts';
import { TlsAcceptor } from './tls-acceptor.ts';
import { TlsDialer } from './tls-dialer.ts';
import { clientTrust, type PemFiles } from './trust-anchors.ts';
import { clientCertificateProblem, serverCertificateProblem } from './unsupported-certificate.ts';

const { layouts, crl } = certificateLayouts();
const directory = mkdtempSync(join(tmpdir(), 'quorate-anchors-'));
const own = issueLeaf(undefined);
const ownPair = { cert: own.pem, key: own.key };
let fileCount = 0;

afterAll(() => rmSync(directory, { recursive: true }));

function write(content: string | Buffer | undefined): string {
  if (content === undefined) return '';
  const path = join(directory, String(++fileCount));
  writeFileSync(path, content);
  return path;
}

function settingsOf({ ca, cert, key }: PemFiles): TlsSettings {
  return { ...tlsDefaults, trustedCaFile: write(ca), certFile: write(cert), keyFile: write(key), crlFile: write(crl) };
}

/** Starts a server that greets each client by its common name, and returns the port. */
async function listen(files: PemFiles): Promise<number> {
  const acceptor = new TlsAcceptor({
    settings: settingsOf(files),
    logger: silentLogger,
    handshakeTimeoutMs: 30_000,
    onSecure: (socket) => socket.end(`hello ${commonNameOf(socket)}`),
  });
  const server = createServer((socket) => acceptor.accept(socket.on('error', () => {}))).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

/** Returns the server's greeting, or undefined if either side rejects the connection. */
function greeting(port: number, files: PemFiles): Promise<string | undefined> {
  const secureContext = h2ClientContexts(files)();
  return greetingWith(port, h2ConnectOptions('127.0.0.1', { secureContext, verifies: true }));
}

function greetingWith(port: number, options: ConnectionOptions): Promise<string | undefined> {
  const socket = connect({ ...options, port }).on('error', () => {});
  return new Promise<string | undefined>((resolve) => {
    socket.once('data', (data) => resolve(String(data))).once('close', () => resolve(undefined));
  }).finally(() => socket.destroy());
}

describe.each(layouts)('$name', ({ ca, cert, key, etcd, quorate }) => {
  test('servers and clients complete the TLS handshake only if they should trust this chain', async () => {
    const client = await greeting(await listen({ ca, ...ownPair }), { ca: own.pem, cert, key });
    const server = await greeting(await listen({ cert, key }), { ca });
    expect({ client: client !== undefined, server: server !== undefined }).toEqual(quorate);
  });

  test('is reported at startup exactly if only etcd accepts it', () => {
    const settings = settingsOf({ ca, cert, key });
    expect({
      client: clientCertificateProblem(settings) !== undefined,
      server: serverCertificateProblem(settings) !== undefined,
    }).toEqual({ client: etcd.client !== quorate.client, server: etcd.server !== quorate.server });
  });
});

test('a running server trusts an intermediate CA only during its validity period', async () => {
  const nowMs = Date.now();
  const anchor = issueCa(issueCa(), { notBefore: new Date(nowMs - 60_000), notAfter: new Date(nowMs + 600_000) });
  const { pem: cert, key } = issueLeaf(anchor, { subject: { commonName: 'app' } });
  const port = await listen({ ca: anchor.pem, ...ownPair });
  const now = vi.spyOn(nodeClock, 'wallMs');
  onTestFinished(() => now.mockRestore());
  const greetings = [];
  for (const offsetMs of [0, 601_000, 0, -61_000]) {
    now.mockReturnValue(nowMs + offsetMs);
    greetings.push(await greeting(port, { ca: own.pem, cert, key }));
  }
  expect(greetings).toEqual(['hello app', undefined, 'hello app', undefined]);
});

test('running peers accept a renewed intermediate CA after the version in their CA file expires', async () => {
  const root = issueCa();
  const old = issueCa(root, { notAfter: new Date(Date.now() - 60_000) });
  const renewed = issueCa(root, { subject: old.name, keys: old.keys });
  const { pem, key } = issueLeaf(renewed, { subject: { commonName: 'peer' } });
  const files = { ca: old.pem + root.pem, cert: pem + renewed.pem, key };
  const earlier = vi.spyOn(nodeClock, 'wallMs').mockReturnValue(Date.now() - 120_000);
  onTestFinished(() => earlier.mockRestore());
  const port = await listen(files);
  const dialer = new TlsDialer(settingsOf(files), silentLogger);
  // OpenSSL already sees the later time, so this shows that the old version is in the trust store.
  expect(await greetingWith(port, dialer.connectOptions('127.0.0.1'))).toBeUndefined();
  earlier.mockRestore();
  expect(await greetingWith(port, dialer.connectOptions('127.0.0.1'))).toBe('hello peer');
});

test('a fake Date does not change which CAs are trusted', async () => {
  const root = issueCa();
  const issuing = issueCa(root, { notAfter: new Date(Date.now() + 600_000) });
  const { pem: cert, key } = issueLeaf(issuing, { subject: { commonName: 'app' } });
  const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 3_600_000);
  onTestFinished(() => now.mockRestore());
  const files = { ca: issuing.pem + root.pem, cert, key };
  expect(await greeting(await listen(files), files)).toBe('hello app');
});

test('a CA file with nothing but an expired intermediate is kept, so that the error names the expiry', () => {
  const { pem } = issueCa(issueCa(), { notAfter: new Date(Date.now() - 60_000) });
  expect(String(clientTrust({ ca: pem })?.ca)).toBe(pem);
});

test('a pinned certificate identifies its user, and other clients still need a valid chain', async () => {
  const ca = issueCa();
  const pinned = issueLeaf(issueCa(), { subject: { commonName: 'pinned' } });
  const clients = [pinned, issueLeaf(ca, { subject: { commonName: 'issued' } }), issueLeaf(undefined), undefined];
  const port = await listen({ ca: pinned.pem + ca.pem, ...ownPair });
  const greetings = clients.map((one) => greeting(port, { ca: own.pem, cert: one?.pem, key: one?.key }));
  expect(await Promise.all(greetings)).toEqual(['hello pinned', 'hello issued', undefined, undefined]);
});

test('both sides complete their chain from the CA file for a peer that trusts only the root', async () => {
  const root = issueCa();
  const upper = issueCa(root);
  const lower = issueCa(upper);
  const { pem: cert, key } = issueLeaf(lower, { subject: { commonName: 'app' } });
  const lone = { ca: lower.pem + upper.pem + root.pem, cert, key };
  const chained = { ca: root.pem, cert: cert + lower.pem + upper.pem, key };
  expect(await greeting(await listen(lone), chained)).toBe('hello app');
  expect(await greeting(await listen(chained), lone)).toBe('hello app');
});

test('a chain is completed with the valid version of a CA, not with a renewal that is not valid yet', async () => {
  const root = issueCa();
  const current = issueCa(root);
  const [notBefore, notAfter] = [3_600_000, 864_000_000].map((ms) => new Date(Date.now() + ms)) as [Date, Date];
  const renewal = issueCa(root, { subject: current.name, keys: current.keys, notBefore, notAfter });
  const { pem: cert, key } = issueLeaf(current, { subject: { commonName: 'app' } });
  const lone = { ca: renewal.pem + current.pem + root.pem, cert, key };
  const chained = { ca: root.pem, cert: cert + current.pem, key };
  expect(await greeting(await listen(lone), chained)).toBe('hello app');
  expect(await greeting(await listen(chained), lone)).toBe('hello app');
});

test('clients check a CA file of roots once, and again when it changes', () => {
  const root = issueCa();
  const verify = vi.spyOn(X509Certificate.prototype, 'verify');
  onTestFinished(() => verify.mockRestore());
  expect([root.pem, Buffer.from(root.pem)].map((ca) => clientTrust({ ca }))).toEqual([undefined, undefined]);
  expect(verify).toHaveBeenCalledOnce();
  expect(clientTrust({ ca: root.pem + issueCa(root).pem })).toMatchObject({ allowPartialTrustChain: true });
});

test('a client accepts a list of CAs, as Node.js does', async () => {
  const issuing = issueCa(issueCa());
  const { pem: cert, key } = issueLeaf(issuing);
  const ca = [own.pem, Buffer.from(issuing.pem)] as unknown as string;
  expect(await greeting(await listen({ cert, key }), { ca })).toBe('hello undefined');
});

test('an intermediate CA overlaps with its root, but not with its sibling', () => {
  const root = issueCa();
  const [top, left, right] = [root, issueCa(root), issueCa(root)].map(({ pem }) => write(pem));
  expect([haveCommonCa(top!, left!), haveCommonCa(left!, top!), haveCommonCa(left!, right!)]).toEqual([
    true,
    true,
    false,
  ]);
});
