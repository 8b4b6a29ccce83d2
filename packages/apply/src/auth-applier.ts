/**
 * Rechecks permissions at apply time and applies changes to users and roles. Requests are first
 * authorized on arrival; if the user lost a permission since then, every member rejects the request
 * here.
 */
import { type AuthRequests, type AuthStore, anonymous, authRequestNames, decide } from '@quorate/auth';
import {
  AuthenticateResponse,
  type Authentication,
  type InternalRaftRequest,
  KvError,
  type KvErrorCode,
} from '@quorate/proto';
import { type Applier, messageOutcome, type Outcome, type ReplicatedStore, type Unfinished } from './applier.ts';
import { kindOf } from './request-kinds.ts';

/** Receives authentication events from the log. Entry results never depend on it. */
export interface AuthListener {
  /** Called on every member when `token` is issued to `user`. */
  loggedIn(user: string, token: string): void;
  /** Called when the tokens of one user, or of all users, are invalidated. */
  loggedOut(user?: string): void;
  /** Called when a user may have lost a permission. */
  narrowed(): void;
}

const noopListener: AuthListener = { loggedIn: () => {}, loggedOut: () => {}, narrowed: () => {} };

export interface AuthApplierOptions {
  readonly auth: AuthStore;
  readonly listener?: AuthListener | undefined;
  readonly store: Pick<ReplicatedStore, 'currentRevision'>;
  /** Returns the index of the entry being applied. */
  readonly entryIndex: () => number;
}

export class AuthApplier implements Applier {
  readonly #inner: Applier;
  readonly #options: AuthApplierOptions;
  readonly #auth: AuthStore;
  readonly #listener: AuthListener;

  constructor(inner: Applier, options: AuthApplierOptions) {
    this.#inner = inner;
    this.#options = options;
    this.#auth = options.auth;
    this.#listener = options.listener ?? noopListener;
  }

  apply(request: InternalRaftRequest, responseBytesMax: number): Outcome | Unfinished {
    const action = kindOf(request)?.authorizeOnApply;
    if (action !== undefined) mustBeAllowed(decide(this.#auth, request.header ?? anonymous, action, request));
    if (action === 'administer') return this.#change(authRequestIn(request), request);
    if (request.authenticate !== undefined) return this.#logIn(request.authenticate);
    return this.#inner.apply(request, responseBytesMax);
  }

  #change(name: keyof AuthRequests, request: InternalRaftRequest): Outcome {
    const { logsOut, enabled, narrows } = this.#auth.apply(name, request[name]!);
    if (logsOut !== undefined) this.#listener.loggedOut(logsOut);
    if (enabled === false) this.#listener.loggedOut();
    if (narrows === true) this.#listener.narrowed();
    return { op: 'done', revision: this.#options.store.currentRevision };
  }

  /**
   * Issues a token. The password was verified before the proposal, at an auth revision that the
   * caller compares with the current one.
   */
  #logIn({ name, simpleToken }: Authentication): Outcome {
    const { auth, store, entryIndex } = this.#options;
    if (!auth.enabled) throw new KvError('authNotEnabled');
    const user = auth.users.get(name);
    if (user === undefined || user.options?.noPassword === true) throw new KvError('authFailed');
    const token = `${simpleToken}.${entryIndex()}`;
    this.#listener.loggedIn(name, token);
    return messageOutcome(store.currentRevision, AuthenticateResponse, { token });
  }
}

/** Returns the name of the auth field that is set in a request. */
function authRequestIn(request: InternalRaftRequest): keyof AuthRequests {
  return authRequestNames.find((name) => request[name] !== undefined)!;
}

function mustBeAllowed(rejection: KvErrorCode | undefined): void {
  if (rejection !== undefined) throw new KvError(rejection);
}
