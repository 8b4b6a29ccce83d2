/**
 * The settings of a member with their defaults; the flags that set them:
 * `kvd/src/flags/flag-table.ts`. Every field names the etcd flag it mirrors; defaults are etcd
 * 3.6's.
 */

import { segmentSizeDefault } from '@quorate/wal';

/** One member of the initial cluster: a name and where its peers reach it. */
export interface InitialMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
  /** Of its data directory, where the founders agreed on it. */
  readonly incarnation?: bigint;
}

/** How a member without data finds its cluster by itself. */
export interface FormingSettings {
  /** `--bootstrap-expect`: members that found a cluster together; 0: this one founds none. */
  readonly expected: number;
  /** `--rejoin-after-data-loss`: whether it takes the place of its former self. */
  readonly rejoins: boolean;
  /** `--initial-cluster` lists the initial members, so the cluster ID follows etcd's rule. */
  readonly isStatic?: boolean;
}

/** `--auto-compaction-mode` and `--auto-compaction-retention`: how much history stays. */
export type AutoCompaction =
  | {
      readonly mode: 'periodic';
      readonly periodMs: number;
      /**
       * Replaced and deleted values that may be kept, whatever the period: beyond it the oldest go
       * at once, down to half of it. Default: any number.
       */
      readonly versionsMax?: number | undefined;
      /** The same for their bytes. */
      readonly versionBytesMax?: number | undefined;
    }
  | { readonly mode: 'revision'; readonly revisions: number };

export interface MemberConfig {
  /** `--name` */
  readonly name: string;
  /**
   * `--initial-cluster`: all founding members, this one included. Read only when the member has no
   * data yet.
   */
  readonly initialCluster: readonly InitialMember[];
  /**
   * `--initial-cluster-state`: `existing` takes the cluster's and the own id from the members that
   * run. Read only when the member has no data yet.
   */
  readonly initialClusterState: 'new' | 'existing';
  /**
   * Undefined: `initialCluster` names all members. Otherwise it has this one alone, and the others
   * are found at Runtime.findPeers. Read only when the member has no data yet.
   */
  readonly forming: FormingSettings | undefined;
  /** `--auto-promote`: whether this member becomes a voter as soon as it is level. */
  readonly autoPromote: boolean;
  /** `--initial-cluster-token`: goes into the member and cluster ids. */
  readonly initialClusterToken: string;
  /** `--advertise-client-urls`: published through the log for clients to find. */
  readonly advertiseClientUrls: readonly string[];
  /** `--heartbeat-interval`: one raft tick, in milliseconds. */
  readonly heartbeatMs: number;
  /** `--election-timeout` in milliseconds; at least five heartbeats. */
  readonly electionMs: number;
  /** `--pre-vote` */
  readonly preVote: boolean;
  /**
   * `--initial-election-tick-advance`: start just before the first election instead of waiting a
   * whole time-out.
   */
  readonly initialElectionTickAdvance: boolean;
  /** `--snapshot-count`: applied entries between two compactions of the log. */
  readonly snapshotCount: number;
  /** `--snapshot-catchup-entries`: entries kept behind a compaction for slow followers. */
  readonly snapshotCatchUpEntries: number;
  /**
   * `--snapshot-bytes-per-second`: most bytes a second that one snapshot is sent to another member
   * with; 0: as many as callers bear.
   */
  readonly snapshotBytesPerSecond: number;
  /**
   * `--kept-log-bytes`: most bytes of the log that are kept for a member that is away; negative: as
   * many as the store has.
   */
  readonly keptLogBytes: number;
  /** Most bytes of entries kept in memory behind the applied index, whatever their number. */
  readonly logWindowBytesMax: number;
  /**
   * `--quota-backend-bytes`: 0 means the default of package quota, 2 GiB; negative switches the
   * quota off.
   */
  readonly quotaBackendBytes: number;
  /** `--max-txn-ops` */
  readonly maxTxnOps: number;
  /** `--max-request-bytes`: largest encoded request that is proposed. */
  readonly maxRequestBytes: number;
  /** `--backend-batch-interval` in milliseconds. */
  readonly backendBatchIntervalMs: number;
  /** `--backend-batch-limit` in staged operations. */
  readonly backendBatchLimit: number;
  /** `--compaction-batch-limit`: rows removed in one slice. */
  readonly compactionBatchLimit: number;
  /** `--compaction-sleep-interval` in milliseconds. */
  readonly compactionSleepMs: number;
  /** Undefined: history is compacted only on request. */
  readonly autoCompaction: AutoCompaction | undefined;
  /**
   * Whether `autoCompaction` is only a default, which does not apply to a cluster that was upgraded
   * from a release before 0.5.0.
   */
  readonly keepsLegacyHistory: boolean;
  /**
   * `--auto-compaction-on-nospace`: whether history is forgotten, however much of it is to be kept,
   * before the quota refuses a write.
   */
  readonly compactOnNoSpace: boolean;
  /**
   * Whether this member takes its NOSPACE alarm back once there is room; set with
   * `--auto-compaction-on-nospace`.
   */
  readonly disarmNoSpace: boolean;
  /**
   * `--lease-checkpoint`: whether what is left of long leases outlives the leader that counts it.
   */
  readonly leaseCheckpoint: boolean;
  /**
   * `--feature-gates=FastLeaseKeepAlive=true`: whether the leader renews leases while it has still
   * to apply committed requests. It may then renew one that was revoked a moment before.
   */
  readonly fastLeaseKeepAlive: boolean;
  /**
   * `--watch-progress-notify-interval` in milliseconds: how often idle watches that asked for it
   * get a progress response.
   */
  readonly watchProgressIntervalMs: number;
  /**
   * `--strict-reconfig-check`: whether changes of members are refused that could leave the cluster
   * without a quorum.
   */
  readonly strictReconfigCheck: boolean;
  /** `--max-learners`: learners there may be at a time. */
  readonly maxLearners: number;
  /** `--force-new-cluster`: go on alone, without the members there were. */
  readonly forceNewCluster: boolean;
  /**
   * `--rebuild-store`: whether the state of another member takes the place of the own store at this
   * start: `no` refuses a store that was found damaged, `damaged` rebuilds such a one, `yes`
   * rebuilds whatever is there.
   */
  readonly rebuildStore: 'no' | 'damaged' | 'yes';
  /**
   * `--feature-gates=InitialCorruptCheck=true`: whether to compare this member with the others
   * before it serves.
   */
  readonly initialCorruptCheck: boolean;
  /**
   * `--corrupt-check-time` in milliseconds: how often the leader compares all members; 0 means
   * never.
   */
  readonly corruptCheckMs: number;
  /**
   * `--feature-gates=CompactHashCheck=true`: whether members keep hashes of compactions, and the
   * leader compares them.
   */
  readonly compactHashCheck: boolean;
  /** `--compact-hash-check-time` in milliseconds. */
  readonly compactHashCheckMs: number;
  /**
   * `--scrub-interval` in milliseconds: the pause between two searches of the store for damage; 0
   * means none.
   */
  readonly scrubIntervalMs: number;
  /** `--scrub-rate-bytes`: how many bytes a search reads in a second. */
  readonly scrubBytesPerSecond: number;
  /** `--warning-apply-duration` in milliseconds: an apply step that takes longer is logged. */
  readonly warningApplyMs: number;
  /**
   * Milliseconds of a turn that an entry may take which changes very many keys; 0 for a single
   * step. It goes on on the next turn.
   */
  readonly applySliceMs: number;
  /** Keys in one step of such an entry. */
  readonly applySliceKeys: number;
  /** `--auth-token-ttl` in seconds: how long a simple token is good for after its last use. */
  readonly authTokenTtlSeconds: number;
  /** `--client-cert-auth`: whether a caller's certificate names its user where it has no token. */
  readonly clientCertAuth: boolean;
  /** `--bcrypt-cost` */
  readonly bcryptCost: number;
  /** Size of a WAL segment in bytes. */
  readonly walSegmentBytes: number;
  /**
   * Versions of keys from which on a member writes down its index: fewer are read as soon from the
   * store.
   */
  readonly indexFileVersionsMin: number;
}

