/**
 * Decides which worker gets which waiting job. It does no I/O, and its offers are only hints: a
 * wrong one costs a failed claim or a short delay. See docs/internals/queue.md.
 */
import { debugAssert } from '@quorate/base';
import { byPriority, type WaitingJob } from './index-window.ts';

/** Another worker that accepts offers. */
export interface Peer {
  readonly name: string;
  readonly slots: number;
  /** True while it has not acknowledged a revocation. */
  readonly isSuspended: boolean;
}

/** The coordinator's own worker, which needs no offers. */
export interface OwnSlots {
  /** Undefined if it could not register in a full store. */
  readonly name: string | undefined;
  readonly slots: number;
  readonly free: number;
}

export interface Timing {
  readonly nowMs: number;
  /** How long the coordinator currently takes to react. */
  readonly lagMs: number;
}

export interface Plan {
  /** The jobs that the coordinator claims itself. */
  readonly own: readonly WaitingJob[];
  /** The peers whose offers have grown. */
  readonly offered: ReadonlySet<string>;
}

/** What the coordinator knows about the work of one worker. */
interface Account {
  /** When each of its current claims was seen, by job id, oldest first. */
  readonly running: Map<string, number>;
  /** The unclaimed jobs of its offer, in processing order. */
  offer: WaitingJob[];
  /** How long its latest claim lasted. */
  durationMs: number;
  /** When it last made a claim, or its offer was first stored. Infinity until it is stored. */
  waitingSinceMs: number;
  /** Higher if the worker got a job more recently than another. */
  turn: number;
}

/** A worker that can be given more jobs in the current plan. */
interface Taker {
  readonly name: string | undefined;
  readonly account: Account;
  /** The number of jobs that it runs or was given. */
  load: number;
  readonly loadMax: number;
}

/** A job in an offer. */
interface OfferedJob {
  readonly job: WaitingJob;
  readonly to: Account;
  /** The number of assigned jobs when it was offered. */
  readonly at: number;
  /** When it was first stored in the offer. Infinity until then. */
  storedMs: number;
}

/** An offer is revoked if its worker claims nothing for this long, plus a multiple of the lag. */
const offerTimeoutMs = 150;
/** A worker whose latest job was shorter than this, plus a multiple of the lag, gets prefetch. */
const shortJobMs = 100;
const prefetchPerSlot = 6;
/**
 * An offer is revoked when its first job has waited for as long as this many short jobs take. Its
 * worker may have long jobs in most slots, or the job may have been deleted.
 */
const revokeAfterShortJobs = 10;
/** An offer is revoked when this many jobs per slot of the queue have passed its first job. */
const revokeAfterPerSlot = 16;
/** No new job is assigned while this many per slot have passed an unclaimed one. */
const overtakesPerSlotMax = 32;
/** Bounds the total length of the keys in an offer. The first key always fits. */
const offerLengthMax = 16_000;

export class OfferPlanner {
  readonly #accounts = new Map<string, Account>();
  /** The coordinator's worker has no offer, and knows its own load, so only its turn is used. */
  readonly #own = newAccount();
  /** By job id. */
  readonly #offers = new Map<string, OfferedJob>();
  /** The value of `#assigned` when a job was first offered. It survives revocations. */
  readonly #firstOffered = new WeakMap<WaitingJob, number>();
  /** The number of distinct jobs that were assigned so far. */
  #assigned = 0;
  #turns = 0;

  get offeredCount(): number {
    return this.#offers.size;
  }

  offerOf(worker: string): readonly WaitingJob[] {
    return this.#accounts.get(worker)?.offer ?? [];
  }

  /** Starts the timeouts of a worker's offer that are not running yet. */
  noteStored(worker: string, nowMs: number): void {
    const account = this.#accounts.get(worker);
    if (!account?.offer.length) return;
    account.waitingSinceMs = Math.min(account.waitingSinceMs, nowMs);
    for (const { id } of account.offer) {
      const offered = this.#offers.get(id)!;
      offered.storedMs = Math.min(offered.storedMs, nowMs);
    }
  }

