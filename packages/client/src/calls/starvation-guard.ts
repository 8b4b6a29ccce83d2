/**
 * Keeps compare-and-swap loops on a hot key from starving. A writer that is close to the leader
 * always has its next write in the log before a distant writer's retry arrives, and never sees a
 * conflict. So a writer that keeps losing claims priority, and the others wait until it has won.
 *
 * The claim is a lease without keys whose id is a hash of the key. Unlike a lock key, it needs no
 * extra permission, is invisible to reads and watches, and works on etcd. It is only advisory:
 * every write still compares the key's revision, so errors here are ignored.
 *
 * Checks are counted in writes, and the claim's TTL follows from the duration of its holder's
 * attempts. All waits derive from that TTL, so the guard works at any latency.
 */
import { createHash } from 'node:crypto';
import { type Clock, Deferred, type Key, keyToBytes, sleep, type Timer, unreferenced } from '@quorate/base';
import type { LeaseTimeToLiveResponse } from '@quorate/proto';
import { Semaphore } from '../common/semaphore.ts';
import { within } from '../common/time-limits.ts';
import type { CallOptions } from './call-options.ts';
import { isStarving } from './contention-limits.ts';

/** The part of a client that claims need. */
export interface ClaimClient {
  readonly clock: Clock;
  readonly lease: {
    grant(ttl: number, options: { readonly id: bigint }): Promise<unknown>;
    revoke(id: bigint): Promise<unknown>;
    timeToLive(id: bigint, options: object, call: CallOptions): Promise<LeaseTimeToLiveResponse>;
  };
}

export interface GuardOptions {
  /** When the write began. Default: now. */
  readonly startedMs?: number;
  /** Minimum time between the periodic checks for a claim. Default: 0. */
  readonly checkIntervalMs?: number;
}

/**
 * A claim lasts for this many of its holder's attempts: the others need up to `writesPerCheck`
 * writes to notice it, and then wait for up to half of its TTL.
 */
const attemptsPerClaim = 16;
/**
 * A transaction's callback can be slow, and the others wait in vain if it has exited or loses to
 * plain writes. Half of this is enough for the attempt in progress and the next one.
 */
const attemptsPerTransactionClaim = 6;
/** Bounds of a claim's TTL in seconds, after which the claim of a crashed writer expires. */
const claimTtlMin = 2;
const claimTtlMax = 120;
/**
 * After a wait has timed out, claims are ignored for this many times as long. The holder has
 * crashed, or loses to a writer that never yields, such as another etcd client.
 */
const ignoredWaits = 5;
/** A writer checks for a claim, in the background, once per this many writes of a key. */
const writesPerCheck = 8;
/**
 * It checks only once per `writesPerColdCheck` if those writes had no conflict, were spread over
 * more than `hotRunMs`, and were in progress for less than `hotShare` of that time.
 */
const writesPerColdCheck = 64;
export const hotRunMs = 1_000;
const hotShare = 0.25;
/**
 * Slow writes are checked sooner, once they add up to `hotRunMs`. A client has at most this many
 * such checks in flight, because the writes may be slow from overload.
 */
const earlyChecksMax = 8;
/** After a writer has seen a claim, it checks on each of this many writes. */
const contendedWrites = 32;
/** When this many keys are tracked, all are forgotten. */
const keysMax = 10_000;

/** A client's record of contention for one key. */
interface Contention {
  writes: number;
  /** When the current run of `writesPerCheck` writes began, or Infinity if it had a conflict. */
  countedSinceMs: number;
  /** Total duration of the finished writes in that run. */
  busyMs: number;
  /** Value of `writes` up to which every write checks for a claim. */
  contendedUntil: number;
  /** Whether the last check found a claim. */
  isClaimed: boolean;
  /** TTL in seconds of the last claim that was seen or requested. */
  claimTtl: number;
  ignoreUntilMs: number;
  /** When the last periodic check was sent, or else when the key was first written. */
  checkedMs: number;
  /** The wait for the claim's release, which concurrent writes share. */
  release?: Promise<void> | undefined;
  /** The highest Raft term that a check has seen. */
  term?: number;
}

/** One write's wait for the release of a claim. */
interface Wait {
  /** Resolves at `untilMs`. */
  readonly late: Deferred<void>;
  untilMs: number;
  timer?: Timer;
}

/** The share of fast commits that look for claims, and the time after which the next one always does. */
const sampledShare = 1 / 8;
const sampleMs = 1;
/** After a sign of contention, every commit of the client looks for claims for this long. */
const contendedMs = 5_000;
const goldenRatio = (1 + Math.sqrt(5)) / 2;

/** Tracks the keys that one client writes with compare-and-swap. */
export class StarvationGuard {
  readonly commits: CommitSampler = new CommitSampler();
  readonly #byKey = new Map<Key, Contention>();
  readonly #earlyChecks = new Semaphore(earlyChecksMax);

