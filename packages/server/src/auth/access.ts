/**
 * Authenticates calls by token or client certificate and checks their permissions. This is the only
 * place that determines a call's user; the auth package decides what that user may do.
 */

import type { AuthListener } from '@quorate/apply';
import { type Action, type AuthStore, anonymous, type Caller, decide, rootName, type Subjects } from '@quorate/auth';
import { InternalRaftRequest, KvError, type KvErrorCode, type RequestId } from '@quorate/proto';
import type { Metadata, Reply, ResponseMemory } from '@quorate/rpc';
import type { MemberConfig } from '../config.ts';
import type { ProposalDone, Proposals } from '../consensus/proposals.ts';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { ReplicatedStateMachine } from '../consensus/replicated-state-machine.ts';
import { replyWithProposal, sendOutcome } from '../consensus/reply.ts';
import type { Runtime } from '../runtime.ts';
import { SignedTokens, SimpleTokens, type Tokens } from './tokens.ts';

/** The credentials of a call; every ServerCall has them. */
export interface Credentials {
  readonly metadata: Metadata;
  /** Common name of the verified client certificate. */
  readonly commonName: string | undefined;
  /** Client address. Undefined for an in-process call. */
  readonly peer?: string;
  /** Identifies an exactly-once write. */
  readonly requestId?: RequestId | undefined;
  /** Holds the memory that is reserved for the response. Undefined without a memory limit. */
  readonly memory?: ResponseMemory | undefined;
}

/**
 * Metadata of in-process calls, made by the member itself or by the application that embeds it.
 * These calls have root permissions. Network calls never carry an instance of this class.
 */
export class OwnMetadata implements Metadata {
  readonly #fields: Readonly<Record<string, string>>;

  constructor(fields: Readonly<Record<string, string>> = {}) {
    this.#fields = fields;
  }

  get(name: string): string | undefined {
    return this.#fields[name];
  }
}

/** Credentials for requests that the member makes on its own behalf. */
export const memberCredentials: Credentials = { metadata: new OwnMetadata(), commonName: undefined };
/** Uses the maximum auth revision so that no auth change invalidates the member's proposals. */
const memberCaller: Caller = { username: rootName, authRevision: Number.MAX_SAFE_INTEGER };

export interface AccessOptions {
  readonly tokens: Tokens;
  /** Whether a client certificate's common name identifies the user. */
  readonly trustsCertificates: boolean;
  /** Returns the auth store. Throws KvError while a snapshot is being installed. */
  readonly auth: () => AuthStore;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  readonly proposals: Pick<Proposals, 'propose'>;
  /** `admit` resolves when all members support the request, and rejects otherwise. */
  readonly features: { admit(request: InternalRaftRequest): Promise<void> };
}

/** Errors that may be caused by stale auth state on a lagging member. */
const uncertain: ReadonlySet<KvErrorCode> = new Set<KvErrorCode>([
  'authOldRevision',
  'invalidAuthToken',
  'permissionDenied',
  'userEmpty',
  'userNotFound',
]);

export class Access implements AuthListener {
  readonly #options: AccessOptions;
  readonly #narrowed: (() => void)[] = [];
  /** Caches the last call's token: consecutive calls on a connection usually share metadata. */
  #metadata: Metadata | undefined;
  #token: string | undefined;

  constructor(options: AccessOptions) {
    this.#options = options;
  }

  /** Whether authentication is enabled. Throws KvError while the state machine is unavailable. */
  get isOn(): boolean {
    return this.#options.auth().enabled;
  }

  /**
   * Identifies the caller by token, then by client certificate, and otherwise as anonymous. Throws
   * KvError invalidAuthToken.
   */
  callerOf(call: Credentials | undefined): Caller {
    const auth = this.#options.auth();
    if (!auth.enabled || call === undefined) return anonymous;
    if (call.metadata instanceof OwnMetadata) return memberCaller;
    const token = this.#tokenOf(call.metadata);
    if (token !== undefined) {
      const caller = this.#options.tokens.find(token, auth.revision);
      if (caller === undefined) throw new KvError('invalidAuthToken');
      return caller;
    }
    const { commonName, metadata } = call;
    if (commonName === undefined || !this.#options.trustsCertificates) return anonymous;
    // For a call through the JSON gateway, the certificate belongs to the gateway.
    if (metadata.get('grpcgateway-accept') !== undefined) return anonymous;
    return { username: commonName, authRevision: auth.revision };
  }

  #tokenOf(metadata: Metadata): string | undefined {
    if (metadata !== this.#metadata) {
      const token = metadata.get('token') ?? metadata.get('authorization');
      this.#token = token?.startsWith(bearer) === true ? token.slice(bearer.length) : token;
      this.#metadata = metadata;
    }
    return this.#token;
  }

  /** Resolves when {@link callerOf} can validate the token. Returns undefined if it already can. */
  pending(call: Credentials): Promise<void> | undefined {
    if (!this.isOn) return undefined;
    const token = this.#tokenOf(call.metadata);
    return token === undefined ? undefined : this.#options.tokens.learn(token);
  }

  /** Checks the permission against local auth state and returns the caller. Throws KvError. */
  check<A extends Action>(call: Credentials | undefined, action: A, subject: Subjects[A]): Caller {
    const auth = this.#options.auth();
    if (!auth.enabled) return anonymous;
    const caller = this.callerOf(call);
    const denial = decide(auth, caller, action, subject);
    if (denial !== undefined) throw new KvError(denial);
    return caller;
  }

