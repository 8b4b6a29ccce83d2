/**
 * Defines the type, default and help of every kvd flag. Flags shared with etcd 3.7 have the same
 * name, meaning and default, and every flag listed here is implemented. The field `dataDir`
 * corresponds to the flag `--data-dir` and the environment variable `KVD_DATA_DIR`.
 */
import type { FlagValues as ValuesOf } from '@quorate/base';
import { peerFinder } from '@quorate/runtime';
import { hostsProblem, originsProblem } from '@quorate/runtime/serving';
import { authFlags } from './auth-flags.ts';
import { parseFeatureGates } from './feature-gates.ts';
import { bool, choice, duration, type FlagSpec, int64, list, memberFlag, text, uint, urls } from './flag-kinds.ts';
import { FlagValueError, listParts, parseUint } from './go-values.ts';
import { securityFlags } from './security-flags.ts';

/** Log levels, from most to least verbose. */
export const logLevels = ['debug', 'info', 'warn', 'error', 'panic', 'fatal'] as const;
export type LogLevel = (typeof logLevels)[number];

const logLevel = choice('Logging', logLevels, 'Minimum log level: debug, info, warn, error, panic or fatal.', 'info');

/** Flags for the JSON gateway, the dashboard and HTTP access control. */
const gatewayFlags = {
  enableGrpcGateway: bool('Member', true, 'Serve the JSON gateway at /v3/ on the client ports.'),
  dashboard: choice(
    'Monitoring',
    ['client', 'metrics', 'off'],
    "Where to serve /dashboard: 'client' for --listen-client-urls, 'metrics' for --listen-metrics-urls (which then also serve the JSON gateway), or 'off'.",
  ),
  cors: {
    ...list(
      'Security',
      "Comma-separated origins of web pages that may use the HTTP API, in addition to the member's own (self). Other pages get 403. * allows all.",
    ),
    default: 'self',
    parse: checkedList(originsProblem),
  },
  hostWhitelist: {
    ...list(
      'Security',
      'Comma-separated host names allowed in HTTP requests without TLS. Others get 421. * allows all. A list with auto restricts only web pages, and also allows IP addresses, localhost and the hosts in the member URLs.',
    ),
    default: 'auto',
    parse: checkedList(hostsProblem),
  },
};