  /** Returns the offered job that this claim has taken, from this worker's offer or another. */
  noteClaim(worker: string, id: string, revision: number, nowMs: number): WaitingJob | undefined {
    const account = this.#accountOf(worker);
    account.running.set(id, nowMs);
    account.waitingSinceMs = nowMs;
    const offered = this.#offers.get(id);
    if (offered === undefined || offered.job.revision > revision) return undefined;
    this.#offers.delete(id);
    debugAssert(offered.to.offer.includes(offered.job), 'offered job is missing from its offer');
    offered.to.offer.splice(offered.to.offer.indexOf(offered.job), 1);
    return offered.job;
  }

  noteClaimEnd(worker: string, id: string, nowMs: number): void {
    const account = this.#accounts.get(worker);
    const startedMs = account?.running.get(id);
    if (account === undefined || startedMs === undefined) return;
    account.running.delete(id);
    account.durationMs = nowMs - startedMs;
  }

  /** Forgets all claims, before they are read again. */
  resetClaims(): void {
    for (const { running } of this.#accounts.values()) running.clear();
  }

  /** Drops the offers of all other workers, and forgets those that run nothing. */
  retain(workers: ReadonlySet<string>): void {
    for (const [worker, { running }] of this.#accounts) {
      if (workers.has(worker)) continue;
      this.revoke(worker);
      if (running.size === 0) this.#accounts.delete(worker);
    }
  }

  /** Makes the jobs of a worker's offer available to others, and returns them. */
  revoke(worker: string): readonly WaitingJob[] {
    const jobs = this.#accountOf(worker).offer.splice(0);
    for (const { id } of jobs) this.#offers.delete(id);
    return jobs;
  }

  /** Returns when a worker's offer must be revoked. `queueSlots` counts the slots of all workers. */
  deadlineMs(worker: string, queueSlots: number, lagMs: number): number {
    const account = this.#accounts.get(worker);
    const first = account?.offer[0];
    if (account === undefined || first === undefined) return Number.POSITIVE_INFINITY;
    const { at, storedMs } = this.#offers.get(first.id)!;
    if (this.#assigned - at >= revokeAfterPerSlot * queueSlots) return 0;
    return Math.min(
      account.waitingSinceMs + offerTimeoutMs + 4 * lagMs,
      storedMs + revokeAfterShortJobs * shortJobLimitMs(lagMs),
    );
  }

  /** Assigns `candidates`, which are in processing order: to free slots, and then to busy peers as prefetch. */
  plan(candidates: Iterable<WaitingJob>, self: OwnSlots, peers: readonly Peer[], timing: Timing): Plan {
    const own: WaitingJob[] = [];
    const offered = new Set<string>();
    const usable = peers.filter(({ isSuspended }) => !isSuspended);
    const free = this.#freeTakers(self, usable);
    let hungry: Taker[] | undefined;
    const overtakesMax = overtakesPerSlotMax * slotsOf(self, peers);
    let priority: number | undefined;
    let oldest = Number.POSITIVE_INFINITY;
    for (const job of candidates) {
      if (free.length === 0) hungry ??= this.#hungryTakers(usable, timing, offered);
      const takers = hungry ?? free;
      if (takers.length === 0) break;
      if (job.priority !== priority) [priority, oldest] = [job.priority, Number.POSITIVE_INFINITY];
      const firstOffered = this.#firstOffered.get(job);
      if (firstOffered !== undefined) oldest = Math.min(oldest, firstOffered);
      if (this.#offers.has(job.id)) continue;
      if (firstOffered === undefined) {
        if (this.#assigned - oldest >= overtakesMax) break;
        this.#assigned++;
      }
      // After a revocation, the other peers may be dead too.
      const isRescued = firstOffered !== undefined && takers[0]!.account === this.#own;
      const taker = isRescued ? takers[0]! : chooseTaker(takers, job, takers === free && job.failedOn === '');
      taker.account.turn = ++this.#turns;
      if (taker.account === this.#own) own.push(job);
      else {
        this.#offer(job, taker.account);
        offered.add(taker.name!);
      }
      taker.load++;
      if (!canTake(taker)) takers.splice(takers.indexOf(taker), 1);
    }
    for (const worker of offered) this.#accountOf(worker).offer.sort(byPriority);
    debugAssert(own.length <= Math.max(self.free, 0), 'coordinator claims more jobs than it has free slots');
    debugAssert(
      !peers.some(({ name, isSuspended }) => isSuspended && offered.has(name)),
      'job offered to a worker that has not acknowledged a revocation',
    );
    debugAssert(this.#countListedJobs() === this.#offers.size, 'job is not in exactly one offer');
    return { own, offered };
  }

  /** Returns the workers that have a free slot, starting with the coordinator's. */
  #freeTakers(self: OwnSlots, peers: readonly Peer[]): Taker[] {
    const takers: Taker[] = [];
    if (self.free > 0)
      takers.push({ name: self.name, account: this.#own, load: self.slots - self.free, loadMax: self.slots });
    for (const { name, slots } of peers) {
      const account = this.#accountOf(name);
      const load = loadOf(account);
      if (load < slots && hasCapacity(account)) takers.push({ name, account, load, loadMax: slots });
    }
    return takers;
  }

  /** Returns the peers that get prefetch. */
  #hungryTakers(peers: readonly Peer[], { nowMs, lagMs }: Timing, offered: ReadonlySet<string>): Taker[] {
    const limitMs = shortJobLimitMs(lagMs);
    const takers: Taker[] = [];
    for (const { name, slots } of peers) {
      const account = this.#accountOf(name);
      if (account.durationMs >= limitMs) continue;
      // A slot that runs a long job does not help to drain the offer.
      const shortSlots = slots - countStartedBefore(account, nowMs - limitMs);
      const load = loadOf(account);
      // Each change of an offer is a write, so it is refilled only when one job per slot is left.
      if (load <= slots + shortSlots || offered.has(name))
        takers.push({ name, account, load, loadMax: slots + prefetchPerSlot * shortSlots });
    }
    return takers.filter(canTake);
  }

  #offer(job: WaitingJob, to: Account): void {
    if (!this.#firstOffered.has(job)) this.#firstOffered.set(job, this.#assigned);
    if (to.offer.push(job) === 1) to.waitingSinceMs = Number.POSITIVE_INFINITY;
    this.#offers.set(job.id, { job, to, at: this.#assigned, storedMs: Number.POSITIVE_INFINITY });
  }

  #countListedJobs(): number {
    let count = 0;
    for (const { offer } of this.#accounts.values()) count += offer.length;
    return count;
  }

  #accountOf(worker: string): Account {
    let account = this.#accounts.get(worker);
    if (account === undefined) {
      account = newAccount();
      this.#accounts.set(worker, account);
    }
    return account;
  }
}

/** Returns the number of slots of all workers. */
export function slotsOf(self: OwnSlots, peers: readonly Peer[]): number {
  return peers.reduce((sum, { slots }) => sum + slots, self.slots);
}

/**
 * Prefers a worker on which the job has not just failed, then optionally the least loaded one, and
 * then the one that has waited longest for a job. Retries ignore the load, because workers that fail
 * quickly have the least.
 */
function chooseTaker(takers: readonly Taker[], { failedOn }: WaitingJob, isByLoad: boolean): Taker {
  return takers.reduce((best, next) => {
    const order =
      Number(next.name === failedOn) - Number(best.name === failedOn) ||
      (isByLoad ? next.load - best.load : 0) ||
      next.account.turn - best.account.turn;
    return order < 0 ? next : best;
  });
}

function canTake({ account, load, loadMax }: Taker): boolean {
  return load < loadMax && hasCapacity(account);
}

function newAccount(): Account {
  const unknown = Number.POSITIVE_INFINITY;
  return { running: new Map(), offer: [], durationMs: unknown, waitingSinceMs: unknown, turn: 0 };
}

function shortJobLimitMs(lagMs: number): number {
  return shortJobMs + 2 * lagMs;
}

function countStartedBefore({ running }: Account, beforeMs: number): number {
  let count = 0;
  for (const startedMs of running.values()) {
    if (startedMs >= beforeMs) break;
    count++;
  }
  return count;
}

function loadOf({ running, offer }: Account): number {
  return running.size + offer.length;
}

function hasCapacity({ offer }: Account): boolean {
  return offer.reduce((length, { key }) => length + key.length, 0) < offerLengthMax;
}
