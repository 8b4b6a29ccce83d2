/**
 * Issues the request IDs of exactly-once writes for one endpoint. The first write opens a session
 * there, whose IDs every member of the cluster accepts. If the endpoint does not offer sessions,
 * writes are sent without IDs, and it is asked again later.
 */
import { type Backoff, backoffDelayMs, type Clock, debugAssert } from '@quorate/base';
import { type KvErrorCode, type OpenSessionResponse, type RequestId, sessionSlotsMax } from '@quorate/proto';
import { deadlineError, kvCodeOf } from '../common/errors.ts';
import type { Limits } from '../common/time-limits.ts';
import { isUnavailable } from './call-retry.ts';

/** Requests a session. It has no timeout; `signal` aborts it once no write is waiting. */
export type OpenSession = (signal: AbortSignal) => Promise<OpenSessionResponse>;

type NeedsLogin = (failure: unknown) => boolean;

/** A request for a session, and the writes that wait for it in order. */
interface Opening {
  readonly connection: unknown;
  readonly abort: AbortController;
  /** Maps each write to whether it is resent, and so began before those that are not. */
  readonly waiters: Map<(failure: unknown) => void, boolean>;
}

/** Intervals between requests to an endpoint that does not offer sessions. */
const refusalBackoff: Backoff = { initialMs: 1_000, maxMs: 60_000 };

/** Rejections that say nothing about whether the endpoint offers sessions. */
const inconclusive: ReadonlySet<KvErrorCode | undefined> = new Set<KvErrorCode>([
  'invalidAuthToken',
  'learner',
  'tooManyRequests',
  'userEmpty',
]);

/** The slots of an open session. Each write in flight holds one. */
export class Slots {
  /** Until when new writes may use the session. Half its TTL remains for their retries. */
  usableUntilMs = 0;
  readonly #granted: OpenSessionResponse;
  /** Released slots. The most recent one is reused first, which keeps the session small. */
  readonly #free: number[] = [];
  #count = 0;
  #sequence = 0;

  constructor(granted: OpenSessionResponse) {
    this.#granted = granted;
  }

