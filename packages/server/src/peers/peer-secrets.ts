/**
 * Reads the secrets of a cluster (`--peer-secret-file`), and makes and checks the proofs by which
 * members show each other that they know one. The file may change while the member runs. A member
 * that connects to another proves that it knows one of them, and gets the same proof back, before
 * anything else is said. No secret leaves a member, and no proof is good for another connection or
 * another member.
 *
 *   member that connects               member that it reaches
 *     an empty question           ──►
 *                                 ◄──  its nonce
 *     own nonce, who is meant,
 *     a proof for each secret     ──►  one must be of a secret it has
 *                                 ◄──  a proof for each of its secrets
 *     its calls                   ──►
 *
 * There may be several secrets, to change them: once every file has the old and the new one, the
 * old one can be removed from one file after the other.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import type { Logger, MemberId } from '@quorate/base';
import { FromFiles, TlsError } from '@quorate/rpc/tls';
import { StartError } from '../common/start-error.ts';

/** How members prove to each other that they are of one cluster. */
export interface PeerSecretOptions {
  /** `--peer-secret-file`: one secret on each line. */
  readonly file: string;
  /** `--peer-secret-required`; false while the other members are still to get the secret. */
  readonly isRequired: boolean;
}

/** What a proof is good for. */
export interface Challenge {
  /** Random, of the member that is reached and of the one that connects. */
  readonly nonces: readonly [Buffer, Buffer];
  /** The member that is meant; 0 when the one that connects does not know whom it reaches. */
  readonly to: MemberId;
  /** Of the secure connection; empty without TLS. */
  readonly channel: Buffer;
}

export const nonceBytes = 32;
/** Largest `Prove` message. One with a proof for each of 16 secrets has about 600 bytes. */
export const proofBytesMax = 4096;
/** Whoever gets a proof can try secrets against it: short ones would be found. */
const secretLengthMin = 32;
const secretsMax = 16;
const advice = 'generate one with: openssl rand -base64 32';

export class PeerSecrets {
  readonly isRequired: boolean;
  readonly #secrets: FromFiles<readonly string[]>;

  /** Throws StartError when the file has no usable secret. */
  constructor({ file, isRequired }: PeerSecretOptions, logger: Logger) {
    this.isRequired = isRequired;
    try {
      this.#secrets = new FromFiles({
        paths: [file],
        make: ([text]) => secretsIn(text!),
        onFailure: ({ message }) =>
          logger.error('the updated peer secret file is invalid; keeping the previous secrets', {
            error: message,
          }),
      });
    } catch (error) {
      if (!(error instanceof TlsError)) throw error;
      throw new StartError(`cannot use the peer secret file: ${error.message}`);
    }
  }

  /** One proof for each secret, as given by the member that connects or by the one it reaches. */
  prove(side: 'connects' | 'reached', challenge: Challenge): Buffer[] {
    return this.#secrets.current.map((secret) => proofOf(secret, side, challenge));
  }

  /** Whether one of the proofs from that side is of a secret in the file. */
  accept(side: 'connects' | 'reached', challenge: Challenge, proofs: readonly Buffer[]): boolean {
    const given = proofs.slice(0, secretsMax);
    return this.prove(side, challenge).some((own) =>
      given.some((proof) => proof.length === own.length && timingSafeEqual(proof, own)),
    );
  }
}

/** Every part but the last has a fixed length, so no two challenges make the same bytes. */
function proofOf(secret: string, side: string, { nonces, to, channel }: Challenge): Buffer {
  const meant = Buffer.alloc(8);
  meant.writeBigUInt64BE(to);
  return createHmac('sha256', secret)
    .update(`quorate peer ${side.padEnd(8)}`)
    .update(Buffer.concat([...nonces, meant, channel]))
    .digest();
}

/** The secrets in a file: a line each; empty lines and those that begin with # do not count. */
function secretsIn(text: Buffer): readonly string[] {
  const lines = text
    .toString('utf8')
    .replace(/^\ufeff/, '')
    .split(/\r\n?|\n/)
    .map((line, index) => ({ secret: line.trim(), number: index + 1 }))
    .filter(({ secret }) => secret !== '' && !secret.startsWith('#'));
  if (lines.length === 0) throw new Error(`the file contains no secret; ${advice}`);
  if (lines.length > secretsMax) throw new Error(`the file contains more than ${secretsMax} secrets`);
  for (const { secret, number } of lines) {
    if (!/^[ -~]*$/.test(secret)) throw new Error(`line ${number} contains characters other than printable ASCII; ${advice}`);
    if (secret.length < secretLengthMin) {
      throw new Error(`the secret on line ${number} has fewer than ${secretLengthMin} characters; ${advice}`);
    }
  }
  return lines.map(({ secret }) => secret);
}