  /** Starts a write of `key`, which includes the prefix of any namespace. */
  begin(client: ClaimClient, key: Key, options: GuardOptions = {}): GuardedWrite {
    let contention = this.#byKey.get(key);
    if (contention === undefined) {
      if (this.#byKey.size >= keysMax) this.#byKey.clear();
      const countedSinceMs = client.clock.nowMs();
      contention = {
        writes: 0,
        countedSinceMs,
        checkedMs: countedSinceMs,
        busyMs: 0,
        contendedUntil: 0,
        isClaimed: false,
        claimTtl: claimTtlMin,
        ignoreUntilMs: Number.NEGATIVE_INFINITY,
      };
      this.#byKey.set(key, contention);
    }
    return new GuardedWrite(client, key, contention, this.#earlyChecks, options);
  }
}

/** One write, from its first attempt to its last. */
export class GuardedWrite {
  readonly #client: ClaimClient;
  readonly #key: Key;
  readonly #contention: Contention;
  readonly #earlyChecks: Semaphore;
  readonly #startedMs: number;
  readonly #checkIntervalMs: number;
  #wait: Wait | undefined;
  #conflicts = 0;
  #attemptStartedMs: number;
  /**
   * The shortest attempt, because a single slow one says more about an outage than about latency.
   */
  #attemptMinMs = Number.POSITIVE_INFINITY;
  /** Resolves with whether this write holds the claim. */
  #holdsClaim: Promise<boolean> | undefined;
  /** When the claim that was last granted expires. Infinite while a request is in flight. */
  #claimedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(client: ClaimClient, key: Key, contention: Contention, earlyChecks: Semaphore, options: GuardOptions) {
    this.#client = client;
    this.#key = key;
    this.#contention = contention;
    this.#earlyChecks = earlyChecks;
    this.#startedMs = options.startedMs ?? client.clock.nowMs();
    this.#checkIntervalMs = options.checkIntervalMs ?? 0;
    this.#attemptStartedMs = this.#startedMs;
  }

  /** Whether {@link yieldToStarving} would wait. */
  get mustWait(): boolean {
    return this.#contention.isClaimed && this.#client.clock.nowMs() >= this.#contention.ignoreUntilMs;
  }

  /**
   * Waits before the first attempt while another writer has priority, for at most
   * `waitMaxMs`. Returns whether it waited.
   */
  async yieldToStarving(waitMaxMs: number = Number.POSITIVE_INFINITY): Promise<boolean> {
    const contention = this.#contention;
    if (this.#client.clock.nowMs() < contention.ignoreUntilMs) return false;
    const { isClaimed } = contention;
    if (isClaimed) {
      contention.release ??= this.#waitForRelease().finally(() => {
        contention.release = undefined;
      });
      const wait: Wait = { late: new Deferred(), untilMs: Number.POSITIVE_INFINITY };
      this.#wait = wait;
      // The timer also keeps the process alive, which the shared wait does not.
      this.limitWait(Math.min(waitMaxMs, claimTtlMax * 1_000));
      await Promise.race([contention.release, wait.late.promise]);
      wait.timer?.cancel();
      this.#wait = undefined;
    }
    this.countWrite();
    return isClaimed;
  }

  /** Ends a wait that is in progress within `waitMaxMs`. */
  limitWait(waitMaxMs: number): void {
    const wait = this.#wait;
    const { clock } = this.#client;
    if (wait === undefined || clock.nowMs() + waitMaxMs >= wait.untilMs) return;
    wait.untilMs = clock.nowMs() + waitMaxMs;
    wait.timer?.cancel();
    wait.timer = clock.after(Math.max(waitMaxMs, 0), () => wait.late.resolve());
  }

