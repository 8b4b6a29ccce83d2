/**
 * Simulates the network between members, with delay, loss, duplication, reordering and arbitrary
 * partitions, including one-way ones. Messages are encoded by the sender and decoded by the
 * receiver, so members never share objects.
 */
import { release } from '@quorate/apply';
import { formatId, type MemberId, type Random } from '@quorate/base';
import {
  BootstrapState,
  Message,
  MessageType,
  PeerHashResponse,
  PeerJoinResponse,
  PeerLeaseRequest,
  PeerLeaseResponse,
  PeerPromoteResponse,
  type Message as RaftMessage,
} from '@quorate/proto';
import type {
  DiscoveryHandler,
  DiscoveryResponse,
  HashQuery,
  JoinRequest,
  LeaseQuery,
  PeerAddress,
  PeerHandler,
  PeerIdentity,
  PeerSender,
  RemoteInfo,
  SnapshotChunks,
  SnapshotStream,
} from '@quorate/server';
import type { Scheduler } from '../scheduler.ts';
import type { SimProcess } from './process.ts';
import { RaftChecker, type RaftCheckerOptions } from './raft-checker.ts';
import { SentEntries } from './sent-entries.ts';
import type { Trace } from './trace.ts';

/** Probabilities are per mille, and delays are in milliseconds. */
export interface NetworkFaults {
  lossPerMille: number;
  duplicatePerMille: number;
  /** Fraction of messages that are delayed so that others overtake them. The rest stay in order. */
  reorderPerMille: number;
  delayMinMs: number;
  delayMaxMs: number;
}

/** The faults of one direction between two hosts. */
export interface LinkFaults {
  readonly isCut: boolean;
  readonly delayMs: number;
}

/** Receives each Raft message as it is sent, with the URLs of both hosts. */
export type SendListener = (message: RaftMessage, from: string, to: string | undefined) => void;

/** Receives each Raft message after its receiver has queued it, with the URL of that host. */
export type DeliveryListener = (message: RaftMessage, to: string) => void;

export const normalNetwork: Readonly<NetworkFaults> = {
  lossPerMille: 0,
  duplicatePerMille: 0,
  reorderPerMille: 0,
  delayMinMs: 1,
  delayMaxMs: 3,
};

/** Latencies within one rack. */
export const quickNetwork: Readonly<NetworkFaults> = { ...normalNetwork, delayMinMs: 0.05, delayMaxMs: 0.2 };

/** Maximum delay between a member's attempts to connect to a peer, in milliseconds. */
const reconnectMs = 1_000;

/** Delay multiplier for reordered messages. */
const detour = 10;
/** Minimum spacing of in-order messages, in milliseconds. */
const leastGapMs = 0.001;

/** A connected member and the handler for its messages. */
interface Endpoint {
  readonly process: SimProcess;
  readonly handler: PeerHandler;
  readonly identity: PeerIdentity;
  /** URL of the host that the member runs on. */
  readonly home: string;
}

/** A member that has no data and no ID yet. */
interface Newcomer extends DiscoveryHandler {
  readonly process: SimProcess;
}

/** The requesting process and its timeout. */
interface RequestLimits {
  readonly caller: SimProcess;
  readonly timeoutMs: number;
}

/** Resolves the receiver when a request arrives, and whether the response can get back. */
interface RequestPath<Target> extends RequestLimits {
  readonly there: () => Target | undefined;
  readonly back: () => boolean;
}

/** What the Raft checks need to know about the members. */
type RaftFacts = Pick<RaftCheckerOptions, 'initialVoters' | 'preVote'>;

export class SimNetwork {
  readonly faults: NetworkFaults = { ...normalNetwork };
  /** Network conditions in the absence of faults. */
  usual: Readonly<NetworkFaults> = normalNetwork;
  /** Number of upcoming snapshot streams that break, although their link stays up. */
  snapshotsToBreak = 0;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #trace: Trace;
  readonly #endpoints = new Map<MemberId, Endpoint>();
  readonly #newcomers = new Map<string, Newcomer>();
  readonly #cut = new Set<string>();
  /** Faults by the URLs of the sending and the receiving host. */
  readonly #links = new Map<string, Map<string, LinkFaults>>();
  readonly #sendListeners: SendListener[] = [];
  readonly #deliveryListeners: DeliveryListener[] = [];
  /** Arrival time of the last in-order message on each directed link. */
  readonly #arrivalsMs = new Map<MemberId, Map<MemberId, number>>();
  readonly sentEntries: SentEntries = new SentEntries();
  /** Checkers by cluster ID. */
  readonly #checkers = new Map<bigint, RaftChecker>();

