/**
 * Reads the wall clocks of a quorum of voters, for the deadlines of leases.
 *
 * Invariant: a quorum's clocks have all reached `earliestMs`, and a quorum's clocks have not passed
 * `latestMs`. A deadline is set from the latter and enforced by the former. Any two quorums share a
 * voter, so the whole TTL passes on that voter's clock, whatever the offsets are. And because each
 * quorum of a cluster has two voters or more, no single clock that steps can shorten a TTL.
 */
import { type Clock, Deferred, type MemberId } from '@quorate/base';
import type { PeerTransport } from '../peers/peer-transport.ts';

export interface ClusterTimeOptions {
  readonly clock: Pick<Clock, 'nowMs' | 'wallMs'>;
  readonly memberId: MemberId;
  readonly peers: Pick<PeerTransport, 'connectedSinceMs' | 'fetchWallMs'>;
  readonly voters: () => readonly MemberId[];
  /** How long to wait for a peer's clock. */
  readonly timeoutMs: number;
}

/** Bounds of the current time, in Unix milliseconds. */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** Bounds of a peer's wall clock minus the local monotonic clock, which a local step does not affect. */
interface Reading {
  readonly leastMs: number;
  readonly mostMs: number;
}

/** One request to each connected voter. */
interface Poll {
  readonly startedMs: number;
  readonly startedWallMs: number;
  readonly readings: Map<MemberId, Reading>;
  /** Resolves when a quorum agrees, or when no more responses can arrive. */
  readonly decided: Deferred<void>;
}

/** Age at which a poll is repeated. */
const pollAgeMsMax = 1_000;
/** Difference up to which a quorum's clocks agree, so that the other voters are not awaited. */
const agreementMs = 500;
/** Difference between the two local clocks that shows a suspend, which the readings have missed. */
const stepMs = 100;

export class ClusterTime {
  readonly #options: ClusterTimeOptions;
  #poll: Poll | undefined;

  constructor(options: ClusterTimeOptions) {
    this.#options = options;
  }

  /** Resolves with undefined if no quorum responds. Never rejects. */
  async read(): Promise<TimeBounds | undefined> {
    const { clock } = this.#options;
    const isRecent = this.#poll !== undefined && clock.nowMs() - this.#poll.startedMs < pollAgeMsMax;
    if (!isRecent || this.#hasStepped(this.#poll!)) this.#poll = this.#startPoll();
    const poll = this.#poll!;
    await poll.decided.promise;
    const bounds = this.#hasStepped(poll) ? undefined : this.#boundsOf(poll);
    // A peer may connect at any moment.
    if (bounds === undefined && this.#poll === poll) this.#poll = undefined;
    return bounds;
  }

  #startPoll(): Poll {
    const { clock, memberId, peers, timeoutMs, voters } = this.#options;
    const startedMs = clock.nowMs();
    const poll: Poll = { startedMs, startedWallMs: clock.wallMs(), readings: new Map(), decided: new Deferred() };
    const connected = voters().filter((id) => id !== memberId && peers.connectedSinceMs(id) !== undefined);
    const requests = connected.map(async (id) => {
      const wallMs = await peers.fetchWallMs(id, timeoutMs);
      poll.readings.set(id, { leastMs: wallMs - clock.nowMs(), mostMs: wallMs - startedMs });
      const bounds = this.#boundsOf(poll);
      if (bounds !== undefined && bounds.latestMs - bounds.earliestMs <= agreementMs) poll.decided.resolve();
    });
    void Promise.allSettled(requests).then(() => poll.decided.resolve());
    return poll;
  }

  #hasStepped({ startedMs, startedWallMs, readings }: Poll): boolean {
    const { clock } = this.#options;
    return readings.size > 0 && Math.abs(clock.wallMs() - startedWallMs - (clock.nowMs() - startedMs)) > stepMs;
  }

  #boundsOf({ readings }: Poll): TimeBounds | undefined {
    const { clock, memberId } = this.#options;
    const [voters, nowMs, wallMs] = [this.#options.voters(), clock.nowMs(), clock.wallMs()];
    const own: Reading = { leastMs: wallMs - nowMs, mostMs: wallMs - nowMs };
    const known = voters.flatMap((id) => (id === memberId ? own : (readings.get(id) ?? [])));
    const quorum = Math.floor(voters.length / 2) + 1;
    if (known.length < quorum) return undefined;
    return {
      earliestMs: nowMs + known.map(({ leastMs }) => leastMs).sort((a, b) => b - a)[quorum - 1]!,
      latestMs: nowMs + known.map(({ mostMs }) => mostMs).sort((a, b) => a - b)[quorum - 1]!,
    };
  }
}