  /** Returns the ID for a new write, or undefined if all slots are in use. */
  take(): RequestId | undefined {
    const slot = this.#free.pop() ?? (this.#count < sessionSlotsMax ? this.#count++ : undefined);
    if (slot === undefined) return undefined;
    const { session, secret } = this.#granted;
    return { session, secret, slot, sequence: ++this.#sequence, attempt: 0, isOverQuota: false };
  }

  release({ slot }: RequestId): void {
    debugAssert(slot < this.#count && this.#free.length < this.#count, 'slot of a write released twice');
    this.#free.push(slot);
  }

  /** Records that the cluster applied a request of this session that was sent at `sentMs`. */
  used(sentMs: number): void {
    this.usableUntilMs = Math.max(this.usableUntilMs, sentMs + this.#granted.ttlMs / 2);
  }
}

export class WriteSession {
  /** Undefined unless a session is open. */
  slots: Slots | undefined;
  /** Resolves when the latest opening has ended. Undefined if none is in progress. */
  opened: Promise<void> | undefined;
  readonly #clock: Clock;
  readonly #endpoint: string;
  #opening: Opening | undefined;
  #refusedUntilMs = Number.NEGATIVE_INFINITY;
  #refusals = 0;

  constructor(clock: Clock, endpoint: string) {
    this.#clock = clock;
    this.#endpoint = endpoint;
  }

  /** Whether a new write has to wait for {@link open}. */
  needsOpening(nowMs: number): boolean {
    return this.#opening !== undefined || nowMs >= (this.slots?.usableUntilMs ?? this.#refusedUntilMs);
  }

  /** Whether writes are waiting for a session on this connection. */
  isOpening(connection: unknown): boolean {
    return this.#opening !== undefined && this.#opening.connection === connection;
  }

  /**
   * Opens a session, or joins the opening in progress on the same `connection`. Resolves when the
   * write can be sent, also if the endpoint refused. Writes that await the promise directly stay in
   * order. Rejects if the endpoint is unavailable or the limits end the wait.
   *
   * A write that needs no session passes no `open`. It only joins to keep its place in the order,
   * and is sent even if the opening fails.
   *
   * It also rejects with a failure for which `needsLogin` is true. The writes then open the session
   * with new credentials, instead of being sent without IDs.
   *
   * The writes in flight of an expired session are rejected one by one, while new ones arrive. They
   * pass `isResent`, and are resumed first.
   */
  open(
    connection: unknown,
    open: OpenSession | undefined,
    { timeoutMs, signal }: Limits,
    needsLogin: NeedsLogin = () => false,
    isResent = false,
  ): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const opening = this.isOpening(connection) ? this.#opening! : this.#begin(connection, open!, needsLogin);
      const resume = (failure: unknown): void => settle(open === undefined ? undefined : failure);
      const settle = (failure: unknown): void => {
        timer?.cancel();
        signal?.removeEventListener('abort', abort);
        opening.waiters.delete(resume);
        if (failure === undefined) resolve();
        else reject(failure);
      };
      const leave = (reason: unknown): void => {
        settle(reason);
        if (opening.waiters.size > 0) return;
        this.#end(opening);
        opening.abort.abort();
      };
      const abort = (): void => leave(signal?.reason);
      const expire = (): void => leave(deadlineError({ endpoint: this.#endpoint, sent: false }));
      const hasEnd = timeoutMs !== undefined && timeoutMs !== Number.POSITIVE_INFINITY;
      const timer = hasEnd ? this.#clock.after(timeoutMs, expire) : undefined;
      signal?.addEventListener('abort', abort, { once: true });
      opening.waiters.set(resume, isResent);
    });
  }

  /** Records that the cluster no longer has the session of `slots`. */
  expired(slots: Slots): void {
    if (this.slots === slots) this.slots = undefined;
  }

  /** Records that the endpoint does not offer sessions. */
  refused(): void {
    this.slots = undefined;
    const nowMs = this.#clock.nowMs();
    if (nowMs >= this.#refusedUntilMs) this.#refusedUntilMs = nowMs + backoffDelayMs(refusalBackoff, this.#refusals++);
  }

  #begin(connection: unknown, open: OpenSession, needsLogin: NeedsLogin): Opening {
    const opening: Opening = { connection, abort: new AbortController(), waiters: new Map() };
    this.#opening = opening;
    this.opened = this.#request(open, opening.abort.signal, needsLogin).then(async (failure) => {
      // New writes keep joining until the earlier ones have been sent.
      while (opening.waiters.size > 0) {
        for (const [resume, isResent] of opening.waiters) if (isResent) resume(failure);
        for (const resume of opening.waiters.keys()) resume(failure);
        await undefined;
      }
      this.#end(opening);
    });
    return opening;
  }

  #end(opening: Opening): void {
    if (this.#opening !== opening) return;
    this.#opening = undefined;
    this.opened = undefined;
  }

  /** Resolves with the error for the waiting writes, or undefined if they can be sent. */
  async #request(open: OpenSession, signal: AbortSignal, needsLogin: NeedsLogin): Promise<unknown> {
    const sentMs = this.#clock.nowMs();
    try {
      const granted = await open(signal);
      // A server that responds to any path has not opened a session.
      if (granted.session === 0) this.refused();
      else this.#adopt(granted, sentMs);
    } catch (failure) {
      if (signal.aborted || isUnavailable(failure) || needsLogin(failure)) return failure;
      if (inconclusive.has(kvCodeOf(failure))) this.slots = undefined;
      else this.refused();
    }
    return undefined;
  }

  #adopt(granted: OpenSessionResponse, sentMs: number): void {
    this.slots = new Slots(granted);
    this.slots.used(sentMs);
    this.#refusals = 0;
    this.#refusedUntilMs = Number.NEGATIVE_INFINITY;
  }
}
