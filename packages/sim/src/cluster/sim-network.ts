/**
 * Simulates the network between members, with delay, loss, duplication, reordering and arbitrary
 * partitions, including one-way ones. Messages are encoded by the sender and decoded by the
 * receiver, so members never share objects.
 */
import { release } from '@quorate/apply';
import { formatId, type MemberId, type Random } from '@quorate/base';
import { Message, MessageType, type StartingMember } from '@quorate/proto';
import type { DiscoveryHandler, PeerAddress, PeerHandler, PeerIdentity, PeerSender, PeerStream } from '@quorate/server';
import { streamOf } from '@quorate/server';
import type { Scheduler } from '../scheduler.ts';
import { getOrInsert } from './maps.ts';
import type { SimProcess } from './process.ts';
import { RaftChecker, type RaftCheckerOptions } from './raft-checker.ts';
import { SentEntries } from './sent-entries.ts';
import type { Trace } from './trace.ts';

/** Probabilities are per mille, and delays are in milliseconds. */
export type NetworkFaults = typeof normalNetwork;

/** The faults of one direction between two hosts. */
export interface LinkFaults {
  readonly isCut: boolean;
  readonly delayMs: number;
  /** Further delay of the log stream, as behind a large entry. */
  readonly logDelayMs: number;
}

interface Host {
  readonly url: string;
}

/** Receives each Raft message as it is sent, with the URLs of both hosts. */
export type SendListener = (message: Message, from: string, to: string | undefined) => void;

/** Receives each Raft message after its receiver has queued it, with the URL of that host. */
export type DeliveryListener = (message: Message, to: string) => void;

export const normalNetwork = {
  lossPerMille: 0,
  duplicatePerMille: 0,
  /** Fraction of messages that are delayed so that others overtake them. The rest stay in order. */
  reorderPerMille: 0,
  delayMinMs: 1,
  delayMaxMs: 3,
};

/** Latencies within one rack. */
export const quickNetwork: Readonly<NetworkFaults> = { ...normalNetwork, delayMinMs: 0.05, delayMaxMs: 0.2 };

/** Delay multiplier for reordered messages. */
const detour = 10;
/** Minimum spacing of in-order messages, in milliseconds. */
const leastGapMs = 0.001;

/** A connected member and the handler for its messages. */
export interface Endpoint {
  readonly process: SimProcess;
  readonly handler: PeerHandler;
  readonly identity: PeerIdentity;
  /** URL of the host that the member runs on. */
  readonly home: string;
  /** Reads the wall clock of its host. */
  wallMs(): number;
  /** Whether it has `url` among the addresses of member `id`. */
  knows(id: MemberId, url: string): boolean;
}

/** A member that has no data and no ID yet, or that is about to start. */
export type Newcomer = { readonly process: SimProcess } & (DiscoveryHandler | { readonly member: StartingMember });

/** What the Raft checks need to know about the members. */
type RaftFacts = Pick<RaftCheckerOptions, 'initialVoters' | 'preVote'>;

export class SimNetwork {
  readonly faults: NetworkFaults = { ...normalNetwork };
  /** Network conditions in the absence of faults. */
  baseline: Readonly<NetworkFaults> = normalNetwork;
  /** Number of upcoming snapshot streams that break, although their link stays up. */
  snapshotsToBreak = 0;
  /** Whether snapshot streams are delivered twice, as if the sender had missed the response. */
  duplicatesSnapshots = false;
  readonly scheduler: Scheduler;
  readonly #random: Random;
  readonly trace: Trace;
  readonly #endpoints = new Map<MemberId, Endpoint>();
  readonly #newcomers = new Map<string, Newcomer>();
  /** Faults by the URLs of the sending and the receiving host. */
  readonly #links = new Map<string, Map<string, LinkFaults>>();
  readonly #sendListeners: SendListener[] = [];
  readonly #deliveryListeners: DeliveryListener[] = [];
  /** Arrival time of the last in-order message on each stream of each directed link. */
  readonly #arrivalsMs = new Map<MemberId, Map<MemberId, Record<PeerStream, number>>>();
  readonly sentEntries: SentEntries = new SentEntries();
  /**
   * Whether an operator may have split the history, so that members reuse terms, indexes and
   * revisions. The checks that assume one history are suspended until {@link endFork}.
   */
  isForked = false;
  forkCount = 0;
  /** The other hosts on the same wire, whose members are copies with the same IDs. */
  neighbor: SimNetwork | undefined;
  /** Checkers by cluster ID. */
  readonly #checkers = new Map<bigint, RaftChecker>();
  readonly #raft: RaftFacts;

