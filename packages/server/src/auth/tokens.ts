/**
 * Tokens of users that logged in: made, found, expired (`--auth-token-ttl`); the signature of JSON
 * Web Tokens: `runtime/src/jwt-signer.ts`. A simple one is agreed on through the log, so that every
 * member knows it; a signed one (JWT) says by itself whom it stands for.
 */
import type { Caller } from '@quorate/auth';
import type { Clock } from '@quorate/base';
import type { TokenSigner } from '../runtime.ts';

/** Finds the users of tokens. */
export interface Tokens {
  /** Undefined for a token that is not valid, or that must be learnt first. */
  find(token: string, authRevision: number): Caller | undefined;
  /** Resolves when the answer of {@link find} is final; undefined when it is now. */
  learn(token: string): Promise<void> | undefined;
  /**
   * Ends the tokens that a user got before `authRevision`; those of all users when none is named.
   */
  revoke(user: string | undefined, authRevision: number): void;
  /** Forgets what ended; called once per tick. */
  tick(): void;
}

export interface SimpleTokensOptions {
  readonly clock: Clock;
  /** `--auth-token-ttl` in milliseconds: how long a token is good for after its last use. */
  readonly ttlMs: number;
  readonly appliedIndex: () => number;
  /** Resolves when this member has applied what the cluster had committed. */
  readonly caughtUp: () => Promise<void>;
}

interface Login {
  caller: Caller;
  usedMs: number;
}

/** Logins that are remembered; the oldest go first. */
const loginsMax = 100_000;
/** Milliseconds between two looks for tokens that ended, as in etcd. */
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

  /** From now on `token` stands for `user`. */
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

  /** A token names the index of the entry that made it, which may not be applied here yet. */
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

/** Verified tokens that are remembered; the oldest go first. */
const verifiedMax = 10_000;
/**
 * Users whose end of tokens is remembered. Beyond that, the tokens of all users from before the
 * oldest one count no more: their owners log in again.
 */
const revokedMax = 1_000;

/**
 * A signed token cannot be taken back, and says by its revision alone how old it is. Members know
 * from the log which users changed their password or were deleted since.
 */
export class SignedTokens implements Tokens {
  readonly #signer: TokenSigner;
  readonly #clock: Clock;
  readonly #verified = new Map<string, Verified>();
  /** The revision that the tokens of these users, and of all, must have at least. */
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
