/**
 * The network between simulated members: delay, loss, duplication, reordering, partitions of any
 * shape, one way too. What travels is bytes: a message is encoded at the sender and decoded at the
 * receiver, so no object is ever shared.
 */
import { release } from '@quorate/apply';
import { formatId, type MemberId, type Random } from '@quorate/base';
import {
  FormingState,
  HashAnswer,
  JoinAnswer,
  LeaseAnswer,
  LeaseAsk,
  Message,
  MessageType,
  PromoteAnswer,
  type Message as RaftMessage,
} from '@quorate/proto';
import type {
  Encounter,
  FormingParty,
  HashQuestion,
  JoinQuestion,
  LeaseQuestion,
  PeerAddress,
  PeerHandler,
  PeerIdentity,
  RemoteInfo,
  SnapshotChunks,
  Speaker,
  StateStream,
} from '@quorate/server';
import type { SimProcess } from './process.ts';
import type { Scheduler } from './scheduler.ts';
import { SentEntries } from './sent-entries.ts';
import type { Trace } from './trace.ts';

/** Probabilities are per mille; delays in milliseconds. */
export interface NetworkFaults {
  lossPerMille: number;
  duplicatePerMille: number;
  /**
   * Share of messages that take a long way round: others overtake them. The rest keep their order.
   */
  reorderPerMille: number;
  delayMinMs: number;
  delayMaxMs: number;
}

export const calmNetwork: Readonly<NetworkFaults> = {
  lossPerMille: 0,
  duplicatePerMille: 0,
  reorderPerMille: 0,
  delayMinMs: 1,
  delayMaxMs: 3,
};

/** Members in one rack. */
export const quickNetwork: Readonly<NetworkFaults> = { ...calmNetwork, delayMinMs: 0.05, delayMaxMs: 0.2 };

/**
 * Longest pause between two attempts of a member to open its stream to another, in milliseconds.
 */
const greetingMs = 1_000;

/** How much longer the long way round takes. */
const detour = 10;
/** Milliseconds between two messages in order. */
const leastGapMs = 0.001;

/** A connected member: where batches for it go. */
interface Endpoint {
  readonly process: SimProcess;
  readonly handler: PeerHandler;
  readonly identity: PeerIdentity;
  /** The URL of the machine that the member runs on. */
  readonly home: string;
}

/** A member without data, before it has an id. */
interface Newcomer extends FormingParty {
  readonly process: SimProcess;
}

/** The asking process, and its time-out. */
interface AskLimits {
  readonly asker: SimProcess;
  readonly timeoutMs: number;
}

/** Finds the receiver when a question arrives, and says whether an answer can return. */
interface AskPath<Target> extends AskLimits {
  readonly there: () => Target | undefined;
  readonly back: () => boolean;
}

export class SimNetwork {
  readonly faults: NetworkFaults = { ...calmNetwork };
  /** The conditions while there is no fault. */
  usual: Readonly<NetworkFaults> = calmNetwork;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #trace: Trace;
  readonly #endpoints = new Map<MemberId, Endpoint>();
  readonly #newcomers = new Map<string, Newcomer>();
  readonly #cut = new Set<string>();
  /** Machines that reach only each other, by URL. */
  #apart: ReadonlySet<string> = new Set();
  /** When the last message in order arrives, by direction. */
  readonly #arrivalsMs = new Map<string, number>();
  readonly sentEntries: SentEntries = new SentEntries();
  /** By cluster and term. */
  readonly #leaders = new Map<string, MemberId>();
  /** Called with each message that is listened to, and who sent it. */
  onHeard: ((sender: PeerIdentity, type: number) => void) | undefined;

