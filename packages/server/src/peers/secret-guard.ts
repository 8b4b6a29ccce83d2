/**
 * Rejects calls at the peer port from connections that have not proved the cluster secret; the
 * exchange is described in peer-secrets.ts. While the secret is optional, such calls are accepted
 * and logged, so that an operator can tell when it is safe to require it.
 */
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import type { MemberId } from '@quorate/base';
import { noMember } from '@quorate/base';
import { SecretProof, Status, services } from '@quorate/proto';
import {
  type Admission,
  type IncomingCall,
  type Reply,
  type ServerCall,
  type ServiceMethod,
  StatusError,
  serviceHandlers,
} from '@quorate/rpc';
import { channelBinding } from '@quorate/rpc/tls';
import { nonceBytes, type PeerSecrets, proofBytesMax } from './peer-secrets.ts';
import type { ThrottledWarnings } from './throttled-warnings.ts';

export interface SecretGuardOptions {
  readonly secrets: PeerSecrets;
  /** Undefined while this member does not know its own id. */
  readonly memberId: () => MemberId | undefined;
  /** Called when a host with the secret expects a member here before this one has an ID. */
  readonly calledEarly: (host: string) => void;
  readonly warnings: ThrottledWarnings;
}

/** Authentication state of a connection. */
type AuthState =
  | { readonly at: 'asked'; readonly nonce: Buffer }
  /**
   * `to` is the challenge's target. If it is 0, the connection may only fetch cluster information.
   */
  | { readonly at: 'proven'; readonly to: MemberId };

const infoPath = services.peer.methods.info.path;
const provePath = services.peer.methods.prove.path;
/** A member makes its `Prove` calls one at a time, before any other call on the connection. */
const proveStreamsMax = 4;
const unauthenticated = { code: Status.UNAUTHENTICATED, message: 'this member requires the peer secret' };
const tooManyProofs = { code: Status.RESOURCE_EXHAUSTED, message: 'too many concurrent Prove calls' };

export class SecretGuard {
  readonly #options: SecretGuardOptions;
  readonly #authStates = new WeakMap<Socket, AuthState>();

  constructor(options: SecretGuardOptions) {
    this.#options = options;
  }

  /** The `Prove` method. */
  methods(): ServiceMethod[] {
    return serviceHandlers(services.peer, { prove: (proof, call, reply) => this.#prove(proof, call, reply) });
  }

  /** Decides on a call at its headers, so that an unauthenticated peer costs almost no memory. */
  admit(call: IncomingCall): Admission {
    if (call.path === provePath) {
      return call.openStreams < proveStreamsMax ? { receiveBytesMax: proofBytesMax } : { rejection: tooManyProofs };
    }
    return this.#isAllowed(call) ? {} : { rejection: unauthenticated };
  }

  #isAllowed({ socket, path, peer }: IncomingCall): boolean {
    const auth = this.#authStates.get(socket);
    if (auth?.at === 'proven' && (auth.to !== noMember || path === infoPath)) return true;
    const { secrets, warnings } = this.#options;
    const remote = hostOf(peer);
    if (secrets.isRequired) {
      warnings.warn(remote, 'rejected a connection without the peer secret', { remote });
      return false;
    }
    warnings.warn(remote, 'a member connected without the peer secret: start it with --peer-secret-file', {
      remote,
    });
    return true;
  }

  #prove({ nonce, to, proofs }: SecretProof, { socket, peer }: ServerCall, reply: Reply<SecretProof>): void {
    const { secrets, memberId, calledEarly, warnings } = this.#options;
    const auth = this.#authStates.get(socket!);
    if (nonce.length === 0) {
      const own = randomBytes(nonceBytes);
      this.#authStates.set(socket!, { at: 'asked', nonce: own });
      reply.ok(SecretProof.create({ nonce: own }));
      return;
    }
    // A nonce is valid for one attempt.
    this.#authStates.delete(socket!);
    if (auth?.at !== 'asked' || nonce.length !== nonceBytes) {
      throw new StatusError(Status.INVALID_ARGUMENT, 'the proof does not match a pending challenge');
    }
    const own = memberId();
    const challenge = { nonces: [auth.nonce, nonce], to, channel: channelBinding(socket!) } as const;
    const isProven = secrets.accept('connects', challenge, proofs);
    if (to !== noMember && own === undefined) {
      if (isProven) calledEarly(hostOf(peer));
      throw new StatusError(Status.UNAVAILABLE, 'the member is starting');
    }
    if (to !== noMember && to !== own) {
      throw new StatusError(Status.FAILED_PRECONDITION, 'the connection is addressed to a different member');
    }
    if (isProven) {
      this.#authStates.set(socket!, { at: 'proven', to });
      reply.ok(SecretProof.create({ proofs: secrets.prove('reached', challenge) }));
      return;
    }
    const remote = hostOf(peer);
    warnings.warn(remote, 'a member has a different peer secret', { remote });
    if (!secrets.isRequired) {
      reply.ok(SecretProof.create());
      return;
    }
    const otherCause = challenge.channel.length === 0 ? '' : ', or a proxy terminates the TLS connection';
    throw new StatusError(Status.UNAUTHENTICATED, `this member has a different peer secret${otherCause}`);
  }
}

/** Strips the port, which differs for every connection. */
function hostOf(peer: string): string {
  return peer.replace(/:\d+$/, '');
}
