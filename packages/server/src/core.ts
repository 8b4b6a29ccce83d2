/**
 * Joins consensus and state to a member without services. Services stand on it (member.ts); it
 * knows none of them.
 */
import { type MemberId, Problems } from '@quorate/base';
import type { WatchHub } from '@quorate/mvcc';
import { type InternalRaftRequest, KvError, type Member } from '@quorate/proto';
import type { Wal } from '@quorate/wal';
import { type AuditLog, auditLogOf } from './audit/audit-log.ts';
import { type Access, accessOf } from './auth/access.ts';
import { SliceQueue } from './common/slice-queue.ts';
import type { MemberConfig } from './config.ts';
import { Consensus } from './consensus/consensus.ts';
import type { Leadership } from './consensus/leadership.ts';
import type { Proposals } from './consensus/proposals.ts';
import type { ReadIndex } from './consensus/read-index.ts';
import type { HeaderSource } from './consensus/response-header.ts';
import { LeaseKeeper } from './leases/lease-keeper.ts';
import { FeatureGate } from './membership/feature-gate.ts';
import { PeerAdmission } from './membership/peer-admission.ts';
import type { PeerHandler } from './peers/peer-transport.ts';
import type { Runtime } from './runtime.ts';
import { PeerEvents } from './services/peer-events.ts';
import type { Booted } from './start/bootstrap.ts';
import { HistoryReaders } from './state/history-readers.ts';
import { LiveState } from './state/live-state.ts';
import type { StateMachine } from './state/state-machine.ts';

/**
 * Parts are made from finished ones: the compiler refuses to read a field that has no value yet. A
 * function is given only where two parts need each other, and is called once the member runs.
 */
export class MemberCore {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly wal: Wal;
  /** What an operator should know of this member now. */
  readonly problems: Problems;
  readonly consensus: Consensus;
  readonly headers: HeaderSource;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly reads: ReadIndex;
  /** Proposes what members may not know yet. */
  readonly features: FeatureGate;
  /** Identifies callers and checks their permissions. */
  readonly access: Access;
  readonly audit: AuditLog | undefined;
  readonly leases: LeaseKeeper;
  /** Turns for work that reads or writes whole states, shared by all of it. */
  readonly slices: SliceQueue;
  readonly historyReaders: HistoryReaders;
  readonly #booted: Booted;
  readonly #live: LiveState;
  readonly #admission: PeerAdmission;
  readonly #tickListeners: (() => void)[] = [];
  #stopping = false;