  readonly #raft: RaftFacts;

  constructor(scheduler: Scheduler, random: Random, trace: Trace, raft: RaftFacts) {
    this.#raft = raft;
    this.#scheduler = scheduler;
    this.#random = random;
    this.#trace = trace;
  }

  raftCheckerOf({ clusterId }: PeerIdentity): RaftChecker {
    let checker = this.#checkers.get(clusterId);
    if (checker === undefined) {
      checker = new RaftChecker({
        ...this.#raft,
        nameOf: (id) => this.#nameOf(id),
        onLeader: (id, term) => this.#trace.add(`${this.#nameOf(id)} leads term ${term}`),
      });
      this.#checkers.set(clusterId, checker);
    }
    return checker;
  }

  /** Cuts the link from one member to another, in that direction only. */
  cut(from: MemberId, to: MemberId): void {
    this.#cut.add(linkName(from, to));
  }

  /** Disturbs one direction between two hosts, regardless of which members run on them. */
  disturbLink(from: string, to: string, faults: Partial<LinkFaults>): void {
    const outbound = this.#links.get(from) ?? new Map<string, LinkFaults>();
    this.#links.set(from, outbound.set(to, { isCut: false, delayMs: 0, ...outbound.get(to), ...faults }));
  }

  /** Undoes {@link disturbLink} for all links. */
  clearLinks(): void {
    this.#links.clear();
  }

  /** Whether messages from one host arrive at another. */
  connects(from: string, to: string): boolean {
    return this.#links.get(from)?.get(to)?.isCut !== true;
  }