export const flagTable = {
  name: text('Member', 'default', 'Name that identifies this member in member lists and logs.'),
  dataDir: text('Member', '', 'Data directory. Defaults to <name>.kvd.'),
  walDir: text(
    'Member',
    '',
    'Separate directory for the write-ahead log. By default, the log is in the data directory.',
  ),
  snapshotCount: memberFlag('snapshotCount', uint, 'Member', 'Number of applied entries between Raft log compactions.'),
  snapshotCatchupEntries: memberFlag(
    'snapshotCatchUpEntries',
    uint,
    'Member',
    'Number of entries retained after a Raft log compaction, so that slow followers can catch up.',
  ),
  keptLogBytes: memberFlag(
    'keptLogBytes',
    int64,
    'Member',
    'Maximum size of the Raft log retained for an unavailable member, which receives a snapshot if it lags further. -1 uses the size of the store.',
  ),
  snapshotBytesPerSecond: memberFlag(
    'snapshotBytesPerSecond',
    uint,
    'Member',
    'Rate limit for sending a snapshot to another member, in bytes per second. 0 adapts the rate to the client load.',
  ),
  heartbeatInterval: memberFlag('heartbeatMs', uint, 'Member', 'Milliseconds between heartbeats from the leader.'),
  electionTimeout: memberFlag(
    'electionMs',
    uint,
    'Member',
    'Time without a heartbeat before a follower starts an election, in milliseconds.',
  ),
  initialElectionTickAdvance: memberFlag(
    'initialElectionTickAdvance',
    bool,
    'Member',
    'Shorten the first election timeout after startup, so that a leader is elected sooner.',
  ),
  listenPeerUrls: urls(
    'Member',
    'http://localhost:2380',
    'Comma-separated URLs on which to accept connections from other members.',
  ),
  listenClientUrls: urls(
    'Member',
    'http://localhost:2379',
    'Comma-separated URLs on which to serve gRPC and HTTP clients. Use unix:///path for a Unix socket, or unixs:///path for one with TLS.',
  ),
  listenClientHttpUrls: urls(
    'Member',
    '',
    'Comma-separated URLs on which to serve HTTP clients. If set, --listen-client-urls serves only gRPC.',
  ),
  quotaBackendBytes: memberFlag(
    'quotaBackendBytes',
    int64,
    'Member',
    'Storage quota in bytes. Exceeding it raises the NOSPACE alarm, which rejects writes. 0 means 2 GiB, and a negative value disables the quota.',
  ),
  backendBatchInterval: memberFlag(
    'backendBatchIntervalMs',
    duration,
    'Member',
    'Maximum delay before pending changes are committed to the store.',
  ),
  backendBatchLimit: memberFlag(
    'backendBatchLimit',
    uint,
    'Member',
    'Number of pending changes that triggers a commit to the store.',
  ),
  maxTxnOps: memberFlag('maxTxnOps', uint, 'Member', 'Limit on the number of operations in one transaction.'),
  maxRequestBytes: memberFlag(
    'maxRequestBytes',
    uint,
    'Member',
    'Size limit for a client request, in bytes. 0 selects the default.',
  ),
  rpcTransport: choice(
    'Member',
    ['h2', 'grpc-js'],
    "gRPC server for clients: the built-in 'h2', or 'grpc-js' for @grpc/grpc-js, which is slower.",
  ),
  maxConcurrentStreams: {
    group: 'Member',
    help: 'Limit on concurrent streams per client connection.',
    default: '4294967295',
    parse: (value: string) => parseUint(value, 0xffff_ffff),
    isNumber: true,
  },
  grpcKeepaliveMinTime: duration('Member', 5_000, 'Shortest interval allowed between keepalive pings from a client.'),
  grpcKeepaliveInterval: duration('Member', 7_200_000, 'Interval between keepalive pings to clients. 0 disables them.'),
  grpcKeepaliveTimeout: duration(
    'Member',
    20_000,
    'Time to wait for a keepalive ping acknowledgment before closing the connection.',
  ),
  initialAdvertisePeerUrls: urls(
    'Clustering',
    'http://localhost:2380',
    'Comma-separated URLs at which other members reach this member.',
  ),
  initialCluster: {
    ...text(
      'Clustering',
      '',
      'Initial cluster members, as comma-separated name=url pairs. Defaults to a single-member cluster: <name>=<initial-advertise-peer-urls>.',
    ),
    parse: (value: string) => value.trim(),
  },
  discoverySrv: text(
    'Clustering',
    '',
    'DNS domain whose SRV records list the initial members. Replaces --initial-cluster.',
  ),
  discoverySrvName: text(
    'Clustering',
    '',
    'Service name suffix for the --discovery-srv lookup: _etcd-server-<name>._tcp.',
  ),
  initialClusterState: memberFlag(
    'initialClusterState',
    (group, value, help) => choice(group, ['new', 'existing'], help, value),
    'Clustering',
    "'new' to create a cluster, 'existing' to join one. Ignored once the member has data.",
  ),
  initialClusterToken: memberFlag(
    'initialClusterToken',
    text,
    'Clustering',
    'Token from which cluster and member IDs are derived. Use a different one for each cluster that has the same configuration.',
  ),
  bootstrapExpect: uint(
    'Clustering',
    0,
    'Bootstrap a new cluster once this many members have discovered each other through --join. Start all of them with the same flags.',
  ),
  join: {
    ...list(
      'Clustering',
      'Comma-separated addresses of the other members, as host or host:port (default port 2380). One host name may resolve to all members.',
    ),
    parse: parseJoin,
  },
  rejoinAfterDataLoss: bool(
    'Clustering',
    false,
    'Rejoin the cluster automatically if this member has lost its data. It joins as a learner and is promoted once it has caught up.',
  ),
  autoPromote: memberFlag(
    'autoPromote',
    bool,
    'Clustering',
    'If this member was added as a learner, promote it to a voter once it has caught up.',
  ),
  advertiseClientUrls: urls(
    'Clustering',
    'http://localhost:2379',
    'Comma-separated URLs at which clients reach this member. Required if --listen-client-urls is set.',
  ),
  strictReconfigCheck: memberFlag(
    'strictReconfigCheck',
    bool,
    'Clustering',
    'Reject a membership change if the cluster would lose quorum as a result.',
  ),
  maxLearners: memberFlag('maxLearners', uint, 'Clustering', 'Limit on the number of learners in the cluster.'),
  forceNewCluster: memberFlag(
    'forceNewCluster',
    bool,
    'Clustering',
    'Start a new single-member cluster from the data of this member. Use it for disaster recovery after quorum is permanently lost.',
  ),
  rebuildStore: memberFlag(
    'rebuildStore',
    (group, value, help) => choice(group, ['no', 'damaged', 'yes'], help, value),
    'Clustering',
    "Rebuild the store at startup, from another member or a complete WAL: 'damaged' only if it is known to be corrupt, 'yes' always. With 'no', a member " +
      'with a corrupt store refuses to start.',
  ),
  exactlyOnce: memberFlag(
    'exactlyOnce',
    (group, value, help) => {
      const flag = choice(group, ['on', 'auto', 'off'], help, value);
      return { ...flag, parse: (given) => (flag.parse(given) === 'off' ? 'off' : 'on') };
    },
    'Clustering',
    "Let quorate clients retry writes safely, unless this is 'off'.",
  ),
  localReads: memberFlag(
    'localReads',
    bool,
    'Clustering',
    'Serve linearizable reads from local state under a read lease. Writes then wait for this member, and for up to ' +
      '600 ms if it fails.',
  ),
  preVote: memberFlag(
    'preVote',
    bool,
    'Clustering',
    'Run a pre-vote round before an election, so that a rejoining member cannot disrupt the leader.',
  ),
  ...securityFlags,
  ...authFlags,
  ...gatewayFlags,
  metrics: choice(
    'Monitoring',
    ['basic', 'extensive'],
    "Level of detail of the metrics: 'basic', or 'extensive' to add gRPC latency histograms.",
  ),
  listenMetricsUrls: urls(
    'Monitoring',
    '',
    'Comma-separated additional URLs on which to serve /metrics, /health, /livez and /readyz.',
  ),
  logLevel: {
    ...logLevel,
    // etcd's logger also accepts uppercase levels.
    parse: (given: string) => logLevel.parse(given.toLowerCase()),
  },
  logFormat: choice('Logging', ['json', 'console'], "Log format: 'json' or 'console'."),
  auditLogPath: text(
    'Logging',
    '',
    'Audit log file, or - for standard output. Records the user, client address, keys and result of each write that this member serves.',
  ),
  auditLogMaxsize: uint('Logging', 100, 'Size in megabytes at which the audit log is rotated. 0 disables rotation.'),
  auditLogMaxbackup: uint('Logging', 10, 'Number of rotated audit log files to retain. 0 retains all.'),
  logOutputs: {
    group: 'Logging',
    help: "Comma-separated log destinations: 'stdout', 'stderr' or file paths. 'default' means stderr.",
    default: 'default',
    parse: parseOutputs,
  },
  enableLogRotation: bool('Logging', false, 'Rotate the files in --log-outputs by size.'),
  logRotationConfigJson: text(
    'Logging',
    '',
    'Log rotation settings as JSON: maxsize (MiB, default 100), maxage (days), maxbackups, localtime and compress. By default, all rotated files are kept.',
  ),
  leaseCheckpoint: memberFlag(
    'leaseCheckpoint',
    bool,
    'Tuning',
    'Persist the remaining TTL of leases longer than 5 minutes, so that a leader change does not reset it.',
  ),
  warningApplyDuration: memberFlag(
    'warningApplyMs',
    duration,
    'Tuning',
    'Log a warning when applying entries takes longer than this.',
  ),
  autoCompactionMode: text(
    'Tuning',
    'periodic',
    "Unit of --auto-compaction-retention: 'periodic' for a duration, 'revision' for a number of revisions.",
  ),
  autoCompactionRetention: text(
    'Tuning',
    '0',
    "History retained by automatic compaction: a number of hours, a duration such as '5m', or a number of revisions. 0 disables it.",
  ),
  autoCompactionOnNospace: memberFlag(
    'compactOnNoSpace',
    bool,
    'Tuning',
    'When the store is close to its quota, compact the oldest history regardless of the retention settings instead of rejecting writes, and disarm the NOSPACE alarm once there is free space.',
  ),
  autoDefrag: memberFlag(
    'autoDefrag',
    (group, value, help) => choice(group, ['auto', 'on', 'off'], help, value),
    'Tuning',
    "Defragment the store in the background before partly empty pages exhaust its quota. 'auto' does so with --auto-compaction-on-nospace.",
  ),
  memoryBudgetBytes: memberFlag(
    'memoryBudgetBytes',
    int64,
    'Tuning',
    'Memory that overload protection keeps the member within, in bytes. 0 follows the free memory of a container with a limit, and a negative value disables the protection.',
  ),
  compactionBatchLimit: memberFlag(
    'compactionBatchLimit',
    uint,
    'Tuning',
    'Limit on the number of revisions deleted per compaction batch.',
  ),
  compactionSleepInterval: memberFlag('compactionSleepMs', duration, 'Tuning', 'Delay between compaction batches.'),
  watchProgressNotifyInterval: memberFlag(
    'watchProgressIntervalMs',
    duration,
    'Tuning',
    'Interval between progress notifications for idle watches that request them.',
  ),
  featureGates: {
    group: 'Tuning',
    help:
      'Comma-separated name=bool pairs. CompactHashCheck, InitialCorruptCheck and LeaseCheckpoint match ' +
      '--compact-hash-check-enabled, --initial-corrupt-check and --lease-checkpoint. FastLeaseKeepAlive renews a lease ' +
      'without waiting for committed entries to be applied, even if one of them revokes it. SetMemberLocalAddr uses ' +
      'the address in --initial-advertise-peer-urls as the source address of peer connections. LeaseCheckpointPersist, ' +
      'PriorityRequest and TxnModeWriteWithSharedBuffer are always enabled. StopGRPCServiceOnDefrag has no effect, ' +
      'because members keep serving during defragmentation.',
    default: '',
    parse: parseFeatureGates,
  },
  initialCorruptCheck: memberFlag(
    'initialCorruptCheck',
    bool,
    'Tuning',
    'Check for data corruption at startup, by comparing with the other members before serving clients.',
  ),
  corruptCheckTime: memberFlag(
    'corruptCheckMs',
    duration,
    'Tuning',
    'Interval at which the leader checks for corruption by comparing the data of all members. 0 disables the check.',
  ),
  compactHashCheckEnabled: memberFlag(
    'compactHashCheck',
    bool,
    'Tuning',
    'Hash the data at every compaction, and have the leader compare the hashes of all members.',
  ),
  compactHashCheckTime: memberFlag(
    'compactHashCheckMs',
    duration,
    'Tuning',
    'Interval at which the leader compares compaction hashes.',
  ),
  scrubInterval: memberFlag(
    'scrubIntervalMs',
    duration,
    'Tuning',
    'Delay between background scrubs, which read the entire store to detect corruption. 0 disables them.',
  ),
  scrubRateBytes: memberFlag(
    'scrubBytesPerSecond',
    uint,
    'Tuning',
    'Read rate of the background scrub, in bytes per second.',
  ),
  walSegmentBytes: memberFlag(
    'walSegmentBytes',
    uint,
    'Tuning',
    'Size of each preallocated write-ahead log segment, in bytes.',
  ),
} as const satisfies Readonly<Record<string, FlagSpec<unknown>>>;