  constructor(scheduler: Scheduler, random: Random, trace: Trace) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#trace = trace;
  }

  /** Cuts the direction from one member to another. */
  cut(from: MemberId, to: MemberId): void {
    this.#cut.add(linkName(from, to));
  }

  /** Parts machines, whoever runs on them, from all others. */
  part(urls: readonly string[]): void {
    this.#apart = new Set(urls);
  }

  heal(): void {
    this.#cut.clear();
    this.#apart = new Set();
  }

  /** A member without data is to be found at `url`. */
  expect(url: string, newcomer: Newcomer): void {
    this.#newcomers.set(url, newcomer);
  }

  /** Ends noise. */
  calm(): void {
    Object.assign(this.faults, this.usual);
  }

  connect(id: MemberId, endpoint: Endpoint): void {
    this.sentEntries.disturbed(id);
    // The newest is the last.
    this.#endpoints.delete(id);
    this.#endpoints.set(id, endpoint);
  }

  disconnect(id: MemberId, process: SimProcess): void {
    if (this.#endpoints.get(id)?.process === process) this.#endpoints.delete(id);
  }

  /** A process died: members connected to it learn, a while later, that its port is closed. */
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

  /** Whether a connection from one to the other would hold now. */
  reaches(from: MemberId, to: MemberId): boolean {
    return this.#endpoints.get(to)?.process.alive === true && !this.#isCut(from, to);
  }

  #isCut(from: MemberId, to: MemberId): boolean {
    if (this.#cut.has(linkName(from, to))) return true;
    if (areOfTwoClusters(this.#endpoints.get(from), this.#endpoints.get(to))) return true;
    if (this.#apart.size === 0) return false;
    const homes = [from, to].map((id) => this.#endpoints.get(id)?.home ?? '');
    return this.#isApart(homes[0]!, homes[1]!);
  }

  #isApart(one: string, other: string): boolean {
    return this.#apart.has(one) !== this.#apart.has(other);
  }

  send(from: MemberId, message: RaftMessage, onLost: () => void): void {
    this.#checkLeader(message);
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
    // Peer streams never repeat what they carry, and a forwarded proposal is the one message raft
    // cannot take twice.
    const repeats = message.type !== MessageType.MSG_PROP && this.#random.below(1000) < duplicatePerMille;
    if (!repeats) return;
    this.sentEntries.disturbed(from, message.to);
    this.#deliver(from, message.to, bytes);
  }

  /** Passes a snapshot on chunk by chunk; fails when the link does. */
  async sendSnapshot(from: MemberId, message: RaftMessage, chunks: SnapshotChunks, sender: SimProcess): Promise<void> {
    const target = this.#endpoints.get(message.to);
    const own = this.#endpoints.get(from);
    if (target === undefined || !this.reaches(from, message.to) || this.#isRefused(own, target)) {
      throw new Error('peer is not reachable');
    }
    this.#trace.add(`snapshot ${formatId(from)} -> ${formatId(message.to)} at ${message.snapshot?.metadata?.index}`);
    const copy = Message.decode(Message.encode(message));
    const self = this;
    // The timers of a dead sender are gone, so it sends nothing more. The receiver learns of it
    // from the connection.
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
          if (next.done === true) return;
          await target!.process.later(self.#delay(), () => undefined);
          if (!self.reaches(from, message.to) || !sender.alive) throw new Error('snapshot stream broke');
          yield Buffer.from(next.value);
        }
      } finally {
        all.return?.(undefined).catch(() => {});
      }
    }
    // The sender learns of the receiver's death as of a broken connection: a while later.
    const broken = new Promise<never>((_resolve, reject) => {
      const fail = sender.guard(() => reject(new Error('the receiver is gone')));
      target.process.onDeath(() => {
        this.#scheduler.after(this.#delay(), fail);
      });
    });
    await Promise.race([target.handler.receiveSnapshot(copy, delayed()), broken]);
    await sender.later(this.#delay(), () => undefined);
  }

  /** Carries a question about a lease there and its answer back. */
  askLease(from: MemberId, to: MemberId, ask: LeaseQuestion, limits: AskLimits): Promise<LeaseAnswer> {
    const bytes = LeaseAsk.encode(LeaseAsk.create(ask));
    const path = { there: () => this.#reached(from, to), back: () => this.reaches(to, from), ...limits };
    return this.#ask(path, async ({ handler }) => {
      const answer = await handler.lease(LeaseAsk.decode(bytes));
      return LeaseAnswer.decode(LeaseAnswer.encode(answer));
    });
  }

  /** Carries a request to promote a learner there and its answer back. */
  askPromote(from: MemberId, to: MemberId, id: MemberId, limits: AskLimits): Promise<PromoteAnswer> {
    const path = { there: () => this.#reached(from, to), back: () => this.reaches(to, from), ...limits };
    return this.#ask(path, async ({ handler }) =>
      PromoteAnswer.decode(PromoteAnswer.encode(await handler.promote(id))),
    );
  }

  /** Carries a question about the history there and its hash back. */
  askHash(from: MemberId, to: MemberId, ask: HashQuestion, limits: AskLimits): Promise<HashAnswer> {
    const path = { there: () => this.#reached(from, to), back: () => this.reaches(to, from), ...limits };
    return this.#ask(path, async ({ handler }) => HashAnswer.decode(HashAnswer.encode(await handler.hash(ask))));
  }

  /**
   * The state of a member, chunk by chunk, to one that does not run yet and so cannot be cut off.
   */
  async fetchState(own: PeerIdentity, peer: MemberId, asker: SimProcess): Promise<StateStream> {
    await asker.later(this.#delay(), () => undefined);
    const target = this.#endpoints.get(peer);
    if (target?.process.alive !== true || target.handler.refusalOf(speakerOf(own)) !== undefined) {
      throw new Error('peer is not reachable');
    }
    if (!target.handler.isMember(own.memberId)) throw new Error('not a member of the cluster');
    const { message, chunks } = await target.handler.state();
    this.#trace.add(`state ${formatId(peer)} -> ${formatId(own.memberId)} at ${message.snapshot?.metadata?.index}`);
    const self = this;
    async function* delayed(): AsyncGenerator<Buffer> {
      for await (const chunk of chunks) {
        await asker.later(self.#delay(), () => undefined);
        if (!target!.process.alive) throw new Error('state stream broke');
        yield Buffer.from(chunk);
      }
    }
    return { message: Message.decode(Message.encode(message)), chunks: delayed() };
  }

  /**
   * Asks the member at `url` for its cluster. The asker has no identity yet and so cannot be cut
   * off.
   */
  fetchInfo(url: string, limits: AskLimits): Promise<RemoteInfo> {
    const there = (): Endpoint | undefined =>
      [...this.#endpoints.values()].find((one) => one.process.alive && one.handler.peerUrls().includes(url));
    return this.#ask({ there, back: () => true, ...limits }, ({ handler, identity }) =>
      Promise.resolve({ clusterId: identity.clusterId, memberId: identity.memberId, ...handler.info() }),
    );
  }

  /** Asks from the machine `home` who is at `url`. */
  meet(home: string, url: string, limits: AskLimits): Promise<Encounter> {
    const back = (): boolean => !this.#isApart(home, url);
    const newcomer = (): Newcomer | undefined => {
      const one = this.#newcomers.get(url);
      return back() && one?.process.alive === true ? one : undefined;
    };
    const there = (): Endpoint | Newcomer | undefined => this.#memberAt(home, url) ?? newcomer();
    return this.#ask({ there, back, ...limits }, (target): Promise<Encounter> => {
      if ('handler' in target) {
        const { handler, identity } = target;
        const { clusterId, memberId } = identity;
        return Promise.resolve({ at: 'running', info: { clusterId, memberId, ...handler.info() } });
      }
      target.calledFrom([home]);
      return Promise.resolve({ at: 'forming', state: FormingState.decode(FormingState.encode(target.state())) });
    });
  }

  /** Asks the member `to`, at `url`, for an id in its cluster. */
  join(
    home: string,
    url: string,
    { to, ask, ...limits }: AskLimits & { readonly to: MemberId; readonly ask: JoinQuestion },
  ): Promise<JoinAnswer> {
    const there = (): Endpoint | undefined => {
      const member = this.#memberAt(home, url);
      return member?.identity.memberId === to ? member : undefined;
    };
    const back = (): boolean => !this.#isApart(home, url);
    return this.#ask({ there, back, ...limits }, async ({ handler }) =>
      JoinAnswer.decode(JoinAnswer.encode(await handler.join(ask))),
    );
  }

  /** The member that was started last on the machine `url`, if `home` reaches it. */
  #memberAt(home: string, url: string): Endpoint | undefined {
    if (this.#isApart(home, url)) return undefined;
    return [...this.#endpoints.values()].reverse().find((one) => one.process.alive && one.home === url);
  }

  /** Fails when the link does, and when there is no answer in time. */
  #ask<T, Target extends { readonly process: SimProcess } = Endpoint>(
    path: AskPath<Target>,
    run: (target: Target) => Promise<T>,
  ): Promise<T> {
    const { asker, timeoutMs, there, back } = path;
    return new Promise((resolve, reject) => {
      this.#scheduler.after(
        timeoutMs,
        asker.guard(() => reject(new Error('no answer'))),
      );
      this.#scheduler.after(this.#delay(), () => {
        const target = there();
        if (target === undefined) return;
        const answer = (settle: () => void): void => {
          this.#scheduler.after(this.#delay(), () => {
            if (back()) asker.guard(settle)();
          });
        };
        target.process.guard(() => {
          run(target).then(
            (value) => answer(() => resolve(value)),
            (error: unknown) => answer(() => reject(error)),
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
          if (sender !== undefined) this.onHeard?.(sender.identity, message.type);
          target.handler.receive([message]);
        }
      })();
    });
  }

  /** Milliseconds until a message that leaves now arrives: after those that left earlier. */
  #streamDelay(from: MemberId, to: MemberId): number {
    const { nowMs } = this.#scheduler;
    if (this.#isDetour()) {
      this.sentEntries.disturbed(from, to);
      return detour * this.#directDelay();
    }
    const link = linkName(from, to);
    const previousMs = this.#arrivalsMs.get(link) ?? 0;
    const arrivalMs = Math.max(nowMs + this.#directDelay(), previousMs + leastGapMs);
    this.#arrivalsMs.set(link, arrivalMs);
    return arrivalMs - nowMs;
  }

  /** Runs `greet` when a broken stream would be tried again. */
  scheduleGreeting(greet: () => void): void {
    this.#scheduler.after(greetingMs, greet);
  }

  /** A member tries its stream to another, as it does again and again. */
  greet(from: MemberId, { id: to, urls }: PeerAddress): void {
    const own = this.#endpoints.get(from);
    for (const url of urls) {
      const newcomer = this.#newcomers.get(url);
      if (own !== undefined && newcomer?.process.alive === true && !this.#isApart(own.home, url))
        newcomer.calledByCluster(own.home);
    }
    const target = this.#endpoints.get(to);
    if (target !== undefined && this.reaches(from, to)) this.#isRefused(own, target);
  }

  /** Whether one of two peers refuses the other when a stream opens; the refused one is told so. */
  #isRefused(sender: Endpoint | undefined, target: Endpoint): boolean {
    if (sender === undefined) return false;
    if (areOfTwoClusters(sender, target)) return true;
    return this.#refuses(target, sender) || this.#refuses(sender, target);
  }

  #refuses(one: Endpoint, other: Endpoint): boolean {
    const refusal = one.handler.refusalOf(speakerOf(other.identity));
    if (refusal === undefined) return false;
    const told = other.process.guard(() => other.handler.refusedBy(one.identity.memberId, refusal));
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

  /** Election safety (R1): only the leader of a term sends appends or heartbeats. */
  #checkLeader(message: RaftMessage): void {
    if (message.type !== MessageType.MSG_APP && message.type !== MessageType.MSG_HEARTBEAT) return;
    const term = `${this.#endpoints.get(message.from)?.identity.clusterId}/${message.term}`;
    const known = this.#leaders.get(term);
    if (known === undefined) {
      this.#leaders.set(term, message.from);
      this.#trace.add(`leader ${formatId(message.from)} term ${message.term}`);
    } else if (known !== message.from) {
      const both = `${formatId(known)} and ${formatId(message.from)}`;
      this.#scheduler.fail(new Error(`two leaders in term ${message.term}: ${both}`));
    }
  }
}

/** All members of a simulation run the version of this source. */
function speakerOf({ memberId, incarnation }: PeerIdentity): Speaker {
  return { from: memberId, incarnation, program: release.version };
}

function areOfTwoClusters(one: Endpoint | undefined, other: Endpoint | undefined): boolean {
  return one !== undefined && other !== undefined && one.identity.clusterId !== other.identity.clusterId;
}

function linkName(from: MemberId, to: MemberId): string {
  return `${from}>${to}`;
}
