import { generateKeyPairSync } from 'node:crypto';
import { KvError } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { type JwtOptions, jwtSigner, signMethods } from './jwt-signer.ts';

const clock = { ms: 1_700_000_000_000, wallMs: () => clock.ms };
const common = { ttlMs: 60_000, clock, publicKey: undefined };
const claims = { username: 'u', revision: 7 };

/** A private key in the traditional format that older OpenSSL commands write. */
function keyOf(method: string): Buffer {
  if (method.startsWith('HS')) return Buffer.from('secret');
  const curve = { ES256: 'P-256', ES384: 'P-384', ES512: 'P-521' }[method];
  if (curve !== undefined) {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: curve });
    return Buffer.from(privateKey.export({ type: 'sec1', format: 'pem' }));
  }
  if (method === 'EdDSA') {
    return Buffer.from(generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }));
  }
  return rsa;
}
const rsaPair = generateKeyPairSync('rsa', { modulusLength: 2048 });
const rsa = Buffer.from(rsaPair.privateKey.export({ type: 'pkcs1', format: 'pem' }));
const rsaPublic = Buffer.from(rsaPair.publicKey.export({ type: 'spki', format: 'pem' }));

test.each(signMethods)('a token signed with %s identifies its user until it expires', async (method) => {
  const signer = await jwtSigner({ ...common, method, privateKey: keyOf(method) });
  const token = await signer.sign(claims);
  expect(await signer.verify(token)).toEqual({ ...claims, endsAtMs: clock.ms + 60_000 });
  expect(await signer.verify(`${token.slice(0, -6)}AAAAAA`)).toBeUndefined();
  clock.ms += 60_000;
  expect(await signer.verify(token)).toBeUndefined();
  clock.ms -= 60_000;
});

test('verifies but cannot sign tokens without a private key', async () => {
  const signer = await jwtSigner({ ...common, method: 'RS256', privateKey: rsa });
  const checker = await jwtSigner({ ...common, method: 'RS256', privateKey: undefined, publicKey: rsaPublic });
  expect(await checker.verify(await signer.sign(claims))).toMatchObject(claims);
  await expect(checker.sign(claims)).rejects.toEqual(new KvError('verifyOnlyKey'));
  const other = await jwtSigner({ ...common, method: 'PS256', privateKey: undefined, publicKey: rsaPublic });
  expect(await other.verify(await signer.sign(claims))).toBeUndefined();
  expect(await checker.verify('no token')).toBeUndefined();
});

test.each<[string, Partial<JwtOptions>, string]>([
  ['an unknown method', { method: 'none' }, 'unknown signing method "none"'],
  ['a missing secret', { method: 'HS256', privateKey: undefined }, 'HS256 needs a private key'],
  ['a missing key', { privateKey: undefined }, 'RS256 needs a private or a public key'],
  ['mismatched keys', { method: 'EdDSA', publicKey: rsaPublic }, 'public and private keys do not match'],
])('rejects %s', async (_, wrong, message) => {
  const method = wrong.method ?? 'RS256';
  await expect(
    jwtSigner({ ...common, method, privateKey: keyOf(method === 'none' ? 'HS256' : method), ...wrong }),
  ).rejects.toThrow(message);
});

describe('rejects an unusable key at startup', () => {
  const ofRsa = generateKeyPairSync('rsa', { modulusLength: 1024 });
  const ofCurve = generateKeyPairSync('ec', { namedCurve: 'P-256' });

  test.each([
    ['RS256', ofRsa, 'RS256 needs an RSA key with at least 2048 bits, not this one (rsa 1024)'],
    ['PS512', ofCurve, 'PS512 needs an RSA key with at least 2048 bits, not this one (ec prime256v1)'],
    ['ES384', ofCurve, 'ES384 needs an EC key on the curve P-384, not this one (ec prime256v1)'],
    ['ES256', rsaPair, 'ES256 needs an EC key on the curve P-256, not this one (rsa 2048)'],
    ['EdDSA', ofCurve, 'EdDSA needs an Ed25519 key, not this one (ec prime256v1)'],
  ])(
    'rejects a key that is unsuitable for %s at startup, even if only the public key is given',
    async (method, pair, message) => {
      const privateKey = Buffer.from(pair.privateKey.export({ type: 'pkcs8', format: 'pem' }));
      const publicKey = Buffer.from(pair.publicKey.export({ type: 'spki', format: 'pem' }));
      await expect(jwtSigner({ ...common, method, privateKey })).rejects.toThrow(message);
      await expect(jwtSigner({ ...common, method, privateKey: undefined, publicKey })).rejects.toThrow(message);
    },
  );
});
