import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TlsSettings, tlsDefaults, writeCertificate } from '@quorate/rpc/tls';
import { afterAll, describe, expect, test } from 'vitest';
import { exposureOf, openPortWarning, type PeerPortSettings } from './open-port.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-open-port-'));
afterAll(() => rmSync(directory, { recursive: true }));

/** One file holds a CA. A second holds its renewed certificate and another CA. */
function cas(): { members: string; clients: string; others: string } {
  const make = (): (() => string) => {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const subject = { commonName: 'ca' };
    const [notBefore, notAfter] = [new Date(0), new Date(9e12)];
    const issuer = { name: subject, key: privateKey };
    return () => writeCertificate({ subject, publicKey, issuer, notBefore, notAfter, isCa: true });
  };
  const write = (name: string, ...certificates: string[]): string => {
    writeFileSync(join(directory, name), certificates.join('\n'));
    return join(directory, name);
  };
  const [one, other] = [make(), make()];
  return {
    members: write('members', one()),
    clients: write('clients', other(), one()),
    others: write('others', other()),
  };
}

const { members, clients, others } = cas();
const verified: TlsSettings = { ...tlsDefaults, certFile: 'c', keyFile: 'k', trustedCaFile: members };
const secret = { file: 's', isRequired: true };

const anybody =
  'any client that can connect to the peer port can read and write all data, even with authentication enabled';
const ofClients = /^clients can connect to the peer port with their certificates and read and write all data/;

describe.each([['http://10.0.0.1:2380'], ['https://10.0.0.1:2380']])('a port at %s', (url) => {
  const messageOf = (settings: Partial<PeerPortSettings>): string | undefined =>
    openPortWarning({ listenUrls: ['http://127.0.0.1:1', url], ...settings })?.message;

  test('warns about a peer port without certificates unless it has a secret', () => {
    expect(messageOf({})).toBe(anybody);
    expect(messageOf({ tls: { ...tlsDefaults, certFile: 'c' } })).toBe(anybody);
    expect(messageOf({ secret })).toBeUndefined();
  });

  test('warns while the peer secret is optional', () => {
    expect(messageOf({ secret: { ...secret, isRequired: false } })).toMatch('the peer secret is optional');
  });
});

test.each<[string, Partial<TlsSettings>, string, string | RegExp | undefined]>([
  ['from a dedicated peer CA', {}, others, undefined],
  ['from a CA shared with clients', {}, clients, ofClients],
  ['from a shared CA, restricted by common name', { allowedCommonNames: ['m1'] }, clients, undefined],
  ['from a shared CA, restricted by host name', { allowedHostnames: ['m1.example'] }, clients, undefined],
  [
    'from any public CA',
    { trustedCaFile: '', clientCertAuth: true },
    others,
    /^any client with a certificate from a public/,
  ],
  ['that are self-signed', { isSelfSigned: true }, others, anybody],
])('checks the exposure of a peer port with certificates %s', (_name, tls, clientCaFile, message) => {
  const clientTls = { ...verified, trustedCaFile: clientCaFile };
  const opening = openPortWarning({ listenUrls: ['https://10.0.0.1:1'], tls: { ...verified, ...tls }, clientTls });
  if (message === undefined) expect(opening).toBeUndefined();
  else expect(opening?.message).toMatch(message);
});

test.each(['http://localhost:1', 'http://127.0.0.2:1', 'http://[::1]:1'])('does not warn about %s', (url) => {
  expect(openPortWarning({ listenUrls: [url] })).toBeUndefined();
});

const ports = (peer: string, client: string, more: Partial<PeerPortSettings> = {}): PeerPortSettings => ({
  listenUrls: peer.split(','),
  clientUrls: client.split(',').filter(Boolean),
  ...more,
});
const [plain, secure, local] = ['http://10.0.0.1:1', 'https://10.0.0.1:1', 'http://127.0.0.1:1'];
const oneCa = { tls: verified, clientTls: verified };
const withClientTls = (more: Partial<TlsSettings>) => ({ tls: verified, clientTls: { ...verified, ...more } });

test.each<[string, PeerPortSettings, withoutAuth: string, withAuth: string]>([
  ['plain ports, as for Patroni', ports(plain, `${local},${plain}`), 'none', 'network'],
  ['one CA, as with kubeadm', ports(secure, `https://127.0.0.1:2,${secure}`, oneCa), 'none', 'network'],
  ['wildcard addresses', ports('http://[::]:1', 'http://0.0.0.0:2'), 'none', 'network'],
  ['an empty client host', ports(plain, 'http://:2'), 'none', 'network'],
  ['one name for both ports', ports('http://m1:1', 'http://m1:2'), 'none', 'network'],
  ['a client name that may be loopback', ports('http://0.0.0.0:1', 'http://m1:2'), 'network', 'network'],
  ['a peer name that looks like loopback', ports('http://127.example:1', local), 'network', 'network'],
  ['no client port', ports(plain, ''), 'network', 'network'],
  ['clients on loopback', ports(`${local},${plain}`, 'http://[::1]:2'), 'network', 'network'],
  ['clients on a mapped loopback address', ports(plain, 'http://[::ffff:127.0.0.1]:2'), 'network', 'network'],
  ['clients on a Unix socket', ports(plain, 'unix://10.0.0.1:2'), 'network', 'network'],
  ['TLS without client certificates', ports(plain, secure, withClientTls({ trustedCaFile: '' })), 'none', 'network'],
  ['client certificates and plain peers', ports(plain, secure, oneCa), 'network', 'network'],
  ['client certificates on only one port', ports(plain, `${secure},${plain}`, oneCa), 'none', 'network'],
  [
    'client certificates and self-signed peers',
    ports(secure, secure, { ...oneCa, tls: { ...verified, isSelfSigned: true } }),
    'network',
    'network',
  ],
  [
    'one CA and allowed clients',
    ports(secure, secure, withClientTls({ allowedHostnames: ['a'] })),
    'network',
    'network',
  ],
  ['one CA and revoked clients', ports(secure, secure, withClientTls({ crlFile: 'crl' })), 'network', 'network'],
  ['different CAs', ports(secure, secure, withClientTls({ trustedCaFile: others })), 'none', 'none'],
  ['a peer CA and no client port', ports(secure, '', { tls: verified }), 'none', 'none'],
  ['a secret', ports(plain, '', { secret }), 'none', 'none'],
  ['a trusted network', ports(plain, '', { trustsNetwork: true }), 'none', 'none'],
  ["kvd's defaults", ports('http://localhost:1', 'http://localhost:2'), 'none', 'host'],
  ["the image's defaults", ports('http://localhost:1', 'http://0.0.0.0:2'), 'none', 'host'],
  ['peers on loopback and clients on a Unix socket', ports(local, 'unix:///run/kvd.sock'), 'host', 'host'],
  ['peers on loopback and client certificates', ports(local, secure, oneCa), 'host', 'host'],
])('compares the peer port with the client ports: %s', (_name, settings, ...expected) => {
  expect([false, true].map((hasAuth) => exposureOf(settings, hasAuth)?.to ?? 'none')).toEqual(expected);
});

test('names the secret and the only way out', () => {
  expect(exposureOf(ports(plain, ''), false)).toEqual({
    to: 'network',
    problem:
      `${anybody}: give all members the same --peer-secret-file (cluster.peerSecretFile), or set ` +
      '--peer-secret-required=false (cluster.peerSecretRequired) if only members can reach that port',
  });
});
