/**
 * Implements linearizable reads with Raft's ReadIndex. All reads that arrive in one turn share a
 * round: the leader confirms its leadership with a quorum and returns its commit index, and the
 * reads run once that index is applied locally. A round never serves a read that arrived after it
 * started (Raft thesis 6.4). A slow round is retried, and a response to any attempt completes it,
 * so reads succeed even if the round trip exceeds the retry interval.
 */

import type { Clock, Counter, MemberId, Meter, Timer } from '@quorate/base';
import type { KvError } from '@quorate/proto';
import type { RawNode } from '@quorate/raft';
import type { Leadership } from './leadership.ts';
import type { ReplicatedStateMachine } from './replicated-state-machine.ts';
import type { RequestTimeout } from './request-timeout.ts';

/**
 * Called once, with undefined when the read may run or with the error that prevents it. See
 * {@link ReadIndex.confirm} for `isLagging`.
 */
export type ReadDone = (error: KvError | undefined, isLagging?: boolean) => void;

export interface ReadIndexOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly meter: Meter;
  readonly timeout: RequestTimeout;
  /** The Raft loop, whose next turn calls {@link ReadIndex.turn}. */
  readonly node: { wake(): void };
  readonly rawNode: Pick<RawNode, 'readIndex' | 'unhedgedRound' | 'hedgeRead'>;
  readonly leadership: Pick<Leadership, 'timeoutError'>;
  readonly state: Pick<ReplicatedStateMachine, 'appliedIndex'>;
}

/**
 * A pending read. After a burst, V8 may allocate all objects of a literal in the old generation,
 * where a finished read would retain its call until the next full GC. It never does so for a class.
 */
class Read {
  readonly startedMs: number;
  readonly done: ReadDone;
  /** Whether the read runs without waiting for the read index to be applied. */
  readonly isEager: boolean;

  constructor(startedMs: number, done: ReadDone, isEager: boolean) {
    this.startedMs = startedMs;
    this.done = done;
    this.isEager = isEager;
  }
}

interface Round {
  /** IDs of the round's attempts. All of them started after its reads arrived. */
  readonly ids: number[];
  reads: Read[];
  sentMs: number;
  isLate: boolean;
}

/** Delay before a round without a response is retried (etcd: readIndexRetryTime). */
const retryMs = 500;
/**
 * Maximum number of rounds in flight. Allowing several saves a read from waiting two round trips,
 * and the limit bounds heartbeat traffic.
 */
const roundsMax = 4;
/**
 * How often a leader checks whether the quorum that it asked is late, and then asks all members. A
 * slow or failed follower delays reads by at most twice this time.
 */
export const hedgeMs = 5;

export class ReadIndex {
  readonly #options: ReadIndexOptions;
  /** Reads waiting for the next round. */
  #arriving: Read[] = [];
  /** Rounds in flight, oldest first. At most {@link roundsMax}. */
  #rounds: Round[] = [];
  /** Confirmed reads waiting for their index to be applied, in ascending index order. */
  readonly #confirmed: { readonly index: number; reads: Read[] }[] = [];
  readonly #slow: Counter;
  readonly #failed: Counter;
  #lastAttempt: number;
  /** Start time shared by all reads for the next turn, read when the first one arrives. */
  #nowMs: number | undefined;
  #hedgeTimer: Timer | undefined;
  /** The leader's round that has had {@link hedgeMs} to complete, or 0. */
  #dueRound = 0;
  #stopped: KvError | undefined;