/** Parsed values of all flags. Durations are in milliseconds. */
export type FlagValues = ValuesOf<typeof flagTable>;

/** Deprecated etcd 3.5 flag names, which still work and log a warning. */
export const oldNames: Readonly<Record<string, keyof FlagValues>> = {
  'experimental-max-learners': 'maxLearners',
  'experimental-snapshot-catchup-entries': 'snapshotCatchupEntries',
  'experimental-enable-lease-checkpoint': 'leaseCheckpoint',
  'experimental-warning-apply-duration': 'warningApplyDuration',
  'experimental-compaction-batch-limit': 'compactionBatchLimit',
  'experimental-compaction-sleep-interval': 'compactionSleepInterval',
  'experimental-initial-corrupt-check': 'initialCorruptCheck',
  'experimental-corrupt-check-time': 'corruptCheckTime',
  'experimental-compact-hash-check-enabled': 'compactHashCheckEnabled',
  'experimental-compact-hash-check-time': 'compactHashCheckTime',
  'experimental-watch-progress-notify-interval': 'watchProgressNotifyInterval',
  'experimental-peer-skip-client-san-verification': 'peerSkipClientSanVerification',
};

/** Returns the environment variable for a flag, such as `KVD_DATA_DIR` for `data-dir`. */
export function environmentName(flag: string): string {
  return `KVD_${flag.toUpperCase().replaceAll('-', '_')}`;
}

function parseJoin(given: string): readonly string[] {
  const addresses = listParts(given);
  try {
    peerFinder(addresses, 'http');
  } catch (error) {
    throw new FlagValueError((error as Error).message);
  }
  return addresses;
}

function parseOutputs(given: string): readonly string[] {
  const outputs = listParts(given).map((output) => (output === 'default' ? 'stderr' : output));
  if (outputs.length === 0) throw new FlagValueError('invalid value; must be stdout, stderr or file paths');
  if (outputs.includes('systemd/journal')) throw new FlagValueError('systemd/journal is not supported, use stderr');
  return [...new Set(outputs)];
}

function checkedList(
  problemOf: (entries: readonly string[]) => string | undefined,
): (text: string) => readonly string[] {
  return (text) => {
    const entries = listParts(text);
    const problem = problemOf(entries);
    if (problem !== undefined) throw new FlagValueError(problem);
    return entries;
  };
}
