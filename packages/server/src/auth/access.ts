/**
 * Finds out which user makes a call, by token or certificate, and has its permissions checked; the
 * rules: `auth/src/decide.ts`. Only this file determines the user of a call; package auth decides
 * what that user may do.
 */

import type { AuthListener } from '@quorate/apply';
import { type Action, type AuthStore, anonymous, type Caller, decide, rootName, type Subjects } from '@quorate/auth';
import { InternalRaftRequest, KvError, type KvErrorCode } from '@quorate/proto';
import type { Metadata, Reply } from '@quorate/rpc';
import type { MemberConfig } from '../config.ts';
import type { ProposalDone, Proposals } from '../consensus/proposals.ts';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { ReplicatedStateMachine } from '../consensus/replicated-state-machine.ts';
import { answer, answerProposal } from '../consensus/reply.ts';
import type { Runtime } from '../runtime.ts';
import { SignedTokens, SimpleTokens, type Tokens } from './tokens.ts';

/** The credentials of a call; every ServerCall has them. */
export interface Credentials {
  readonly metadata: Metadata;
  /** The common name in the certificate that the caller had to show. */
  readonly commonName: string | undefined;
  /** Its address; undefined for a call that comes from this process. */
  readonly peer?: string;
}

/**
 * Metadata of calls that come from this very process: from the member itself, or from the program
 * that it is embedded in. They may do everything. No call from a network has an object of this
 * kind.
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

/** The member itself. */
export const theMember: Credentials = { metadata: new OwnMetadata(), commonName: undefined };
/** Not bound to a revision: no change to users makes void what the member proposed. */
const memberCaller: Caller = { username: rootName, authRevision: Number.MAX_SAFE_INTEGER };

export interface AccessOptions {
  readonly tokens: Tokens;
  /** Whether certificates name users. */
  readonly trustsCertificates: boolean;
  /** Throws KvError while a received snapshot takes the place of the state. */
  readonly auth: () => AuthStore;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  readonly proposals: Pick<Proposals, 'propose'>;
  /** `admit` resolves when all members support the request, and rejects otherwise. */
  readonly features: { admit(request: InternalRaftRequest): Promise<void> };
}

/** Refusals that may come of this member being behind. */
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
  /** Of the last call and its token: the next one of a connection mostly has the same. */
  #metadata: Metadata | undefined;
  #token: string | undefined;

  constructor(options: AccessOptions) {
    this.#options = options;
  }

  /** Whether callers must say who they are. Throws KvError while there is no state. */
  get isOn(): boolean {
    return this.#options.auth().enabled;
  }

  /**
   * The caller: the user of its token, else the one its certificate names, else none. Throws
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
    // The certificate of a call through the JSON gateway is the gateway's own.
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

  /** Resolves when {@link callerOf} can answer; undefined when it can now. */
  pending(call: Credentials): Promise<void> | undefined {
    if (!this.isOn) return undefined;
    const token = this.#tokenOf(call.metadata);
    return token === undefined ? undefined : this.#options.tokens.learn(token);
  }

  /** The caller, who may do this as far as is known here. Throws KvError why not. */
  check<A extends Action>(call: Credentials | undefined, action: A, subject: Subjects[A]): Caller {
    const auth = this.#options.auth();
    if (!auth.enabled) return anonymous;
    const caller = this.callerOf(call);
    const refusal = decide(auth, caller, action, subject);
    if (refusal !== undefined) throw new KvError(refusal);
    return caller;
  }

  /**
   * Whether a watch may go on. Only the permissions count, not whether the token is still valid: a
   * watch that only listens does not use it.
   */
  stillMayRead({ username }: Caller, range: Subjects['range']): KvErrorCode | undefined {
    const auth = this.#options.auth();
    const authRevision = username === '' ? 0 : auth.revision;
    return decide(auth, { username, authRevision }, 'range', range);
  }

  /**
   * Calls `run` with the caller if it may do this, else answers why not. A right that was just
   * given may not be known here yet: unless `isCurrent`, this member catches up and looks again
   * before a refusal.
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

  /** Apart from {@link admit}: a function made there would cost every call. */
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
   * Proposes `request` on behalf of its caller, and answers with what comes of it, or why it was
   * refused. When users or roles change before it is applied, all of it is done again, and when
   * members may not know it, once they all do. Throws KvError.
   */
  propose(call: Credentials | undefined, request: InternalRaftRequest, reply: Reply<unknown>): void {
    if (!this.isOn) {
      this.#propose(call, request, reply, answering(reply), anonymous);
      return;
    }
    this.admit(call, 'propose', request, reply, (caller) => {
      this.#propose(call, request, reply, this.#answeringUser(call, reply), caller);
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
      this.#options.proposals.propose(request, done, 0, caller);
    } catch (error) {
      if (!(error instanceof KvError && error.code === 'notCapable')) throw error;
      this.#proposeAgreed(call, request, reply);
    }
  }

  /** Apart from {@link propose}: a function that is made there would cost every call. */
  #proposeAgreed(call: Credentials | undefined, request: InternalRaftRequest, reply: Reply<unknown>): void {
    this.#options.features
      .admit(request)
      .then(() => this.propose(call, request, reply))
      .catch((error: unknown) => reply.fail(error));
  }

  /** Apart from {@link propose}: a function that is made there keeps the request, too. */
  #answeringUser(call: Credentials | undefined, reply: Reply<unknown>): ProposalDone {
    return (outcome, data) => {
      const isOld = outcome instanceof KvError && outcome.code === 'authOldRevision';
      if (isOld) answerProposal(reply, () => this.propose(call, InternalRaftRequest.decode(data), reply));
      else answer(reply, outcome);
    };
  }

  /** Called on every tick. */
  tick(): void {
    this.#options.tokens.tick();
  }

  /** `listener` is called when a user has lost a permission. */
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

/** Apart for the same reason as the one for users. */
function answering(reply: Reply<unknown>): ProposalDone {
  return (outcome) => answer(reply, outcome);
}

const bearer = 'Bearer ';
