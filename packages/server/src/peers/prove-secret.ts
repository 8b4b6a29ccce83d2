/** Proves the cluster's secret to a member that this one connects to (peer-secrets.ts). */
import { randomBytes } from 'node:crypto';
import type { MemberId } from '@quorate/base';
import { SecretProof, Status, services } from '@quorate/proto';
import { type NewConnection, StatusError } from '@quorate/rpc';
import { channelBinding } from '@quorate/rpc/tls';
import { nonceBytes, type PeerSecrets, proofBytesMax } from './peer-secrets.ts';

const limits = { timeoutMs: 5_000, receiveBytesMax: proofBytesMax };
const { path } = services.peer.methods.prove;

/**
 * Proves on a new connection to the member `to`, 0 for whoever it is, that both ends have a secret
 * of the cluster. Rejects when the other end refuses the proof, and when it gives none itself,
 * unless the secret is not required yet.
 */
export async function proveSecret(connection: NewConnection, secrets: PeerSecrets, to: MemberId): Promise<void> {
  const hasProven = await exchange(connection, secrets, to).catch((error: unknown) => {
    // A member of an earlier version, or one that was given no secret.
    if (error instanceof StatusError && error.status === Status.UNIMPLEMENTED) return false;
    throw error;
  });
  if (!hasProven && secrets.isRequired) {
    throw new Error('it does not have the secret of the cluster: give it --peer-secret-file');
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