  heal(): void {
    this.#cut.clear();
    this.clearLinks();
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
    Object.assign(this.faults, this.usual);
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
      this.#scheduler.after(
        this.#delay() + this.#delay(),
        endpoint.process.guard(() => endpoint.handler.gone(id)),
      );
    }
  }

  /** Whether `from` can currently connect to `to`. */
  reaches(from: MemberId, to: MemberId): boolean {
    return this.#endpoints.get(to)?.process.alive === true && !this.#isCut(from, to);
  }

  #isCut(from: MemberId, to: MemberId): boolean {
    if (this.#cut.size > 0 && this.#cut.has(linkName(from, to))) return true;
    const sender = this.#endpoints.get(from);
    const receiver = this.#endpoints.get(to);
    if (sender === undefined || receiver === undefined) return false;
    return inDifferentClusters(sender, receiver) || !this.connects(sender.home, receiver.home);
  }

  #isPartitioned(one: string, other: string): boolean {
    return !this.connects(one, other) || !this.connects(other, one);
  }

  #announce(message: RaftMessage): void {
    const from = this.#endpoints.get(message.from)?.home ?? '';
    const to = this.#endpoints.get(message.to)?.home;
    for (const listener of this.#sendListeners) listener(message, from, to);
  }

  #nameOf(id: MemberId): string {
    return /\/\/([^:]+)/.exec(this.#endpoints.get(id)?.home ?? '')?.[1] ?? formatId(id);
  }

  send(from: MemberId, message: RaftMessage, onLost: () => void): void {
    const sender = this.#endpoints.get(from)?.identity;
    if (sender !== undefined) this.#report(this.raftCheckerOf(sender).sent(sender, message));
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
    this.#deliver(from, message.to, bytes);
    // Real peer streams never duplicate messages, and a forwarded proposal is the only message that
    // raft does not deduplicate.
    const repeats = message.type !== MessageType.MSG_PROP && this.#random.below(1000) < duplicatePerMille;
    if (!repeats) return;
    this.sentEntries.disturbed(from, message.to);
    this.#deliver(from, message.to, bytes);
  }

  /** Transfers a snapshot chunk by chunk. Rejects if the link fails. */
  async sendSnapshot(from: MemberId, message: RaftMessage, chunks: SnapshotChunks, sender: SimProcess): Promise<void> {
    const target = this.#endpoints.get(message.to);
    const own = this.#endpoints.get(from);
    if (target === undefined || !this.reaches(from, message.to) || this.#isRefused(own, target)) {
      throw new Error('peer is not reachable');
    }
    this.#trace.add(`${this.#nameOf(from)} sends a snapshot to ${this.#nameOf(message.to)}`);
    this.#announce(message);
    const copy = Message.decode(Message.encode(message));
    const breaks = this.snapshotsToBreak > 0;
    if (breaks) this.snapshotsToBreak--;
    const self = this;
    // A dead sender has no timers and sends nothing more, so the receiver sees a closed connection.
    const silenced = new Promise<never>((_resolve, reject) => {
      const fail = target.process.guard(() => reject(new Error('the sender is gone')));
      sender.onDeath(() => {
        this.#scheduler.after(this.#delay(), fail);
      });
    });
    silenced.catch(() => {});
    async function* delayed(): AsyncGenerator<Buffer> {
      const all = chunks[Symbol.asyncIterator]();
      try {
        for (;;) {
          const next = await Promise.race([all.next(), silenced]);
          // Chunks are pipelined, so a slow link delays the stream only once.
          if (next.done === true) return await target!.process.later(self.#linkDelayMs(from, message.to), () => {});
          await target!.process.later(self.#delay(), () => undefined);
          if (breaks || !self.reaches(from, message.to) || !sender.alive) throw new Error('snapshot stream broke');
          yield Buffer.from(next.value);
        }
      } finally {
        all.return?.(undefined).catch(() => {});
      }
    }
    // The sender sees the receiver's death as a broken connection, after a delay.
    const broken = new Promise<never>((_resolve, reject) => {
      const fail = sender.guard(() => reject(new Error('the receiver is gone')));
      target.process.onDeath(() => {
        this.#scheduler.after(this.#delay(), fail);
      });
    });
    await Promise.race([target.handler.receiveSnapshot(copy, delayed()), broken]);
    await sender.later(this.#delay(), () => undefined);
  }

  /** Sends a lease request to a peer and returns its response. */
  forwardLease(from: MemberId, to: MemberId, request: LeaseQuery, limits: RequestLimits): Promise<PeerLeaseResponse> {
    const bytes = PeerLeaseRequest.encode(PeerLeaseRequest.create(request));
    const path = { there: () => this.#reached(from, to), back: () => this.reaches(to, from), ...limits };
    return this.#request(path, async ({ handler }) => {
      const response = await handler.lease(PeerLeaseRequest.decode(bytes));
      return PeerLeaseResponse.decode(PeerLeaseResponse.encode(response));
    });
  }

  /** Sends a learner promotion request to a peer and returns its response. */
  forwardPromote(from: MemberId, to: MemberId, id: MemberId, limits: RequestLimits): Promise<PeerPromoteResponse> {
    const path = { there: () => this.#reached(from, to), back: () => this.reaches(to, from), ...limits };
    return this.#request(path, async ({ handler }) =>
      PeerPromoteResponse.decode(PeerPromoteResponse.encode(await handler.promote(id))),
    );
  }

  /** Sends a hash request to a peer and returns its response. */
  fetchHash(from: MemberId, to: MemberId, request: HashQuery, limits: RequestLimits): Promise<PeerHashResponse> {
    const path = { there: () => this.#reached(from, to), back: () => this.reaches(to, from), ...limits };
    return this.#request(path, async ({ handler }) =>
      PeerHashResponse.decode(PeerHashResponse.encode(await handler.hash(request))),
    );
  }

  /**
   * Streams a peer's snapshot to a member that is not running yet, and so cannot be partitioned.
   */
  async fetchState(own: PeerIdentity, peer: MemberId, caller: SimProcess): Promise<SnapshotStream> {
    await caller.later(this.#delay(), () => undefined);
    const target = this.#endpoints.get(peer);
    if (target?.process.alive !== true || target.handler.rejectionOf(speakerOf(own)) !== undefined) {
      throw new Error('peer is not reachable');
    }
    if (!target.handler.isMember(own.memberId)) throw new Error('not a member of the cluster');
    // A dead sender sends nothing more, so the caller sees a closed connection.
    const silenced = new Promise<never>((_resolve, reject) => {
      target.process.onDeath(() => void caller.later(this.#delay(), () => reject(new Error('state stream broke'))));
    });
    const { message, chunks } = await Promise.race([target.handler.state(), silenced]);
    this.#trace.add(`${this.#nameOf(peer)} sends a snapshot to rebuild ${this.#nameOf(own.memberId)}`);
    const self = this;
    async function* delayed(): AsyncGenerator<Buffer> {
      const all = chunks[Symbol.asyncIterator]();
      try {
        for (;;) {
          const next = await Promise.race([all.next(), silenced]);
          if (next.done === true) return;
          await caller.later(self.#delay(), () => undefined);
          yield Buffer.from(next.value);
        }
      } finally {
        all.return?.(undefined).catch(() => {});
      }
    }
    return { message: Message.decode(Message.encode(message)), chunks: delayed() };
  }

  /**
   * Fetches the cluster information from the member at `url`. The caller has no identity yet, so it
   * cannot be partitioned.
   */
  fetchInfo(url: string, limits: RequestLimits): Promise<RemoteInfo> {
    const there = (): Endpoint | undefined =>
      [...this.#endpoints.values()].find((one) => one.process.alive && one.handler.peerUrls().includes(url));
    return this.#request({ there, back: () => true, ...limits }, ({ handler, identity }) =>
      Promise.resolve({ clusterId: identity.clusterId, memberId: identity.memberId, ...handler.info() }),
    );
  }

  /** Probes `url` from the host `home`. */
  probe(home: string, url: string, limits: RequestLimits): Promise<DiscoveryResponse> {
    const back = (): boolean => !this.#isPartitioned(home, url);
    const newcomer = (): Newcomer | undefined => {
      const one = this.#newcomers.get(url);
      return back() && one?.process.alive === true ? one : undefined;
    };
    const there = (): Endpoint | Newcomer | undefined => this.#memberAt(home, url) ?? newcomer();
    return this.#request({ there, back, ...limits }, (target): Promise<DiscoveryResponse> => {
      if ('handler' in target) {
        const { handler, identity } = target;
        const { clusterId, memberId } = identity;
        return Promise.resolve({ at: 'running', info: { clusterId, memberId, ...handler.info() } });
      }
      target.calledFrom([home]);
      return Promise.resolve({ at: 'forming', state: BootstrapState.decode(BootstrapState.encode(target.state())) });
    });
  }

  /** Asks the member `to`, at `url`, for a member ID in its cluster. */
  join(
    home: string,
    url: string,
    { to, request, ...limits }: RequestLimits & { readonly to: MemberId; readonly request: JoinRequest },
  ): Promise<PeerJoinResponse> {
    const there = (): Endpoint | undefined => {
      const member = this.#memberAt(home, url);
      return member?.identity.memberId === to ? member : undefined;
    };
    const back = (): boolean => !this.#isPartitioned(home, url);
    return this.#request({ there, back, ...limits }, async ({ handler }) =>
      PeerJoinResponse.decode(PeerJoinResponse.encode(await handler.join(request))),
    );
  }

  /** Returns the most recently started member on the host `url`, if `home` can reach it. */
  #memberAt(home: string, url: string): Endpoint | undefined {
    if (this.#isPartitioned(home, url)) return undefined;
    return [...this.#endpoints.values()].reverse().find((one) => one.process.alive && one.home === url);
  }

  /** Runs a request and response exchange. Rejects if the link fails or the request times out. */
  #request<T, Target extends { readonly process: SimProcess } = Endpoint>(
    path: RequestPath<Target>,
    run: (target: Target) => Promise<T>,
  ): Promise<T> {
    const { caller, timeoutMs, there, back } = path;
    return new Promise((resolve, reject) => {
      this.#scheduler.after(
        timeoutMs,
        caller.guard(() => reject(new Error('request timed out'))),
      );
      this.#scheduler.after(this.#delay(), () => {
        const target = there();
        if (target === undefined) return;
        const respond = (settle: () => void): void => {
          this.#scheduler.after(this.#delay(), () => {
            if (back()) caller.guard(settle)();
          });
        };
        target.process.guard(() => {
          run(target).then(
            (value) => respond(() => resolve(value)),
            (error: unknown) => respond(() => reject(error)),
          );
        })();
      });
    });
  }

  #reached(from: MemberId, to: MemberId): Endpoint | undefined {
    return this.reaches(from, to) ? this.#endpoints.get(to) : undefined;
  }

  #deliver(from: MemberId, to: MemberId, bytes: Buffer): void {
    const sender = this.#endpoints.get(from);
    const lost = (): void => this.sentEntries.disturbed(from, to);
    this.#scheduler.after(this.#streamDelay(from, to), () => {
      const target = this.#endpoints.get(to);
      if (target === undefined || this.#isCut(from, to)) {
        lost();
        return;
      }
      target.process.guard(() => {
        if (this.#endpoints.get(to) !== target || this.#isRefused(sender, target)) lost();
        else {
          const message = Message.decode(bytes);
          if (sender !== undefined)
            this.#report(this.raftCheckerOf(sender.identity).delivered(sender.identity, message));
          this.sentEntries.delivered(message);
          target.handler.receive([message]);
          for (const listener of this.#deliveryListeners) listener(message, target.home);
        }
      })();
    });
  }

  /** Returns the delay of a message sent now, which normally arrives after all earlier ones. */
  #streamDelay(from: MemberId, to: MemberId): number {
    const { nowMs } = this.#scheduler;
    if (this.#isDetour()) {
      this.sentEntries.disturbed(from, to);
      return detour * this.#directDelay();
    }
    const arrivalsMs = this.#arrivalsMs.get(from) ?? new Map<MemberId, number>();
    const previousMs = arrivalsMs.get(to) ?? 0;
    const arrivalMs = Math.max(nowMs + this.#linkDelayMs(from, to) + this.#directDelay(), previousMs + leastGapMs);
    this.#arrivalsMs.set(from, arrivalsMs.set(to, arrivalMs));
    return arrivalMs - nowMs;
  }

  #linkDelayMs(from: MemberId, to: MemberId): number {
    const outbound = this.#links.get(this.#endpoints.get(from)?.home ?? '');
    return outbound?.get(this.#endpoints.get(to)?.home ?? '')?.delayMs ?? 0;
  }

  /** Runs `reconnect` after the reconnect delay. */
  scheduleReconnect(reconnect: () => void): void {
    this.#scheduler.after(reconnectMs, reconnect);
  }

  /** Simulates one of a member's periodic attempts to connect to a peer. */
  reconnect(from: MemberId, { id: to, urls }: PeerAddress): void {
    const own = this.#endpoints.get(from);
    for (const url of urls) {
      const newcomer = this.#newcomers.get(url);
      if (own !== undefined && newcomer?.process.alive === true && !this.#isPartitioned(own.home, url))
        newcomer.calledByCluster(own.home);
    }
    const target = this.#endpoints.get(to);
    if (target !== undefined && this.reaches(from, to)) this.#isRefused(own, target);
  }

  /** Whether either peer rejects the other when a stream opens. The rejected one is notified. */
  #isRefused(sender: Endpoint | undefined, target: Endpoint): boolean {
    if (sender === undefined) return false;
    if (inDifferentClusters(sender, target)) return true;
    return this.#refuses(target, sender) || this.#refuses(sender, target);
  }

  #refuses(one: Endpoint, other: Endpoint): boolean {
    const rejection = one.handler.rejectionOf(speakerOf(other.identity));
    if (rejection === undefined) return false;
    const told = other.process.guard(() => other.handler.rejectedBy(one.identity.memberId, rejection));
    this.#scheduler.after(this.#delay(), told);
    return true;
  }

  #delay(): number {
    return this.#directDelay() * (this.#isDetour() ? detour : 1);
  }

  #directDelay(): number {
    const { delayMinMs, delayMaxMs } = this.faults;
    return delayMinMs + this.#random.below(Math.max(1, Math.round((delayMaxMs - delayMinMs) * 1000))) / 1000;
  }

  #isDetour(): boolean {
    return this.#random.below(1000) < this.faults.reorderPerMille;
  }

  #report(violation: string | undefined): void {
    if (violation !== undefined) this.#scheduler.fail(new Error(violation));
  }
}

/** All simulated members run the current version. */
function speakerOf({ memberId, incarnation }: PeerIdentity): PeerSender {
  return { from: memberId, incarnation, program: release.version };
}

function inDifferentClusters(one: Endpoint | undefined, other: Endpoint | undefined): boolean {
  return one !== undefined && other !== undefined && one.identity.clusterId !== other.identity.clusterId;
}

function linkName(from: MemberId, to: MemberId): string {
  return `${from}>${to}`;
}