  /** Counts a write that does not wait, and checks for a claim in the background if that is due. */
  countWrite(): void {
    const contention = this.#contention;
    if (this.#client.clock.nowMs() < contention.ignoreUntilMs) return;
    contention.writes += 1;
    if (contention.writes <= contention.contendedUntil || this.#isCheckDue()) void this.#check();
    else if (contention.busyMs >= hotRunMs && this.#mayCheck() && this.#earlyChecks.tryAcquire())
      void this.#check().finally(() => this.#earlyChecks.release());
  }

  /** Records a failed attempt, and claims priority if the write starves. */
  conflict(lostLimitMs: number): void {
    const nowMs = this.#client.clock.nowMs();
    this.#attemptMinMs = Math.min(this.#attemptMinMs, nowMs - this.#attemptStartedMs);
    this.#attemptStartedMs = nowMs;
    this.#conflicts += 1;
    this.#contention.countedSinceMs = Number.POSITIVE_INFINITY;
    if (isStarving(this.#conflicts, nowMs - this.#startedMs, lostLimitMs))
      this.#claim(attemptsPerClaim * this.#attemptMinMs);
  }

  /** Requests priority unless this write has it already. Each request is a write, and a transaction can have many claims. */
  ensureClaim(attemptMs: number): void {
    if (this.#client.clock.nowMs() >= this.#claimedUntilMs) this.#claim(attemptsPerTransactionClaim * attemptMs);
  }

  /** Requests priority for about `durationMs`. */
  #claim(durationMs: number): void {
    const neededTtl = Math.ceil(durationMs / 1_000);
    const claimTtl = Math.min(Math.max(neededTtl, claimTtlMin), claimTtlMax);
    this.#contention.claimTtl = claimTtl;
    // The claim is requested after every conflict: it may have expired, or been released by its
    // holder.
    const granted = this.#client.lease.grant(claimTtl, { id: this.#claimId }).then(
      () => true,
      () => false,
    );
    const expiryMs = this.#client.clock.nowMs() + claimTtl * 1_000;
    this.#claimedUntilMs = Number.POSITIVE_INFINITY;
    void granted.then((isGranted) => {
      this.#claimedUntilMs = isGranted ? expiryMs : Number.NEGATIVE_INFINITY;
    });
    this.#holdsClaim = Promise.all([this.#holdsClaim, granted]).then((results) => results.includes(true));
  }

  /** Ends the write, and releases the claim if it holds it. */
  end(): void {
    this.#contention.busyMs += this.#client.clock.nowMs() - this.#startedMs;
    if (this.#holdsClaim === undefined) return;
    // Other starving writers go before this client's next write.
    this.#record(true);
    this.#holdsClaim
      .then((holds) => (holds ? this.#client.lease.revoke(this.#claimId) : undefined))
      .catch(() => undefined);
  }

  get #claimId(): bigint {
    const hash = createHash('sha256').update('quorate/update-priority/').update(keyToBytes(this.#key)).digest();
    return BigInt.asUintN(63, hash.readBigUInt64BE()) || 1n;
  }

  #isCheckDue(): boolean {
    const contention = this.#contention;
    if (contention.writes % writesPerCheck !== 0) return false;
    const { countedSinceMs, busyMs } = contention;
    contention.countedSinceMs = this.#client.clock.nowMs();
    contention.busyMs = 0;
    const isHot = contention.countedSinceMs - countedSinceMs < Math.max(hotRunMs, busyMs / hotShare);
    // An interval already limits the cost of the checks.
    if (this.#checkIntervalMs > 0) return this.#mayCheck();
    return isHot || contention.writes % writesPerColdCheck === 0;
  }

  /** Returns whether the interval between checks has passed, and if so starts the next one. */
  #mayCheck(): boolean {
    const nowMs = this.#client.clock.nowMs();
    if (nowMs - this.#contention.checkedMs < this.#checkIntervalMs) return false;
    this.#contention.checkedMs = nowMs;
    return true;
  }

  /** Polls the claim. That can outlast the writes that waited for it, so its timers keep no process alive. */
  async #waitForRelease(): Promise<void> {
    const clock = unreferenced(this.#client.clock);
    const startMs = clock.nowMs();
    const waitMaxMs = (this.#contention.claimTtl * 1_000) / 2;
    await within({ clock }, { timeoutMs: waitMaxMs }, async (signal) => {
      while (!signal.aborted && (await this.#check(signal)))
        await sleep(clock, 1 + (clock.nowMs() - startMs) / 8, signal);
      if (signal.aborted) this.#contention.ignoreUntilMs = clock.nowMs() + ignoredWaits * waitMaxMs;
    });
  }

  async #check(signal?: AbortSignal): Promise<boolean> {
    const isClaimed = await this.#client.lease.timeToLive(this.#claimId, {}, { signal, retry: 'never' }).then(
      (response) => this.#isLive(response),
      () => false,
    );
    this.#record(isClaimed);
    return isClaimed;
  }

  /**
   * Revokes a claim that outlived a leader, because its holder may have crashed along with that
   * member. A holder that is still running claims again: an update after its next conflict, and a
   * transaction once its TTL has passed.
   */
  #isLive({ grantedTTL, header }: LeaseTimeToLiveResponse): boolean {
    const term = header?.raftTerm ?? 0;
    const { term: lastTerm = term } = this.#contention;
    this.#contention.term = Math.max(term, lastTerm);
    if (grantedTTL <= 0) return false;
    this.#contention.claimTtl = Math.min(grantedTTL, claimTtlMax);
    if (term > lastTerm) this.#client.lease.revoke(this.#claimId).catch(() => undefined);
    return term <= lastTerm;
  }

  #record(isClaimed: boolean): void {
    const contention = this.#contention;
    contention.isClaimed = isClaimed;
    if (isClaimed) contention.contendedUntil = contention.writes + contendedWrites;
  }
}

/**
 * Chooses the commits of a client that look for claims. Looking in all of them would cost fast
 * transactions over 10% of their rate. See docs/internals/atomically.md.
 */
export class CommitSampler {
  #phase = 0;
  #sampledMs = Number.NEGATIVE_INFINITY;
  #contendedUntilMs = Number.NEGATIVE_INFINITY;

  takes(nowMs: number): boolean {
    // Unlike every eighth commit, this sequence also reaches each of several loops that run in lockstep.
    this.#phase = (this.#phase + goldenRatio) % 1;
    if (nowMs >= this.#contendedUntilMs && nowMs - this.#sampledMs < sampleMs) return this.#phase < sampledShare;
    this.#sampledMs = nowMs;
    return true;
  }

  recordContention(nowMs: number): void {
    this.#contendedUntilMs = nowMs + contendedMs;
  }
}