  constructor(config: MemberConfig, runtime: Runtime, booted: Booted) {
    const { clock, logger } = runtime;
    const { memberId, incarnation } = booted.identity;
    const onFatal = (error: unknown): void => this.fatal(error);
    const appliedIndex = (): number => this.appliedIndex;
    this.config = config;
    this.runtime = runtime;
    this.memberId = memberId;
    this.wal = booted.wal;
    this.#booted = booted;
    this.problems = runtime.problems ?? new Problems({ clock, logger });
    this.historyReaders = new HistoryReaders(clock, () => this.watches.oldestMissed());
    const consensus = new Consensus({
      config,
      runtime,
      booted,
      onFatal,
      replica: {
        appliedIndex,
        mustBeKnown: (request) => this.features.check(request),
        apply: (entries) => this.#live.apply(entries),
        afterApply: () => this.#live.afterApply(),
        installSnapshot: (message) => this.#live.install(message),
        sendSnapshot: (message) => this.#live.send(message),
        firstNeeded: () => this.#live.firstNeeded,
        neededFrom: (index) => this.#live.neededFrom(index),
        neededRevision: () => this.historyReaders.report,
        onNeededRevision: (member, revision) => this.historyReaders.reported(member, revision),
        onTick: () => {
          this.#live.tick();
          this.historyReaders.tick();
          for (const listener of this.#tickListeners) listener();
        },
      },
    });
    this.consensus = consensus;
    const { headers, leadership, proposals, reads } = consensus;
    this.headers = headers;
    this.leadership = leadership;
    this.proposals = proposals;
    this.reads = reads;
    this.features = new FeatureGate({ memberId, runtime, reads, proposals, state: () => this.state });
    const agree = (request: InternalRaftRequest): Promise<void> => this.features.admit(request);
    this.access = accessOf({ config, runtime, reads, proposals, agree, appliedIndex, auth: () => this.state.auth });
    this.onTick(() => this.access.tick());
    this.audit = auditLogOf({ runtime, access: this.access, state: () => this.state });
    this.leases = new LeaseKeeper({
      config,
      runtime,
      consensus,
      access: this.access,
      state: () => this.#live.current,
      audit: this.audit,
    });
    this.slices = new SliceQueue(clock);
    this.#live = new LiveState({
      config,
      runtime: { ...runtime, onFatal },
      booted,
      consensus,
      authListener: this.access,
      pause: this.slices.turn,
      membersChanged: () => {
        this.#membersChanged();
        // A member that is founded learns only here that it is the one voter.
        consensus.leadWhenAlone();
      },
    });
    this.onTick(() => this.problems.report('snapshots', this.#live.transfer.problem));
    this.#admission = new PeerAdmission({
      memberId,
      incarnation,
      clock,
      logger,
      members: () => this.#live.current?.members,
      makeDurable: () => this.state.commits.commitDurably(),
      refusalsChanged: () => {
        if (this.isServing && !this.#stopping) this.#connectPeers();
      },
      onExpelled: (error) => {
        if (!this.#stopping) (runtime.onExpelled ?? runtime.onFatal)(error);
      },
    });
  }

  /**
   * Opens the state, connects to the peers and begins to take turns. `asked` answers what others
   * ask of a leader.
   */
  async run(asked: Pick<PeerHandler, 'promote' | 'join'>): Promise<void> {
    const { peers, logger } = this.runtime;
    const { backend, knownIndex } = this.#booted;
    this.#booted.knownIndex = undefined;
    await this.#live.open(backend, knownIndex);
    const { transfer } = this.#live;
    const parts = { core: this, consensus: this.consensus, admission: this.#admission, transfer, asked };
    await peers.start(this.#booted.identity, new PeerEvents(parts));
    this.#membersChanged();
    this.consensus.start();
    logger.info('member started', { name: this.config.name });
  }

  /**
   * Hands leadership over when leading, answers what waits, makes durable what was applied, closes
   * everything.
   */
  async stop(): Promise<void> {
    if (this.#stopping) return;
    await this.consensus.handOver.toAnyone();
    this.#stopping = true;
    this.consensus.refuse(new KvError('stopped'));
    this.leases.stop();
    await this.runtime.peers.stop();
    await this.consensus.node.stop();
    await this.runtime.listThreads?.close();
    await this.#live.close();
    await this.wal.close();
  }

  /**
   * The live state. Throws KvError while a received snapshot takes its place, and after the member
   * stopped.
   */
  get state(): StateMachine {
    const state = this.#live.current;
    if (state === undefined) throw new KvError(this.#stopping ? 'stopped' : 'leaderChanged');
    return state;
  }

  /** Watchers of the state; they outlive its replacement by a snapshot. */
  get watches(): WatchHub {
    return this.#live.watches;
  }

  /** Whether the state is open. */
  get isServing(): boolean {
    return this.#live.current !== undefined;
  }

  get stopping(): boolean {
    return this.#stopping;
  }

  /** Highest index whose effect a reader here sees. */
  get appliedIndex(): number {
    return this.#live.current?.applyLoop.appliedIndex ?? 0;
  }

  get isLearner(): boolean {
    return this.consensus.rawNode.learner;
  }

  /** Whether the cluster has no other member. */
  get isAlone(): boolean {
    return this.#live.current?.members.count === 1;
  }

  /** The member has caught up after its start: work that has waited for that may begin. */
  caughtUp(): void {
    this.#live.caughtUp();
  }

  /** Calls `listener` on every tick. */
  onTick(listener: () => void): void {
    this.#tickListeners.push(listener);
  }

  #membersChanged(): void {
    this.#connectPeers();
    this.#admission.membersChanged();
  }

  #connectPeers(): void {
    const others = this.namedMembers().filter((member) => member.id !== this.memberId);
    this.runtime.peers.setPeers(others.map(({ id, name, peerURLs }) => ({ id, name, urls: peerURLs })));
  }

  /**
   * The list of members, for logs and problems. One that never ran has told no name yet: this
   * member's settings may have it.
   */
  namedMembers(): Member[] {
    const names = new Map(this.config.initialCluster.map(({ name, peerUrls }) => [urlsKey(peerUrls), name]));
    return this.state.members
      .list()
      .map((member) => ({ ...member, name: member.name || (names.get(urlsKey(member.peerURLs)) ?? '') }));
  }

  /** The process must end; only the first call counts. */
  fatal(error: unknown): void {
    if (this.#stopping) return;
    this.#stopping = true;
    this.consensus.node.halt();
    this.runtime.onFatal(error);
  }
}

function urlsKey(urls: readonly string[]): string {
  return [...urls].sort().join();
}
