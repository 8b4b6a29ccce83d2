/**
 * Tracks, validates and expires auth tokens. Simple tokens are replicated through the Raft log so
 * that every member knows them. Signed tokens (JWT) are self-contained.
 */
import type { Caller } from '@quorate/auth';
import type { Clock } from '@quorate/base';
import type { TokenSigner } from '../runtime.ts';

/** Maps auth tokens to users. */
export interface Tokens {
  /**
   * Returns the token's user, or undefined if the token is invalid or needs {@link learn} first.
   */
  find(token: string, authRevision: number): Caller | undefined;
  /** Resolves when the result of {@link find} is definitive. Returns undefined if it already is. */
  learn(token: string): Promise<void> | undefined;
  /** Invalidates tokens issued to `user` before `authRevision`, or to all users if undefined. */
  revoke(user: string | undefined, authRevision: number): void;
  /** Drops expired tokens. Called once per tick. */
  tick(): void;
}

export interface SimpleTokensOptions {
  readonly clock: Clock;
  /** `--auth-token-ttl` in milliseconds: how long a token stays valid after its last use. */
  readonly ttlMs: number;
  readonly appliedIndex: () => number;
  /** Resolves when this member has applied everything committed before the call. */
  readonly caughtUp: () => Promise<void>;
}

interface Login {
  caller: Caller;
  usedMs: number;
}

/** Maximum number of simple tokens. The oldest are evicted first. */
const loginsMax = 100_000;
/** Interval between sweeps for expired tokens, as in etcd. */
const sweepMs = 1_000;

export class SimpleTokens implements Tokens {
  readonly #options: SimpleTokensOptions;
  readonly #logins = new Map<string, Login>();
  #nowMs: number;
  #sweptMs: number;

  constructor(options: SimpleTokensOptions) {
    this.#options = options;
    this.#nowMs = options.clock.nowMs();
    this.#sweptMs = this.#nowMs;
  }

  /** Registers `token` as belonging to `user`. */
  assign(user: string, token: string): void {
    this.#logins.set(token, { caller: { username: user, authRevision: 0 }, usedMs: this.#options.clock.nowMs() });
    const [oldest] = this.#logins.keys();
    if (this.#logins.size > loginsMax) this.#logins.delete(oldest!);
  }

  revoke(user: string | undefined): void {
    for (const [token, { caller }] of this.#logins) {
      if (user === undefined || caller.username === user) this.#logins.delete(token);
    }
  }

  find(token: string, authRevision: number): Caller | undefined {
    const login = this.#logins.get(token);
    if (login === undefined) return undefined;
    login.usedMs = this.#nowMs;
    const { username, authRevision: last } = login.caller;
    if (last !== authRevision) login.caller = { username, authRevision };
    return login.caller;
  }

  /** A token contains the index of the entry that created it, which may not be applied here yet. */
  learn(token: string): Promise<void> | undefined {
    if (this.#logins.has(token)) return undefined;
    const index = Number(/^[a-zA-Z]+\.(\d+)$/.exec(token)?.[1] ?? 0);
    return index > this.#options.appliedIndex() ? this.#options.caughtUp() : undefined;
  }

  tick(): void {
    this.#nowMs = this.#options.clock.nowMs();
    if (this.#nowMs - this.#sweptMs < sweepMs) return;
    this.#sweptMs = this.#nowMs;
    const oldest = this.#nowMs - this.#options.ttlMs;
    for (const [token, { usedMs }] of this.#logins) if (usedMs < oldest) this.#logins.delete(token);
  }
}

interface Verified {
  readonly caller: Caller;
  readonly endsAtMs: number;
}

/** Maximum number of cached verified tokens. The oldest are evicted first. */
const verifiedMax = 10_000;
/**
 * Maximum number of per-user revocations tracked. When the oldest is evicted, all tokens issued
 * before it become invalid, and their owners must authenticate again.
 */
const revokedMax = 1_000;

/**
 * Validates signed tokens. A signed token cannot be deleted, so revocation compares its auth
 * revision with the revision at which the user's password was changed or the user was deleted.
 */
export class SignedTokens implements Tokens {
  readonly #signer: TokenSigner;
  readonly #clock: Clock;
  readonly #verified = new Map<string, Verified>();
  /** Minimum valid auth revision per user. `#oldest` is the minimum for all users. */
  readonly #oldestOf = new Map<string, number>();
  #oldest = 0;
  #wallMs: number;

  constructor(signer: TokenSigner, clock: Clock) {
    this.#signer = signer;
    this.#clock = clock;
    this.#wallMs = clock.wallMs();
  }

  find(token: string): Caller | undefined {
    const verified = this.#verified.get(token);
    return verified !== undefined && this.#wallMs < verified.endsAtMs ? verified.caller : undefined;
  }

  learn(token: string): Promise<void> | undefined {
    return this.#verified.has(token) ? undefined : this.#verify(token);
  }

  revoke(user: string | undefined, authRevision: number): void {
    for (const [token, { caller }] of this.#verified) {
      if (user === undefined || caller.username === user) this.#verified.delete(token);
    }
    if (user === undefined) {
      this.#oldest = authRevision;
      this.#oldestOf.clear();
      return;
    }
    this.#oldestOf.delete(user);
    this.#oldestOf.set(user, authRevision);
    const [first] = this.#oldestOf;
    if (this.#oldestOf.size <= revokedMax) return;
    this.#oldestOf.delete(first![0]);
    this.#oldest = first![1];
  }

  tick(): void {
    this.#wallMs = this.#clock.wallMs();
  }

  async #verify(token: string): Promise<void> {
    const claims = await this.#signer.verify(token);
    if (claims === undefined) return;
    const { username, revision, endsAtMs } = claims;
    if (revision < Math.max(this.#oldest, this.#oldestOf.get(username) ?? 0)) return;
    this.#verified.set(token, { caller: { username, authRevision: revision }, endsAtMs });
    const [oldest] = this.#verified.keys();
    if (this.#verified.size > verifiedMax) this.#verified.delete(oldest!);
  }
}
