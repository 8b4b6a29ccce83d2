/**
 * What both ends of a connection between members share: limits, pings, and the texts with which one
 * refuses another.
 */
import { randomBytes } from 'node:crypto';
import { type Clock, type Logger, type MemberId, noMember } from '@quorate/base';
import { SecretProof, Status, services } from '@quorate/proto';
import { connectH2, type NewConnection, type RpcConnection, type RpcStatus, StatusError } from '@quorate/rpc';
import type { TlsDialer } from '@quorate/rpc/tls';
import { channelBinding } from '@quorate/rpc/tls';
import type { PeerSecrets } from './peer-secrets.ts';
import { nonceBytes, proofBytesMax } from './peer-secrets.ts';
import { Refusal } from './peer-transport.ts';

/**
 * Largest message taken from a peer: far more than a link lets wait for one, so that it is a peer's
 * error to send it.
 */
export const peerMessageBytesMax: number = 1024 * 1024 * 1024;

/**
 * A connection between members on which nothing is read is asked that often, and given up that long
 * after.
 */
export const peerKeepalive = { intervalMs: 5_000, timeoutMs: 5_000 } as const;

/**
 * A member that does not greet us within that time is tried again, elsewhere if it has several
 * URLs.
 */
const connectTimeoutMs = 5_000;

/** Dependencies of a connection to a member. */
export interface PeerParts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** For members whose URL is https. */
  readonly tls?: TlsDialer | undefined;
  /** Undefined: this member has none. */
  readonly secrets?: PeerSecrets | undefined;
  /** Where this member connects from; undefined: the system chooses. */
  readonly localAddress?: string | undefined;
}

/**
 * A new connection to the member `peer` at `url`. Connects by itself. Without `peer`, whoever is
 * there can only be asked for its cluster. Throws when the URL is https and there are no
 * certificates.
 */
export function connectPeer(
  url: string,
  { clock, logger, tls, secrets, localAddress }: PeerParts,
  peer: MemberId = noMember,
): RpcConnection {
  const isSecure = url.startsWith('https:');
  if (isSecure && tls === undefined) throw new Error(`cannot connect to ${url}: --peer-cert-file is not set`);
  return connectH2({
    clock,
    logger,
    ...addressOf(url),
    localAddress,
    tls: isSecure ? tls : undefined,
    receiveBytesMax: peerMessageBytesMax,
    keepalive: peerKeepalive,
    connectTimeoutMs,
    prepare: secrets && ((connection) => proveSecret(connection, secrets, peer)),
  });
}

/** Host and port of a peer URL. */
export function addressOf(url: string): { readonly host: string; readonly port: number } {
  const { protocol, hostname, port } = new URL(url);
  return {
    host: hostname.replace(/^\[|\]$/g, ''),
    port: port === '' ? (protocol === 'https:' ? 443 : 80) : Number(port),
  };
}

/** Those that end the member. */
const refusalTexts: Readonly<Record<keyof typeof Refusal, string>> = {
  [Refusal.removed]: 'the member has been permanently removed from the cluster',
  [Refusal.otherIncarnation]: 'the member came back with another data directory',
};

/** A refusal as the error that ends a stream. */
export function refusalError(refusal: Refusal): StatusError {
  const text = isFinal(refusal) ? refusalTexts[refusal] : `the cluster ${refusal}: upgrade this member`;
  return new StatusError(Status.FAILED_PRECONDITION, text);
}

function isFinal(refusal: Refusal): refusal is keyof typeof Refusal {
  return refusal in refusalTexts;
}

/**
 * The refusal that the end of a call says, if it is final; undefined when it says something else.
 */
export function refusalIn({ code, message }: RpcStatus): Refusal | undefined {
  if (code !== Status.FAILED_PRECONDITION) return undefined;
  return Object.values(Refusal).find((refusal) => refusalTexts[refusal] === message);
}

const limits = { timeoutMs: 5_000, receiveBytesMax: proofBytesMax };
const { path } = services.peer.methods.prove;

/**
 * Proves on a new connection to the member `to`, 0 for whoever it is, that both ends have a secret
 * of the cluster. Rejects when the other end refuses the proof, and when it gives none itself,
 * unless the secret is not required yet.
 */
async function proveSecret(connection: NewConnection, secrets: PeerSecrets, to: MemberId): Promise<void> {
  const hasProven = await exchange(connection, secrets, to).catch((error: unknown) => {
    // A member of an earlier version, or one that was given no secret.
    if (error instanceof StatusError && error.status === Status.UNIMPLEMENTED) return false;
    throw error;
  });
  if (!hasProven && secrets.isRequired) {
    throw new Error('the peer does not have the peer secret: start it with --peer-secret-file');
  }
}

/** Resolves with whether the other end has a secret of ours. */
async function exchange({ unary, socket }: NewConnection, secrets: PeerSecrets, to: MemberId): Promise<boolean> {
  const ask = async (question: Partial<SecretProof>): Promise<SecretProof> =>
    SecretProof.decode(await unary(path, SecretProof.encode(SecretProof.create(question)), limits));
  const { nonce: theirs } = await ask({});
  const nonce = randomBytes(nonceBytes);
  const challenge = { nonces: [theirs, nonce], to, channel: channelBinding(socket) } as const;
  const { proofs } = await ask({ nonce, to, proofs: secrets.prove('connects', challenge) });
  return secrets.accept('reached', challenge, proofs);
}