  /**
   * Rechecks a watcher's read permission and returns the error code if it was revoked. Token expiry
   * is ignored, because an open watch does not refresh its token.
   */
  stillMayRead({ username }: Caller, range: Subjects['range']): KvErrorCode | undefined {
    const auth = this.#options.auth();
    const authRevision = username === '' ? 0 : auth.revision;
    return decide(auth, { username, authRevision }, 'range', range);
  }

  /**
   * Calls `run` if the caller is authorized, and fails `reply` otherwise. A recent grant may not be
   * applied locally yet, so unless `isCurrent` is set, the member catches up and checks again
   * before it rejects the request.
   */
  admit<A extends Action>(
    call: Credentials | undefined,
    action: A,
    subject: Subjects[A],
    reply: Pick<Reply<unknown>, 'fail'>,
    run: (caller: Caller) => void,
    isCurrent = false,
  ): void {
    try {
      run(this.check(call, action, subject));
    } catch (error) {
      const isFinal = isCurrent || !(error instanceof KvError && uncertain.has(error.code));
      if (isFinal) reply.fail(error);
      else this.#admitCurrent(call, action, subject, reply, run);
    }
  }

  /** Separate from {@link admit} so that the hot path allocates no closure. */
  #admitCurrent<A extends Action>(
    call: Credentials | undefined,
    action: A,
    subject: Subjects[A],
    reply: Pick<Reply<unknown>, 'fail'>,
    run: (caller: Caller) => void,
  ): void {
    this.#options.reads.confirm((failed) => {
      if (failed === undefined) this.admit(call, action, subject, reply, run, true);
      else reply.fail(failed);
    });
  }

  /**
   * Proposes `request` on behalf of its caller and replies with the result or error. Retries if
   * users or roles change before the entry is applied, and waits if the cluster has not yet
   * confirmed support for the request. Throws KvError.
   */
  propose(call: Credentials | undefined, request: InternalRaftRequest, reply: Reply<unknown>): void {
    request.requestId = call?.requestId;
    if (!this.isOn) {
      this.#propose(call, request, reply, replyingTo(reply), anonymous);
      return;
    }
    this.admit(call, 'propose', request, reply, (caller) => {
      this.#propose(call, request, reply, this.#replyingToUser(call, reply), caller);
    });
  }

  #propose(
    call: Credentials | undefined,
    request: InternalRaftRequest,
    reply: Reply<unknown>,
    done: ProposalDone,
    caller: Caller,
  ): void {
    try {
      this.#options.proposals.propose(request, done, 0, caller).memory = call?.memory;
    } catch (error) {
      if (!(error instanceof KvError && error.code === 'notCapable')) throw error;
      this.#proposeAgreed(call, request, reply);
    }
  }

  /** Separate from {@link propose} so that the hot path allocates no closure. */
  #proposeAgreed(call: Credentials | undefined, request: InternalRaftRequest, reply: Reply<unknown>): void {
    this.#options.features
      .admit(request)
      .then(() => this.propose(call, request, reply))
      .catch((error: unknown) => reply.fail(error));
  }

  /** Separate from {@link propose} so that the closure does not retain the decoded request. */
  #replyingToUser(call: Credentials | undefined, reply: Reply<unknown>): ProposalDone {
    return (outcome, data) => {
      const isOld = outcome instanceof KvError && outcome.code === 'authOldRevision';
      if (isOld) replyWithProposal(reply, () => this.propose(call, InternalRaftRequest.decode(data), reply));
      else sendOutcome(reply, outcome);
    };
  }

  /** Called on every tick. */
  tick(): void {
    this.#options.tokens.tick();
  }

  /** Calls `listener` whenever a user loses a permission. */
  onNarrowed(listener: () => void): void {
    this.#narrowed.push(listener);
  }

  loggedIn(user: string, token: string): void {
    const { tokens } = this.#options;
    if (tokens instanceof SimpleTokens) tokens.assign(user, token);
  }

  loggedOut(user?: string): void {
    const { tokens, auth } = this.#options;
    tokens.revoke(user, auth().revision);
  }

  narrowed(): void {
    for (const listener of this.#narrowed) listener();
  }
}

export interface MemberAccessOptions extends Pick<AccessOptions, 'auth' | 'reads' | 'proposals' | 'features'> {
  readonly runtime: Pick<Runtime, 'clock' | 'tokenSigner'>;
  readonly config: Pick<MemberConfig, 'authTokenTtlSeconds' | 'clientCertAuth'>;
  readonly live: Pick<ReplicatedStateMachine, 'appliedIndex'>;
}

export function accessOf({ runtime, config, live, ...parts }: MemberAccessOptions): Access {
  const { clock, tokenSigner } = runtime;
  const ttlMs = 1000 * config.authTokenTtlSeconds;
  const tokens =
    tokenSigner === undefined
      ? new SimpleTokens({ clock, ttlMs, appliedIndex: () => live.appliedIndex, caughtUp: () => caughtUp(parts.reads) })
      : new SignedTokens(tokenSigner, clock);
  return new Access({ ...parts, tokens, trustsCertificates: config.clientCertAuth });
}

/** Separate from {@link propose} so that the closure does not retain the decoded request. */
function replyingTo(reply: Reply<unknown>): ProposalDone {
  return (outcome) => sendOutcome(reply, outcome);
}

const bearer = 'Bearer ';
