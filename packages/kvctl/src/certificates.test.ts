import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { readCertificates } from './certificates.ts';
import { ExitError } from './exit.ts';

/** A self-signed certificate for tests only. */
const cert = `
-----BEGIN CERTIFICATE-----
MIIBczCCARmgAwIBAgIUeT7EpIFhlRPHVSwexeITPozGh4gwCgYIKoZIzj0EAwIw
DjEMMAoGA1UEAwwDYW5uMCAXDTI2MTIyMTIyMTkxNVoYDzIxMjYxMTI3MjIxOTE1
WjAOMQwwCgYDVQQDDANhbm4wWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQLQ0Ex
c7NEo3X0hqrnZ5NKs8nyD7DQ2b8RrE3Y4KkynAo57OdhMSlNwaqYgOeTZAqh4Zgq
SbT8o7RHlKfA15G4o1MwUTAdBgNVHQ4EFgQUDHL0ikgrIAhigr1W+goqCrLtDVYw
HwYDVR0jBBgwFoAUDHL0ikgrIAhigr1W+goqCrLtDVYwDwYDVR0TAQH/BAUwAwEB
/zAKBggqhkjOPQQDAgNIADBFAiBxlXxSLrjFEelwkMkth8E7KX/3K4Kh9ApQaTNw
8paa0QIhAIixquUXm/ZHwZdVLgNxsleLmOuNxPvRQrXX+qhF7H0B
-----END CERTIFICATE-----
`.trimStart();
const key = `
-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgHjweU4TlXkyXl/W7
tSj4QSd/qLgUZU8TmBo+S8W5LMqhRANCAAQLQ0Exc7NEo3X0hqrnZ5NKs8nyD7DQ
2b8RrE3Y4KkynAo57OdhMSlNwaqYgOeTZAqh4ZgqSbT8o7RHlKfA15G4
-----END PRIVATE KEY-----
`.trimStart();

function newKey(encryption: { readonly cipher?: string; readonly passphrase?: string }): string {
  return generateKeyPairSync('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem', ...encryption },
  }).privateKey;
}

const files: Readonly<Record<string, string>> = {
  cert,
  key,
  both: key + cert,
  marked: `\ufeff${cert}`,
  carriageReturns: (key + cert).replaceAll('\n', '\r'),
  other: newKey({}),
  secret: newKey({ cipher: 'aes-256-cbc', passphrase: 'x' }),
  text: 'no certificate\n',
};

function read(paths: { readonly ca?: string; readonly cert?: string; readonly key?: string }): Record<string, string> {
  const found = readCertificates({ ca: '', cert: '', key: '', ...paths }, (path) => Buffer.from(files[path]!));
  return Object.fromEntries(Object.entries(found).map(([name, bytes]) => [name, String(bytes)]));
}

describe('certificate files', () => {
  test('reads a valid certificate and key', () => {
    expect(read({})).toEqual({});
    expect(read({ ca: 'cert' })).toEqual({ ca: cert });
    expect(read({ ca: 'marked', cert: 'marked', key: 'key' })).toEqual({ ca: cert, cert, key });
    expect(read({ cert: 'both', key: 'both' })).toEqual({ cert: files['both'], key: files['both'] });
  });

  test('accepts lines that end with a lone CR', () => {
    const path = 'carriageReturns';
    expect(read({ ca: path, cert: path, key: path })).toEqual({ ca: key + cert, cert: key + cert, key: key + cert });
  });

  test.each([
    ['text', 'text', 'text: tls: failed to find any certificate'],
    ['key', 'cert', 'key: tls: failed to find any certificate'],
    ['cert', 'text', 'text: tls: failed to find any private key'],
    ['cert', 'other', 'cert, other: tls: private key does not match public key'],
    ['cert', 'secret', 'secret: tls: failed to parse private key: it is encrypted with a passphrase'],
  ])('rejects --cert %s --key %s', (certPath, keyPath, message) => {
    expect(() => read({ cert: certPath, key: keyPath })).toThrow(new ExitError(128, message));
  });
});
