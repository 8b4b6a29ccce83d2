/** Signs and verifies JSON Web Tokens with etcd's claims: `username`, `revision` and `exp`. */
import { createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto';
import type { Clock } from '@quorate/base';
import { decodeText } from '@quorate/base';
import { KvError } from '@quorate/proto';
import type { TokenSigner } from '@quorate/server';

export interface JwtOptions {
  /** One of {@link signMethods}. */
  readonly method: string;
  /** The private key in PEM format, or the shared secret for HMAC methods. */
  readonly privateKey: Buffer | undefined;
  /** The public key in PEM format. Without a private key, tokens can be verified but not issued. */
  readonly publicKey: Buffer | undefined;
  /** Lifetime of a token. */
  readonly ttlMs: number;
  readonly clock: Pick<Clock, 'wallMs'>;
}

/** The signing methods that etcd supports. */
export const signMethods: readonly string[] = [
  ...['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512'],
  ...['ES256', 'ES384', 'ES512', 'HS256', 'HS384', 'HS512', 'EdDSA'],
];

interface Keys {
  readonly sign: KeyObject | Uint8Array | undefined;
  readonly verify: KeyObject | Uint8Array;
}

/** Creates a token signer. Rejects with TypeError if the keys do not suit the method. */
export async function jwtSigner(options: JwtOptions): Promise<TokenSigner> {
  const { method, ttlMs, clock } = options;
  const { sign, verify } = keysOf(options);
  // Loaded lazily, because most members use simple tokens.
  const { jwtVerify, SignJWT } = await import('jose');
  // jose validates a key only on first use, when a bad key would already lock out every user.
  await jwtVerify(unsignedToken(method), verify, { algorithms: [method] }).catch((error: { code?: unknown }) => {
    if (error.code !== 'ERR_JWS_SIGNATURE_VERIFICATION_FAILED') throw unsuitable(method, verify);
  });
  return {
    sign: ({ username, revision }) => {
      if (sign === undefined) return Promise.reject(new KvError('verifyOnlyKey'));
      const claims = { username, revision, exp: Math.floor((clock.wallMs() + ttlMs) / 1000) };
      return new SignJWT(claims).setProtectedHeader({ alg: method, typ: 'JWT' }).sign(sign);
    },
    verify: async (token) => {
      const currentDate = new Date(clock.wallMs());
      const verified = await jwtVerify(token, verify, { algorithms: [method], currentDate }).catch(() => undefined);
      const { username, revision, exp } = verified?.payload ?? {};
      if (typeof username !== 'string' || typeof revision !== 'number') return undefined;
      return { username, revision, endsAtMs: exp === undefined ? Number.POSITIVE_INFINITY : exp * 1000 };
    },
  };
}

function keysOf({ method, privateKey, publicKey }: JwtOptions): Keys {
  if (!signMethods.includes(method)) throw new TypeError(`unknown signing method ${JSON.stringify(method)}`);
  if (method.startsWith('HS')) {
    if (privateKey === undefined || privateKey.length === 0) throw new TypeError(`${method} needs a private key`);
    return { sign: privateKey, verify: privateKey };
  }
  const sign = privateKey === undefined ? undefined : createPrivateKey(decodeText(privateKey, { fatal: false }));
  const given = publicKey === undefined ? undefined : createPublicKey(decodeText(publicKey, { fatal: false }));
  const verify = sign === undefined ? given : createPublicKey(sign);
  if (verify === undefined) throw new TypeError(`${method} needs a private or a public key`);
  // Comparing keys of different types makes Node.js report an error on the next key operation.
  const isPair = given === undefined || (given.asymmetricKeyType === verify.asymmetricKeyType && given.equals(verify));
  if (!isPair) throw new TypeError('public and private keys do not match');
  return { sign, verify };
}

/** Returns a token for `method` with an invalid signature. */
function unsignedToken(method: string): string {
  return [JSON.stringify({ alg: method }), '{}', 'none']
    .map((part) => Buffer.from(part).toString('base64url'))
    .join('.');
}

/** Key requirements of the non-RSA methods. */
const otherKeys: Readonly<Record<string, string>> = {
  ES256: 'an EC key on the curve P-256',
  ES384: 'an EC key on the curve P-384',
  ES512: 'an EC key on the curve P-521',
  EdDSA: 'an Ed25519 key',
};

function unsuitable(method: string, key: KeyObject | Uint8Array): TypeError {
  const needed = otherKeys[method] ?? 'an RSA key with at least 2048 bits';
  const { asymmetricKeyType, asymmetricKeyDetails: details } = key as KeyObject;
  const given = [asymmetricKeyType, details?.namedCurve, details?.modulusLength].filter((part) => part !== undefined);
  return new TypeError(`${method} needs ${needed}, not this one (${given.join(' ')})`);
}