/** etcd's defaults; name and cluster have none that fit two members. */
export const memberDefaults: Omit<MemberConfig, 'name' | 'initialCluster' | 'advertiseClientUrls'> = {
  initialClusterState: 'new',
  forming: undefined,
  autoPromote: false,
  initialClusterToken: 'etcd-cluster',
  heartbeatMs: 100,
  electionMs: 1000,
  preVote: true,
  initialElectionTickAdvance: true,
  snapshotCount: 10_000,
  snapshotCatchUpEntries: 5_000,
  snapshotBytesPerSecond: 0,
  keptLogBytes: -1,
  logWindowBytesMax: 64 * 1024 * 1024,
  quotaBackendBytes: 0,
  maxTxnOps: 128,
  maxRequestBytes: 1_572_864,
  backendBatchIntervalMs: 100,
  backendBatchLimit: 10_000,
  compactionBatchLimit: 1_000,
  compactionSleepMs: 10,
  autoCompaction: undefined,
  keepsLegacyHistory: false,
  compactOnNoSpace: false,
  disarmNoSpace: false,
  leaseCheckpoint: true,
  fastLeaseKeepAlive: false,
  watchProgressIntervalMs: 600_000,
  strictReconfigCheck: true,
  maxLearners: 1,
  forceNewCluster: false,
  rebuildStore: 'no',
  initialCorruptCheck: false,
  corruptCheckMs: 0,
  compactHashCheck: false,
  compactHashCheckMs: 60_000,
  scrubIntervalMs: 30_000,
  scrubBytesPerSecond: 2 * 1024 * 1024,
  warningApplyMs: 100,
  applySliceMs: 4,
  applySliceKeys: 500,
  authTokenTtlSeconds: 300,
  clientCertAuth: false,
  bcryptCost: 10,
  walSegmentBytes: segmentSizeDefault,
  indexFileVersionsMin: 10_000,
};

/**
 * How long a proposal or a linearizable read may take: etcd's ReqTimeout, 5 s + 2 election
 * time-outs.
 */
export function requestTimeoutMs(config: Pick<MemberConfig, 'electionMs'>): number {
  return 5_000 + 2 * config.electionMs;
}