  constructor(scheduler: Scheduler, random: Random, trace: Trace, raft: RaftFacts) {
    this.#raft = raft;
    this.scheduler = scheduler;
    this.#random = random;
    this.trace = trace;
  }

  raftCheckerOf({ clusterId }: PeerIdentity): RaftChecker {
    const nameOf = (id: MemberId): string => this.nameOf(id);
    const onLeader = (id: MemberId, term: number): void => this.trace.add(`${nameOf(id)} leads term ${term}`);
    // A checker that has missed the elections so far cannot count quorums.
    const facts = this.forkCount === 0 ? this.#raft : { ...this.#raft, initialVoters: [] };
    return getOrInsert(this.#checkers, clusterId, () => new RaftChecker({ ...facts, nameOf, onLeader }));
  }

  /** Resumes the checks, once all members have the same history again. */
  endFork(): void {
    this.isForked = false;
    this.forkCount++;
    this.#checkers.clear();
  }

  /** Cuts the links between two groups of hosts. `requests` are the messages that `side` sends. */
  partition(
    side: readonly Host[],
    others: readonly Host[],
    direction: 'both' | 'requests' | 'responses' = 'both',
  ): void {
    for (const [from, to] of linksBetween(side, others))
      if (direction !== (side.includes(from) ? 'responses' : 'requests'))
        this.disturbLink(from.url, to.url, { isCut: true });
  }

  /** Disturbs one direction between two hosts, regardless of which members run on them. */
  disturbLink(from: string, to: string, faults: Partial<LinkFaults>): void {
    const outbound = this.#links.get(from) ?? new Map<string, LinkFaults>();
    this.#links.set(
      from,
      outbound.set(to, { isCut: false, delayMs: 0, logDelayMs: 0, ...outbound.get(to), ...faults }),
    );
  }

  /** Undoes {@link disturbLink} for all links. */
  clearLinks(): void {
    this.#links.clear();
  }

  /** Whether messages from one host arrive at another. */
  connects(from: string, to: string): boolean {
    return this.#links.get(from)?.get(to)?.isCut !== true;
  }

  onSent(listener: SendListener): void {
    this.#sendListeners.push(listener);
  }

  onDelivered(listener: DeliveryListener): void {
    this.#deliveryListeners.push(listener);
  }

  /** Registers a member without data at `url`. */
  expect(url: string, newcomer: Newcomer): void {
    this.#newcomers.set(url, newcomer);
  }

