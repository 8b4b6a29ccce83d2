/**
 * A member of a cluster (`Member`), with all its services. It knows the world only through its
 * Runtime, so a program on Node.js and the simulator run the very same member.
 */
import { release } from '@quorate/apply';
import type { AuthStore } from '@quorate/auth';
import type { Problems } from '@quorate/base';
import { AlarmType, MemberAttributesSet, type ResponseHeader } from '@quorate/proto';
import { Quota } from '@quorate/quota';
import type { ServerCall } from '@quorate/rpc';
import type { AuditLog } from './audit/audit-log.ts';
import type { Access } from './auth/access.ts';
import { type MemberConfig, requestTimeoutMs } from './config.ts';
import type { Leadership } from './consensus/leadership.ts';
import type { ReadIndex } from './consensus/read-index.ts';
import type { HeaderSource } from './consensus/response-header.ts';
import { MemberCore } from './core.ts';
import { StoreChecks } from './corruption/store-checks.ts';
import { JoinServer } from './forming/join-server.ts';
import { promoteWhenLevel, type SelfPromotion } from './forming/self-promotion.ts';
import { LeaseServer } from './leases/lease-server.ts';
import { ClusterServer } from './membership/cluster-server.ts';
import { ClusterVersion } from './membership/cluster-version.ts';
import { DowngradeServer } from './membership/downgrade-server.ts';
import type { FeatureGate } from './membership/feature-gate.ts';
import { publish } from './membership/publish.ts';
import type { PeerIdentity } from './peers/peer-transport.ts';
import { activeAlarm } from './problems/active-alarm.ts';
import { MemberWatch } from './problems/member-watch.ts';
import type { Runtime } from './runtime.ts';
import { AuthServer } from './services/auth-server.ts';
import { ElectionServer } from './services/election-server.ts';
import { KvServer } from './services/kv-server.ts';
import { LocalCaller } from './services/local-caller.ts';
import { LockServer } from './services/lock-server.ts';
import { MaintenanceServer } from './services/maintenance-server.ts';
import { RecipeClient } from './services/recipe-client.ts';
import { keyServices } from './services/services.ts';
import { WatchServer } from './services/watch-server.ts';
import { boot } from './start/bootstrap.ts';
import { autoCompact } from './state/auto-compactor.ts';
import { keepsAllHistory, LegacyHistoryWarning } from './state/legacy-history.ts';
import { PastRevisions, type RevisionNote } from './state/past-revisions.ts';
import type { SpaceGate } from './state/space-gate.ts';
import { keepSpace } from './state/space-keeping.ts';
import { programAdvice, SpaceWatch } from './state/space-watch.ts';
import type { StateMachine } from './state/state-machine.ts';

export class Member {
  readonly identity: PeerIdentity;
  readonly config: MemberConfig;
  readonly kv: KvServer;
  readonly leases: LeaseServer;
  readonly watch: WatchServer;
  /** Calls the three services above from this process. */
  readonly local: LocalCaller;
  readonly locks: LockServer;
  readonly elections: ElectionServer;
  readonly cluster: ClusterServer;
  readonly auth: AuthServer;
  /** Identifies callers and checks their permissions. */
  readonly access: Access;
  readonly maintenance: MaintenanceServer;
  /** How full the store is. */
  readonly space: SpaceWatch;
  readonly downgrades: DowngradeServer;
  readonly #core: MemberCore;
  readonly #recipes: RecipeClient;
  readonly #stopAutoCompaction: () => void;
  readonly #checks: StoreChecks;
  readonly #past: PastRevisions;
  readonly #gate: SpaceGate;
  readonly #legacyHistory: LegacyHistoryWarning;
  #promotion: SelfPromotion | undefined;

  /**
   * Starts from what the disk holds (or creates it), connects to the peers and takes part in raft.
   * Resolves when the member runs; {@link published} resolves when the cluster knows its name and
   * client URLs. Throws StartError for wrong settings, and CorruptionError when the disk
   * contradicts itself.
   */
  static async start(config: MemberConfig, runtime: Runtime): Promise<Member> {
    const booted = await boot(config, runtime);
    const core = new MemberCore(config, runtime, booted);
    const member = new Member(core, booted.identity);
    const joins = new JoinServer(core, member.cluster);
    await core.run({ promote: (id) => member.cluster.promoteHere(id), join: (ask) => joins.join(ask) });
    member.#legacyHistory.check();
    try {
      await member.#checks.start();
      member.#promotion = await promoteWhenLevel(core, member.cluster);
    } catch (error) {
      await member.stop();
      throw error;
    }
    return member;
  }