  constructor(options: ReadIndexOptions) {
    this.#options = options;
    // Seeded from the wall clock like proposal IDs, so that contexts do not repeat after a restart.
    this.#lastAttempt = (Math.floor(options.clock.wallMs()) * 4096) % Number.MAX_SAFE_INTEGER;
    const counter = (name: string, help: string): Counter => options.meter.counter({ name, help });
    this.#slow = counter(
      'etcd_server_slow_read_indexes_total',
      'Retried ReadIndex requests and timed-out linearizable reads.',
    );
    this.#failed = counter(
      'etcd_server_read_indexes_failed_total',
      'Linearizable reads that were not confirmed in time.',
    );
  }

  /**
   * Calls `done` when a linearizable read may run, synchronously within the turn that allows it.
   * With `isEager`, `done` is called as soon as a quorum confirms the leader, and its second
   * argument says whether this member still has earlier committed entries to apply.
   */
  confirm(done: ReadDone, isEager = false): void {
    if (this.#stopped !== undefined) {
      done(this.#stopped);
      return;
    }
    this.#nowMs ??= this.#options.clock.nowMs();
    this.#arriving.push(new Read(this.#nowMs, done, isEager));
    this.#options.node.wake();
  }

  /**
   * Retries slow rounds, and starts a round for new reads if possible. Called on every Raft turn.
   */
  turn(): void {
    this.#nowMs = undefined;
    for (const round of this.#rounds) if (round.isLate) this.#sendAttempt(round);
    this.#startRound();
    this.#hedge();
  }

  #startRound(): void {
    if (this.#arriving.length === 0 || this.#rounds.length >= roundsMax) return;
    const round: Round = { ids: [], reads: this.#arriving, sentMs: 0, isLate: false };
    // Without a leader, the reads wait for the next tick or leader change.
    if (!this.#sendAttempt(round)) return;
    this.#arriving = [];
    this.#rounds.push(round);
  }

  /** Covers the reads that followers forward too, because it watches the rounds of the core. */
  #hedge(): void {
    const { rawNode, clock, node } = this.#options;
    if (this.#dueRound !== 0) rawNode.hedgeRead(this.#dueRound);
    this.#dueRound = 0;
    if (this.#hedgeTimer !== undefined || this.#stopped !== undefined) return;
    const round = rawNode.unhedgedRound;
    if (round === 0) return;
    this.#hedgeTimer = clock.after(hedgeMs, () => {
      this.#hedgeTimer = undefined;
      // The turn first steps the responses that arrived while this process was busy.
      this.#dueRound = round;
      node.wake();
    });
  }

  #sendAttempt(round: Round): boolean {
    const id = ++this.#lastAttempt;
    if (!this.#options.rawNode.readIndex(encodeContext(this.#options.memberId, id))) return false;
    round.ids.push(id);
    round.sentMs = this.#options.clock.nowMs();
    round.isLate = false;
    return true;
  }

  /** Handles Raft's confirmation of the attempt `context` at `index`. Ignores unknown contexts. */
  onReadState(context: Buffer, index: number): void {
    const id = attemptOf(this.#options.memberId, context);
    const at = this.#rounds.findIndex(({ ids }) => id !== undefined && ids.includes(id));
    const round = this.#rounds[at];
    if (round === undefined) return;
    this.#rounds.splice(at, 1);
    if (index <= this.#options.state.appliedIndex) {
      finish(round.reads, undefined);
    } else {
      const eager = round.reads.filter(({ isEager }) => isEager);
      insertByIndex(this.#confirmed, { index, reads: round.reads.filter(({ isEager }) => !isEager) });
      finish(eager, undefined, true);
    }
    if (this.#arriving.length > 0) this.#options.node.wake();
  }

  /** Runs the reads that were waiting for `index` to be applied. */
  onApplied(index: number): void {
    while (this.#confirmed.length > 0 && this.#confirmed[0]!.index <= index) {
      finish(this.#confirmed.shift()!.reads, undefined);
    }
  }

  /** Moves the reads of all rounds in flight to the next round: the old leader will not respond. */
  onLeaderChange(): void {
    for (const round of this.#rounds) this.#arriving.push(...round.reads);
    this.#rounds = [];
    if (this.#arriving.length > 0) this.#options.node.wake();
  }

  /** Marks slow rounds for retry and fails reads that have timed out. Called once per tick. */
  tick(): void {
    const now = this.#options.clock.nowMs();
    this.#arriving = this.#dropExpired(this.#arriving);
    for (const waiting of [...this.#rounds, ...this.#confirmed]) waiting.reads = this.#dropExpired(waiting.reads);
    this.#rounds = this.#rounds.filter(({ reads }) => reads.length > 0);
    for (const round of this.#rounds) {
      if (round.isLate || now - round.sentMs < retryMs) continue;
      this.#slow.add();
      round.isLate = true;
    }
    if (this.#arriving.length > 0 || this.#rounds.some(({ isLate }) => isLate)) this.#options.node.wake();
  }

  stop(error: KvError): void {
    this.#stopped = error;
    this.#hedgeTimer?.cancel();
    const reads = [...this.#arriving, ...[...this.#rounds, ...this.#confirmed].flatMap((r) => r.reads)];
    this.#arriving = [];
    this.#rounds = [];
    this.#confirmed.length = 0;
    finish(reads, error);
  }

  #dropExpired(reads: Read[]): Read[] {
    const { timeout } = this.#options;
    if (!reads.some((read) => timeout.isOverdue(read.startedMs))) return reads;
    const kept: Read[] = [];
    for (const read of reads) {
      if (!timeout.isOverdue(read.startedMs)) {
        kept.push(read);
      } else {
        this.#slow.add();
        this.#failed.add();
        read.done(this.#options.leadership.timeoutError(read.startedMs));
      }
    }
    return kept;
  }
}

function finish(reads: readonly Read[], error: KvError | undefined, isLagging = false): void {
  for (const read of reads) read.done(error, isLagging);
}

/**
 * Encodes the member ID and attempt number. The context must be unique across the cluster, because
 * the leader tracks all members' requests in one table.
 */
function encodeContext(memberId: MemberId, attempt: number): Buffer {
  const context = Buffer.allocUnsafe(16);
  context.writeBigUInt64BE(memberId, 0);
  context.writeBigUInt64BE(BigInt(attempt), 8);
  return context;
}

/** Resolves once everything committed before the call is applied here. Rejects with KvError. */
export function caughtUp(reads: Pick<ReadIndex, 'confirm'>): Promise<void> {
  return new Promise((resolve, reject) => {
    reads.confirm((error) => {
      if (error === undefined) resolve();
      else reject(error);
    });
  });
}

function attemptOf(memberId: MemberId, context: Buffer): number | undefined {
  if (context.length !== 16 || context.readBigUInt64BE(0) !== memberId) return undefined;
  return Number(context.readBigUInt64BE(8));
}

function insertByIndex<T extends { readonly index: number }>(list: T[], item: T): void {
  let at = list.length;
  while (at > 0 && list[at - 1]!.index > item.index) at--;
  list.splice(at, 0, item);
}
