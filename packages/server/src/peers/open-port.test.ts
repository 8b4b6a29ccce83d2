import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TlsSettings, tlsDefaults, writeCertificate } from '@quorate/rpc/tls';
import { afterAll, describe, expect, test } from 'vitest';
import { openPortWarning, type PeerPortSettings } from './open-port.ts';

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
  const opening = openPortWarning({ listenUrls: ['https://10.0.0.1:1'], tls: { ...verified, ...tls }, clientCaFile });
  if (message === undefined) expect(opening).toBeUndefined();
  else expect(opening?.message).toMatch(message);
});

test.each(['http://localhost:1', 'http://127.0.0.2:1', 'http://[::1]:1'])('does not warn about %s', (url) => {
  expect(openPortWarning({ listenUrls: [url] })).toBeUndefined();
});