  private constructor(core: MemberCore, identity: PeerIdentity) {
    const { config, runtime, headers, leadership, proposals, reads, access, historyReaders } = core;
    const { clock, logger, meter, peers, random, passwords, tokenSigner: signer, listThreads } = runtime;
    const { bcryptCost, electionMs, maxRequestBytes, maxTxnOps, warningApplyMs } = config;
    this.#core = core;
    this.identity = identity;
    this.config = config;
    this.access = access;
    const quota = new Quota({ limitBytes: config.quotaBackendBytes, logger, meter });
    const space = keepSpace(core, quota, historyReaders);
    this.#gate = space;
    const state = (): StateMachine => core.state;
    const calls = { clock, logger, meter, random, headers, leadership, proposals, reads, access, state };
    this.kv = new KvServer({ ...calls, space, historyReaders, maxTxnOps, warningApplyMs, listThreads });
    const timeoutMs = requestTimeoutMs(config);
    this.leases = new LeaseServer({ ...calls, keeper: core.leases, peers, space, electionMs, timeoutMs });
    const { watchProgressIntervalMs: progressIntervalMs } = config;
    this.watch = new WatchServer({ ...calls, hub: core.watches, maxRequestBytes, progressIntervalMs });
    const keys = keyServices({ kv: this.kv, leases: this.leases, watch: this.watch });
    this.local = new LocalCaller(clock, keys);
    const callerFor = (call: ServerCall) => (access.isOn ? new LocalCaller(clock, keys, call) : undefined);
    this.#recipes = new RecipeClient(this.local, callerFor);
    this.locks = new LockServer(this.#recipes);
    this.elections = new ElectionServer(this.#recipes);
    this.cluster = new ClusterServer(core);
    this.maintenance = new MaintenanceServer(core, quota.limitBytes);
    const propose: FeatureGate['propose'] = (request, caller) => core.features.propose(request, caller);
    this.downgrades = new DowngradeServer({ ...calls, propose });
    const header = (): ResponseHeader => headers.header(core.state.store.currentRevision);
    const auth = (): AuthStore => core.state.auth;
    this.auth = new AuthServer({ ...calls, auth, bcryptCost, header, passwords, propose, signer });
    access.onNarrowed(() => {
      this.watch.endForbidden();
      if (access.isOn) this.#recipes.endNameless();
    });
    const version = new ClusterVersion(core);
    core.onTick(() => version.tick());
    this.space = watchSpace(core, quota);
    const { kv, maintenance, watch, leases } = this;
    watchProblems({ core, kv, maintenance, watch, leases, space: this.space });
    this.#stopAutoCompaction = startAutoCompaction(core, this.kv);
    this.#legacyHistory = new LegacyHistoryWarning(core);
    this.#checks = new StoreChecks(core);
    this.#past = notePastRevisions(core);
  }

  /** What an operator should know of this member now. */
  get problems(): Problems {
    return this.#core.problems;
  }

  /** Which revision was the newest one when, oldest first. */
  get pastRevisions(): readonly RevisionNote[] {
    return this.#past.notes;
  }

  get audit(): AuditLog | undefined {
    return this.#core.audit;
  }

  get leadership(): Leadership {
    return this.#core.leadership;
  }

  get headers(): HeaderSource {
    return this.#core.headers;
  }

  /** Linearizable reads: confirm() before reading {@link state}. */
  get reads(): ReadIndex {
    return this.#core.reads;
  }

  /**
   * The live state. Throws KvError while a received snapshot takes its place, and after the member
   * stopped.
   */
  get state(): StateMachine {
    return this.#core.state;
  }

  /**
   * Whether the state is open: false while a received snapshot takes its place, and after the
   * member stopped.
   */
  get isServing(): boolean {
    return this.#core.isServing;
  }

  /** Highest index whose effect a reader here sees. */
  get appliedIndex(): number {
    return this.#core.appliedIndex;
  }

  /**
   * As decided by the cluster, `3.6.0`; undefined before the first decision, and while a received
   * snapshot takes its place.
   */
  get clusterVersion(): string | undefined {
    return this.#core.isServing ? this.#core.state.members.clusterVersion : undefined;
  }

  get isLearner(): boolean {
    return this.#core.isLearner;
  }

  /** Whether the cluster has no other member. */
  get isAlone(): boolean {
    return this.#core.isAlone;
  }

  /**
   * Proposes this member's name and client URLs until the cluster has them, then resolves: the
   * point at which etcd opens its client port. Resolves early when the member stops. `onWait` is
   * told what is missing when that takes long, every five seconds.
   */
  async published(onWait?: (missing: 'leader' | 'data') => void): Promise<void> {
    const core = this.#core;
    const { memberId, incarnation } = this.identity;
    const clientUrls = [...this.config.advertiseClientUrls];
    await publish({
      clock: core.runtime.clock,
      // Its name, and what else of the settings is an attribute.
      attributes: MemberAttributesSet.create({ ...this.config, memberId, clientUrls, incarnation }),
      leadership: core.leadership,
      features: core.features,
      reads: core.reads,
      isStored: (attributes) => core.state.members.hasAttributes(attributes),
      timeoutMs: requestTimeoutMs(this.config),
      stopping: () => core.stopping,
      onTick: (listener) => core.onTick(listener),
      logger: core.runtime.logger,
      onWait,
    });
    core.caughtUp();
    this.#legacyHistory.check();
  }

  /**
   * Resolves when a learner that is to vote as soon as it is level does so, and at once for all
   * other members. Until then, it refuses most calls.
   */
  async promoted(): Promise<void> {
    await this.#promotion?.done;
  }

  /**
   * Resolves when the rows of all compactions are gone here, and with them a NOSPACE alarm that
   * ends by itself. Throws KvError when the member stopped.
   */
  compacted(): Promise<void> {
    return this.#gate.settled();
  }

  /**
   * Ends what would not end by itself, watches and those who wait for a lock or an election: their
   * clients go on elsewhere.
   */
  endStreams(): void {
    // First those who wait: they would begin another watch.
    this.#recipes.stop();
    this.watch.stop();
  }

  /**
   * Hands leadership over when leading, answers what waits, writes what was applied and closes
   * everything. The data can be opened again as soon as this resolves.
   */
  stop(): Promise<void> {
    this.#checks.stop();
    this.endStreams();
    this.#stopAutoCompaction();
    this.#gate.stop();
    return this.#core.stop();
  }
}

/** Returns what ends it. */
function startAutoCompaction(core: MemberCore, kv: KvServer): () => void {
  const { config, runtime, leadership } = core;
  if (config.autoCompaction === undefined) return () => undefined;
  return autoCompact(config.autoCompaction, {
    clock: runtime.clock,
    logger: runtime.logger,
    isLeader: () => leadership.isLeader && !keepsAllHistory(core),
    currentRevision: () => (core.isServing ? core.state.store.currentRevision : undefined),
    compact: (request, reply) => kv.compact(request, reply),
  });
}

function watchSpace(core: MemberCore, quota: Quota): SpaceWatch {
  const { meter, spaceNotices } = core.runtime;
  const { logger, advice } = spaceNotices ?? { logger: core.runtime.logger, advice: programAdvice };
  const watch = new SpaceWatch({ quota, logger, meter, advice, compactsForRoom: core.config.compactOnNoSpace });
  core.onTick(() => {
    if (!core.isServing) return;
    const { alarms, backend, store } = core.state;
    watch.look({
      inUseBytes: backend.sizeInUseBytes(),
      historyBytes: store.historyBytes,
      revision: store.currentRevision,
      isAlarmed: alarms.any(AlarmType.NOSPACE),
      isCompacting: store.isCompacting,
    });
  });
  return watch;
}

interface Watched extends Pick<Member, 'kv' | 'maintenance' | 'watch' | 'leases' | 'space'> {
  readonly core: MemberCore;
}

/** Tells the operator what is wrong with the member, or with its clients. */
function watchProblems({ core, kv, maintenance, watch, leases, space }: Watched): void {
  const { memberId, runtime, problems, leadership, wal } = core;
  const { clock, meter, peers } = runtime;
  const watching = new MemberWatch({
    memberId,
    clock,
    meter,
    problems,
    peers,
    wal,
    leader: () => leadership.leader,
    members: () => core.namedMembers(),
    watches: watch.load,
    leases: leases.load,
    tickMs: core.config.heartbeatMs,
  });
  core.onTick(() => {
    if (!core.isServing) return;
    watching.tick();
    const { alarms, store } = core.state;
    problems.report('alarm', activeAlarm(alarms, { ...space.report, isCompacting: store.isCompacting }));
    problems.report('reads', kv.expensiveReads);
    problems.report('backups', maintenance.unfinishedBackup);
  });
  const labels = { version: runtime.release?.version ?? release.version };
  meter.gauge({ name: 'quorate_version', help: 'Which version of kvd is running.', labels }).set(1);
  const leaseGauge = { name: 'quorate_leases', help: 'Leases that exist.' };
  meter.observedGauge(leaseGauge, () => (core.isServing ? leases.load.count : 0));
}

function notePastRevisions(core: MemberCore): PastRevisions {
  const { clock, meter, pastRevisions } = core.runtime;
  const past = new PastRevisions(meter, pastRevisions);
  core.onTick(() => {
    if (core.isServing) past.note(clock.wallMs(), core.state.store.currentRevision);
  });
  return past;
}
