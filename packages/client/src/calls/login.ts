/**
 * Logs in with a user name and password on the first call, and again whenever a member rejects the
 * token, which happens after it expires, the member restarts or users change. Concurrent calls
 * share one login.
 */
import { type Clock, unlessAborted } from '@quorate/base';
import type { KvErrorCode } from '@quorate/proto';
import { isTimeout, kvCodeOf } from '../common/errors.ts';
import { type Limits, within } from '../common/time-limits.ts';

/**
 * Credentials for a cluster with authentication. They are ignored if authentication is disabled.
 */
export interface UserOptions {
  /** The user to log in as, together with `password` (etcdctl --user). */
  readonly username?: string;
  /** The password of `username`. */
  readonly password?: string;
  /**
   * An externally issued token, such as a JWT, to use instead of a user name and password. The
   * client cannot renew it.
   */
  readonly token?: string;
}

/** Request metadata that identifies the caller. */
export type Credentials = Readonly<{ token?: string }>;

/** Requests a token from a member. Resolves with undefined if authentication is disabled. */
export type Authenticate = (name: string, password: string, limits: Limits) => Promise<string | undefined>;

/** A failed login. */
interface LoginFailure {
  readonly error: unknown;
  /** False if only the initiating call timed out or was aborted, so that other calls may retry. */
  readonly failsAllWaiters: boolean;
}

/** Metadata of a caller without a token. */
export const anonymous: Credentials = {};

/**
 * Maximum consecutive new tokens that may be rejected, which happens while users are being changed.
 */
const rejectionsMax = 5;

export class Identity {
  readonly #clock: Clock;
  readonly #isEmbedded: boolean;
  readonly #logIn: ((limits: Limits) => Promise<string | undefined>) | undefined;
  #credentials: Credentials | undefined;
  #login: Promise<LoginFailure | undefined> | undefined;
  #rejections = 0;

  constructor(
    { username = '', password = '', token }: UserOptions,
    clock: Clock,
    authenticate: Authenticate,
    isEmbedded = false,
  ) {
    this.#isEmbedded = isEmbedded;
    this.#clock = clock;
    // Keep the password in a Buffer, whose contents do not appear in heap snapshots that users may
    // share.
    const secret = Buffer.from(password);
    if (username !== '') this.#logIn = (limits) => authenticate(username, secret.toString(), limits);
    else this.#credentials = token === undefined ? anonymous : { token };
  }

  /** Credentials for the next call, or undefined if {@link find} has to log in first. */
  get credentials(): Credentials | undefined {
    return this.#credentials;
  }

  /** Logs in, or joins a login in progress. Rejects with the error of the Authenticate call. */
  async find({ timeoutMs, signal }: Limits): Promise<Credentials> {
    const startedMs = this.#clock.nowMs();
    while (this.#credentials === undefined) {
      // The time spent waiting for the logins of other calls counts.
      const limits = { timeoutMs: timeoutMs && Math.max(timeoutMs - (this.#clock.nowMs() - startedMs), 0), signal };
      const isOwn = this.#login === undefined;
      this.#login ??= this.#begin(limits);
      const failure = await (isOwn ? this.#login : this.#join(this.#login, limits));
      if (failure !== undefined && (isOwn || failure.failsAllWaiters)) throw failure.error;
    }
    return this.#credentials;
  }

  /**
   * Returns true if a member rejected `credentials` and the call may be retried with fresh
   * credentials.
   */
  isStale(credentials: Credentials, failure: unknown): boolean {
    if (!this.#isRetryableAuthError(credentials, kvCodeOf(failure))) return false;
    if (credentials !== this.#credentials) return true;
    if (this.#logIn !== undefined) this.#credentials = undefined;
    // A new object makes the rejections of concurrent calls count as one.
    else this.#credentials = { ...credentials };
    this.#rejections += 1;
    return this.#rejections <= rejectionsMax;
  }

  /** Records that a member accepted the credentials. */
  accepted(credentials: Credentials): void {
    if (credentials === this.#credentials) this.#rejections = 0;
  }

  #join(login: Promise<LoginFailure | undefined>, limits: Limits): Promise<LoginFailure | undefined> {
    return within({ clock: this.#clock }, limits, (signal) => unlessAborted(login, signal));
  }

  /** Returns true for an auth error that a retry may resolve. */
  #isRetryableAuthError({ token }: Credentials, code: KvErrorCode | undefined): boolean {
    // Users changed concurrently. A client authenticated by certificate has no token to renew.
    if (code === 'authOldRevision') return token === undefined || this.#logIn !== undefined;
    // The caller is not logged in, or the member took the request before it learned that
    // authentication is enabled, and so ignored the token or the embedded handle's identity.
    if (code === 'userEmpty') return token !== undefined || this.#logIn !== undefined || this.#isEmbedded;
    return code === 'invalidAuthToken' && this.#logIn !== undefined;
  }

  /** Logs in. Resolves with the failure instead of rejecting. */
  async #begin(limits: Limits): Promise<LoginFailure | undefined> {
    try {
      const token = await this.#logIn!(limits);
      this.#credentials = token === undefined ? {} : { token };
      return undefined;
    } catch (error) {
      return { error, failsAllWaiters: !isTimeout(error) && limits.signal?.aborted !== true };
    } finally {
      this.#login = undefined;
    }
  }
}
