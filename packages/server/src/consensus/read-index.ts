/**
 * Linearizable reads: when one may be answered, and when it times out. All reads that arrive in one
 * turn share one read-index round: the leader confirms with a majority that it still leads, names
 * its commit index, and the reads run once that index is applied here. A round never serves a read
 * that arrived after the round began (Raft thesis 6.4). One that is late is asked again; whichever
 * answer comes first will do, so reads also succeed where the leader takes longer to reach than the
 * pause between two attempts.
 */

import type { Clock, Counter, MemberId, Meter } from '@quorate/base';
import type { KvError } from '@quorate/proto';
import type { RawNode } from '@quorate/raft';
import type { Leadership } from './leadership.ts';
import type { ReplicatedStateMachine } from './replicated-state-machine.ts';

/**
 * Called once: undefined when the read may run now, else why not. `isBehind`: see
 * {@link ReadIndex.confirm}.
 */
export type ReadDone = (error: KvError | undefined, isBehind?: boolean) => void;

export interface ReadIndexOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly meter: Meter;
  /** Milliseconds a read may wait in all. */
  readonly timeoutMs: number;
  /** Its next turn calls {@link ReadIndex.turn}. */
  readonly node: { wake(): void };
  readonly rawNode: Pick<RawNode, 'readIndex'>;
  readonly leadership: Pick<Leadership, 'timeoutError'>;
  readonly state: Pick<ReplicatedStateMachine, 'appliedIndex'>;
}

interface Read {
  readonly startedMs: number;
  readonly done: ReadDone;
  /** Does not wait for what is not applied here. */
  readonly isEager: boolean;
}

interface Round {
  /** Numbers of its attempts, all of which began after its reads had arrived. */
  readonly ids: number[];
  reads: Read[];
  sentMs: number;
  isLate: boolean;
}

/** Milliseconds after which an unanswered round is asked again (etcd: readIndexRetryTime). */
const retryMs = 500;
/**
 * Rounds under way at once. More than one keeps a read from waiting two round trips; a bound keeps
 * heartbeats few.
 */
const roundsMax = 4;

export class ReadIndex {
  readonly #options: ReadIndexOptions;
  /** Reads that no round has taken yet. */
  #arriving: Read[] = [];
  /** Under way, in order of their start, {@link roundsMax} at most. */
  #rounds: Round[] = [];
  /** Confirmed, waiting for their index to be applied; ascending. */
  readonly #confirmed: { readonly index: number; reads: Read[] }[] = [];
  readonly #slow: Counter;
  readonly #failed: Counter;
  #lastAttempt: number;
  /** When the first read for the next turn arrived: looked up for all of them. */
  #nowMs: number | undefined;
  #stopped: KvError | undefined;

  constructor(options: ReadIndexOptions) {
    this.#options = options;
    // As with proposal ids: a context of a former run of this member must not come back.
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
   * `isEager`: already when a majority has confirmed who leads; `done` is told whether this member
   * has still to apply something that was committed before.
   */
  confirm(done: ReadDone, isEager = false): void {
    if (this.#stopped !== undefined) {
      done(this.#stopped);
      return;
    }
    this.#nowMs ??= this.#options.clock.nowMs();
    this.#arriving.push({ startedMs: this.#nowMs, done, isEager });
    this.#options.node.wake();
  }

  /**
   * Asks again for late rounds, and starts one for what arrived, if it may start. Called on every
   * turn of the raft node.
   */
  turn(): void {
    this.#nowMs = undefined;
    for (const round of this.#rounds) if (round.isLate) this.#ask(round);
    if (this.#arriving.length === 0 || this.#rounds.length >= roundsMax) return;
    const round: Round = { ids: [], reads: this.#arriving, sentMs: 0, isLate: false };
    // Without a leader, the reads wait for the next tick or leader change.
    if (!this.#ask(round)) return;
    this.#arriving = [];
    this.#rounds.push(round);
  }

  #ask(round: Round): boolean {
    const id = ++this.#lastAttempt;
    if (!this.#options.rawNode.readIndex(encodeContext(this.#options.memberId, id))) return false;
    round.ids.push(id);
    round.sentMs = this.#options.clock.nowMs();
    round.isLate = false;
    return true;
  }

  /** Raft confirmed an attempt with this context at `index`. Unknown contexts are ignored. */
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

  /** The applied index moved: runs the reads that waited for it. */
  onApplied(index: number): void {
    while (this.#confirmed.length > 0 && this.#confirmed[0]!.index <= index) {
      finish(this.#confirmed.shift()!.reads, undefined);
    }
  }

  /** The leader changed: rounds under way will not be answered; their reads join the next round. */
  onLeaderChange(): void {
    for (const round of this.#rounds) this.#arriving.push(...round.reads);
    this.#rounds = [];
    if (this.#arriving.length > 0) this.#options.node.wake();
  }

  /**
   * Finds rounds that are late, and gives up reads whose time is over. Called once per tick.
   */
  tick(): void {
    const now = this.#options.clock.nowMs();
    this.#arriving = this.#dropExpired(this.#arriving, now);
    for (const waiting of [...this.#rounds, ...this.#confirmed]) waiting.reads = this.#dropExpired(waiting.reads, now);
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
    const reads = [...this.#arriving, ...[...this.#rounds, ...this.#confirmed].flatMap((r) => r.reads)];
    this.#arriving = [];
    this.#rounds = [];
    this.#confirmed.length = 0;
    finish(reads, error);
  }

  #dropExpired(reads: Read[], now: number): Read[] {
    const limit = now - this.#options.timeoutMs;
    if (!reads.some((read) => read.startedMs <= limit)) return reads;
    const kept: Read[] = [];
    for (const read of reads) {
      if (read.startedMs > limit) {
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

function finish(reads: readonly Read[], error: KvError | undefined, isBehind = false): void {
  for (const read of reads) read.done(error, isBehind);
}

/**
 * Member id and number of the attempt: unique over the cluster, because the leader keeps those of
 * all members in one place.
 */
function encodeContext(memberId: MemberId, attempt: number): Buffer {
  const context = Buffer.allocUnsafe(16);
  context.writeBigUInt64BE(memberId, 0);
  context.writeBigUInt64BE(BigInt(attempt), 8);
  return context;
}

/** Resolves when this member has applied what the cluster had committed. Rejects with KvError. */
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