  /** Undoes {@link expect} when `process` closes its peer port. */
  forget(url: string, process: SimProcess): void {
    if (this.#newcomers.get(url)?.process === process) this.#newcomers.delete(url);
  }

  /** Restores normal latency, and stops loss, duplication and reordering. */
  calm(): void {
    Object.assign(this.faults, this.baseline);
  }

  connect(id: MemberId, endpoint: Endpoint): void {
    this.sentEntries.disturbed(id);
    // Reinsert the entry, so that the newest endpoint is last.
    this.#endpoints.delete(id);
    this.#endpoints.set(id, endpoint);
  }

  disconnect(id: MemberId, process: SimProcess): void {
    if (this.#endpoints.get(id)?.process === process) this.#endpoints.delete(id);
  }

  /** Notifies the peers of a dead process, after a network delay, that its port is closed. */
  died(id: MemberId): void {
    this.sentEntries.disturbed(...this.#endpoints.keys());
    for (const [other, endpoint] of this.#endpoints) {
      if (other === id || this.#isCut(other, id)) continue;
      endpoint.process.after(this.delayMs() + this.delayMs(), () => endpoint.handler.gone(id));
    }
  }

  /** Whether `from` can currently connect to `to`. */
  reaches(from: MemberId, to: MemberId): boolean {
    return this.#endpoints.get(to)?.process.alive === true && !this.#isCut(from, to);
  }

  #isCut(from: MemberId, to: MemberId): boolean {
    const sender = this.#endpoints.get(from);
    const receiver = this.#endpoints.get(to);
    if (sender === undefined || receiver === undefined) return false;
    // A member that is dialed learns the caller's address, so one of the two must know the other's.
    const isDialed = sender.knows(to, receiver.home) || receiver.knows(from, sender.home);
    return !isDialed || inDifferentClusters(sender, receiver) || !this.connects(sender.home, receiver.home);
  }

  isPartitioned(one: string, other: string): boolean {
    return !this.connects(one, other) || !this.connects(other, one);
  }

  #announce(message: Message): void {
    const from = this.#endpoints.get(message.from)?.home ?? '';
    const to = this.#endpoints.get(message.to)?.home;
    for (const listener of this.#sendListeners) listener(message, from, to);
  }

  nameOf(id: MemberId): string {
    return /\/\/([^:]+)/.exec(this.#endpoints.get(id)?.home ?? '')?.[1] ?? formatId(id);
  }

  send(from: MemberId, message: Message, onLost: () => void): void {
    const sender = this.#endpoints.get(from)?.identity;
    const violation = sender && this.raftCheckerOf(sender).sent(sender, message);
    if (!this.isForked) this.scheduler.report(violation);
    this.#sendToNeighbor(from, message);
    this.#announce(message);
    this.sentEntries.sent(message);
    const bytes = Message.encode(message);
    const { lossPerMille, duplicatePerMille } = this.faults;
    const lost = this.#isCut(from, message.to) || this.#random.below(1000) < lossPerMille;
    if (lost) {
      this.sentEntries.disturbed(from, message.to);
      if (this.#random.below(4) === 0) onLost();
      return;
    }
    this.#deliver(from, message.to, streamOf(message), bytes);
    // Real peer streams never duplicate messages, and a forwarded proposal is the only message that
    // raft does not deduplicate.
    const repeats = message.type !== MessageType.MSG_PROP && this.#random.below(1000) < duplicatePerMille;
    if (!repeats) return;
    this.sentEntries.disturbed(from, message.to);
    this.#deliver(from, message.to, streamOf(message), bytes);
  }

  /**
   * Delivers a message to the receiver's copy, if the sender dials that copy's address instead of
   * the receiver's. Only a pre-vote is sure to change nothing there.
   */
  #sendToNeighbor(from: MemberId, message: Message): void {
    const { to, type, term } = message;
    const [sender, own] = [this.#endpoints.get(from), this.#endpoints.get(to)];
    const copy = this.neighbor === undefined ? undefined : this.neighbor.#endpoints.get(to);
    if (!sender || !copy?.process.alive || (own?.process.alive && sender.knows(to, own.home))) return;
    if (!(sender.knows(to, copy.home) || copy.knows(from, sender.home)) || this.#isRejected(sender, copy)) return;
    if (type !== MessageType.MSG_PRE_VOTE && type !== MessageType.MSG_PRE_VOTE_RESP)
      this.scheduler.report(`term ${term} crosses between a fleet and its clone, from ${sender.home} to ${copy.home}`);
    const bytes = Message.encode(message);
    copy.process.after(this.delayMs(), () => {
      if (this.liveEndpoints().includes(copy)) copy.handler.receive([Message.decode(bytes)]);
    });
  }

  /** Returns a snapshot's receiver, and whether the stream must break. Throws if unreachable. */
  openSnapshotStream(from: MemberId, message: Message): { readonly target: Endpoint; readonly breaks: boolean } {
    const target = this.reached(from, message.to);
    if (target === undefined || this.#isRejected(this.#endpoints.get(from), target)) {
      throw new Error('peer is not reachable');
    }
    this.trace.add(`${this.nameOf(from)} sends a snapshot to ${this.nameOf(message.to)}`);
    this.#announce(message);
    this.sentEntries.sent(message);
    const breaks = this.snapshotsToBreak > 0;
    if (breaks) this.snapshotsToBreak--;
    return { target, breaks };
  }

  /** Returns the running members in the order in which they started. */
  liveEndpoints(): Endpoint[] {
    const others = this.neighbor === undefined ? [] : this.neighbor.#endpoints.values();
    return [...this.#endpoints.values(), ...others].filter((one) => one.process.alive);
  }

  newcomerAt(url: string): Newcomer | undefined {
    const newcomer = this.#newcomers.get(url) ?? (this.neighbor ?? this).#newcomers.get(url);
    return newcomer?.process.alive === true ? newcomer : undefined;
  }

  reached(from: MemberId, to: MemberId): Endpoint | undefined {
    return this.reaches(from, to) ? this.#endpoints.get(to) : undefined;
  }

  #deliver(from: MemberId, to: MemberId, stream: PeerStream, bytes: Buffer): void {
    const sender = this.#endpoints.get(from);
    const lost = (): void => this.sentEntries.disturbed(from, to);
    this.scheduler.after(this.#streamDelay(from, to, stream), () => {
      const target = this.#endpoints.get(to);
      if (target === undefined || this.#isCut(from, to)) {
        lost();
        return;
      }
      target.process.guard(() => {
        if (this.#endpoints.get(to) !== target || this.#isRejected(sender, target)) lost();
        else {
          const message = Message.decode(bytes);
          if (sender !== undefined && !this.isForked)
            this.scheduler.report(this.raftCheckerOf(sender.identity).delivered(sender.identity, message));
          this.sentEntries.delivered(message);
          target.handler.receive([message]);
          for (const listener of this.#deliveryListeners) listener(message, target.home);
        }
      })();
    });
  }

  /** Returns the delay of a message sent now, which normally arrives after all earlier ones of its stream. */
  #streamDelay(from: MemberId, to: MemberId, stream: PeerStream): number {
    const { nowMs } = this.scheduler;
    if (this.#isDetour()) {
      this.sentEntries.disturbed(from, to);
      return detour * this.#directDelay();
    }
    // A leader probes again for each heartbeat that a slow link holds.
    if (this.linkDelayMs(from, to) > 0) this.sentEntries.disturbed(from, to);
    const outbound = getOrInsert(this.#arrivalsMs, from, () => new Map<MemberId, Record<PeerStream, number>>());
    const arrivalsMs = getOrInsert(outbound, to, () => ({ control: 0, log: 0 }));
    const backlogMs = stream === 'log' ? (this.#faultsOf(from, to)?.logDelayMs ?? 0) : 0;
    const delayMs = this.linkDelayMs(from, to) + backlogMs + this.#directDelay();
    arrivalsMs[stream] = Math.max(nowMs + delayMs, arrivalsMs[stream] + leastGapMs);
    return arrivalsMs[stream] - nowMs;
  }

  linkDelayMs(from: MemberId, to: MemberId): number {
    return this.#faultsOf(from, to)?.delayMs ?? 0;
  }

  #faultsOf(from: MemberId, to: MemberId): LinkFaults | undefined {
    const outbound = this.#links.get(this.#endpoints.get(from)?.home ?? '');
    return outbound?.get(this.#endpoints.get(to)?.home ?? '');
  }

  /** Simulates one of a member's periodic attempts to connect to a peer. */
  reconnect(from: MemberId, { id: to, urls }: PeerAddress): void {
    const own = this.#endpoints.get(from);
    for (const url of urls) {
      const newcomer = own === undefined || this.isPartitioned(own.home, url) ? undefined : this.newcomerAt(url);
      if (newcomer !== undefined && 'calledByCluster' in newcomer) newcomer.calledByCluster(own!.home);
    }
    const target = this.#endpoints.get(to);
    if (target !== undefined && this.reaches(from, to)) this.#isRejected(own, target);
  }

  /** Whether either peer rejects the other when a stream opens. The rejected one is notified. */
  #isRejected(sender: Endpoint | undefined, target: Endpoint): boolean {
    if (sender === undefined) return false;
    if (inDifferentClusters(sender, target)) return true;
    return this.#rejects(target, sender) || this.#rejects(sender, target);
  }

  #rejects(one: Endpoint, other: Endpoint): boolean {
    const rejection = one.handler.rejectionOf({ ...speakerOf(other.identity), epoch: other.handler.epoch?.() });
    if (rejection === undefined) return false;
    other.process.after(this.delayMs(), () => other.handler.rejectedBy(one.identity.memberId, rejection));
    return true;
  }

  /** Draws the one-way delay of a request, a response or a chunk. */
  delayMs(): number {
    return this.#directDelay() * (this.#isDetour() ? detour : 1);
  }

  #directDelay(): number {
    const { delayMinMs, delayMaxMs } = this.faults;
    return delayMinMs + this.#random.below(Math.max(1, Math.round((delayMaxMs - delayMinMs) * 1000))) / 1000;
  }

  #isDetour(): boolean {
    return this.#random.below(1000) < this.faults.reorderPerMille;
  }
}

/** Lists both directions of each link between two groups. Hosts in both belong to `side`. */
export function linksBetween<T>(side: readonly T[], others: readonly T[]): (readonly [from: T, to: T])[] {
  const outside = others.filter((other) => !side.includes(other));
  return side.flatMap((a) => outside.flatMap((b) => [[a, b] as const, [b, a] as const]));
}

/** All simulated members run the current version. */
export function speakerOf({ memberId, incarnation }: PeerIdentity): PeerSender {
  return { from: memberId, incarnation, program: release.version };
}

/** Returns the URL of the host that a peer URL leads to. */
export function originOf(url: string): string {
  return url.split('/', 3).join('/');
}

function inDifferentClusters(one: Endpoint | undefined, other: Endpoint | undefined): boolean {
  return one !== undefined && other !== undefined && one.identity.clusterId !== other.identity.clusterId;
}
