/**
 * Defines every flag of kvd: its type, default and help; where a flag sets the member, its default
 * is in `server/src/config.ts`. Names, meanings and defaults are etcd 3.7's where etcd has the
 * flag; a flag that is listed works. The name on the command line is the field's name with dashes
 * (`--data-dir`), the environment variable is in capitals behind `KVD_` (`KVD_DATA_DIR`).
 */
import type { FlagValues as ValuesOf } from '@quorate/base';
import { peerFinder } from '@quorate/runtime';
import { authFlags } from './auth-flags.ts';
import { parseFeatureGates } from './feature-gates.ts';
import {
  bool,
  choice,
  duration,
  type FlagSpec,
  int64,
  list,
  ofMember,
  orDefault,
  text,
  uint,
  urls,
} from './flag-kinds.ts';
import { gatewayFlags } from './gateway-flags.ts';
import { FlagValueError, listParts, parseUint } from './go-values.ts';
import { securityFlags } from './security-flags.ts';

/** From the most to the least that is written. */
export const logLevels = ['debug', 'info', 'warn', 'error', 'panic', 'fatal'] as const;
export type LogLevel = (typeof logLevels)[number];

const logLevel = choice(
  'Logging',
  logLevels,
  'Minimum level of log messages: debug, info, warn, error, panic or fatal.',
  'info',
);

export const flagTable = {
  name: { ...text('Member', 'default', 'Human-readable name for this member.'), member: 'name' },
  dataDir: text('Member', '', 'Path to the data directory; <name>.kvd when empty.'),
  walDir: text(
    'Member',
    '',
    'Path to a separate directory for the write-ahead log; inside the data directory when empty.',
  ),
  snapshotCount: ofMember(
    'snapshotCount',
    orDefault(uint),
    'Member',
    'Number of applied entries after which the raft log is compacted.',
  ),
  snapshotCatchupEntries: ofMember(
    'snapshotCatchUpEntries',
    orDefault(uint),
    'Member',
    'Number of entries that a compaction of the raft log keeps, so that slow followers can catch up.',
  ),
  keptLogBytes: ofMember(
    'keptLogBytes',
    int64,
    'Member',
    'Maximum size of the log that is kept for a member that is away; when more is missing, it is sent a snapshot. -1 keeps as much as the store has.',
  ),
  snapshotBytesPerSecond: ofMember(
    'snapshotBytesPerSecond',
    uint,
    'Member',
    'Maximum rate of sending a snapshot to another member, in bytes per second; 0 adapts the rate to the client load.',
  ),
  heartbeatInterval: ofMember('heartbeatMs', uint, 'Member', 'Time (in milliseconds) of a heartbeat interval.'),
  electionTimeout: ofMember('electionMs', uint, 'Member', 'Time (in milliseconds) for an election to time out.'),
  initialElectionTickAdvance: ofMember(
    'initialElectionTickAdvance',
    bool,
    'Member',
    'Fast-forward the election timer at boot, so that the first election starts sooner.',
  ),
  listenPeerUrls: urls('Member', 'http://localhost:2380', 'List of URLs to listen on for peer traffic.'),
  listenClientUrls: urls(
    'Member',
    'http://localhost:2379',
    'List of URLs to listen on for client traffic, gRPC and HTTP; unix:///path is a Unix socket, unixs:///path one with TLS.',
  ),
  listenClientHttpUrls: urls(
    'Member',
    '',
    'List of URLs to listen on for HTTP client traffic. When set, --listen-client-urls serves only gRPC.',
  ),
  quotaBackendBytes: ofMember(
    'quotaBackendBytes',
    int64,
    'Member',
    'Size limit of the store in bytes; above it the NOSPACE alarm is raised and writes are refused. 0 means 2 GiB, a negative number no limit.',
  ),
  backendBatchInterval: ofMember(
    'backendBatchIntervalMs',
    orDefault(duration),
    'Member',
    'Maximum time before pending changes are committed to the store.',
  ),
  backendBatchLimit: ofMember(
    'backendBatchLimit',
    orDefault(uint),
    'Member',
    'Maximum number of pending changes before they are committed to the store.',
  ),
  maxTxnOps: ofMember('maxTxnOps', uint, 'Member', 'Maximum number of operations in a transaction.'),
  maxRequestBytes: ofMember('maxRequestBytes', uint, 'Member', 'Maximum size of a client request in bytes.'),
  maxConcurrentStreams: {
    group: 'Member',
    help: 'Maximum number of concurrent streams on one client connection.',
    default: '4294967295',
    parse: (value: string) => parseUint(value, 0xffff_ffff),
    isNumber: true,
  },
  grpcKeepaliveMinTime: duration('Member', 5_000, 'Minimum interval that a client must wait between two pings.'),
  grpcKeepaliveInterval: duration(
    'Member',
    7_200_000,
    'Interval of server-to-client pings, which check that a connection is alive (0 to disable).',
  ),
  grpcKeepaliveTimeout: duration(
    'Member',
    20_000,
    'Time to wait for the answer to a ping before the connection is closed.',
  ),
  initialAdvertisePeerUrls: urls(
    'Clustering',
    'http://localhost:2380',
    "List of this member's peer URLs to advertise to the rest of the cluster.",
  ),
  initialCluster: {
    ...text(
      'Clustering',
      '',
      'Initial members of the cluster as name=url,…; when empty, this member alone: <name>=<initial-advertise-peer-urls>.',
    ),
    parse: (value: string) => value.trim(),
  },
  discoverySrv: text(
    'Clustering',
    '',
    'DNS domain whose SRV records list the initial members, instead of --initial-cluster.',
  ),
  discoverySrvName: text(
    'Clustering',
    '',
    'Suffix of the service name in these SRV records: _etcd-server-<name>._tcp.',
  ),
  initialClusterState: ofMember(
    'initialClusterState',
    (group, value, help) => choice(group, ['new', 'existing'], help, value),
    'Clustering',
    "'new' to create a cluster, 'existing' to join one. Ignored once the member has data.",
  ),
  initialClusterToken: ofMember(
    'initialClusterToken',
    text,
    'Clustering',
    'Token that makes the IDs of the cluster and its members unique, even among clusters with the same configuration.',
  ),
  bootstrapExpect: uint(
    'Clustering',
    0,
    'Form a new cluster once this many members have found each other with --join; start all of them with the same flags.',
  ),
  join: {
    ...list(
      'Clustering',
      'Where to find the other members: host names or addresses, with a port other than 2380 behind a colon. One name may have the addresses of all members.',
    ),
    parse: parseJoin,
  },
  rejoinAfterDataLoss: bool(
    'Clustering',
    false,
    'When this member has lost its data, let it take its former place in the cluster: as a learner, which becomes a voter once it is up to date.',
  ),
  autoPromote: ofMember(
    'autoPromote',
    bool,
    'Clustering',
    'Make this member a voter as soon as it is up to date, if it was added as a learner.',
  ),
  advertiseClientUrls: urls(
    'Clustering',
    'http://localhost:2379',
    "List of this member's client URLs to advertise to clients; required with --listen-client-urls.",
  ),
  strictReconfigCheck: ofMember(
    'strictReconfigCheck',
    bool,
    'Clustering',
    'Reject membership changes that would cause quorum loss.',
  ),
  maxLearners: ofMember('maxLearners', uint, 'Clustering', 'Maximum number of learners in the cluster.'),
  forceNewCluster: ofMember(
    'forceNewCluster',
    bool,
    'Clustering',
    'Start a new cluster of this member alone, with its data. For disaster recovery, when a majority of members is lost for good.',
  ),
  rebuildStore: ofMember(
    'rebuildStore',
    (group, value, help) => choice(group, ['no', 'damaged', 'yes'], help, value),
    'Clustering',
    "Rebuild the store from another member at start: 'damaged' only if it was found damaged, 'yes' always; with 'no', a member " +
      'whose store is damaged does not start.',
  ),
  preVote: ofMember(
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
    "Level of detail of exported metrics; 'extensive' adds histograms of call durations.",
  ),
  listenMetricsUrls: urls(
    'Monitoring',
    '',
    'List of additional URLs to listen on for /metrics, /health, /livez and /readyz.',
  ),
  logLevel: {
    ...logLevel,
    // Go's zap takes INFO as well.
    parse: (given: string) => logLevel.parse(given.toLowerCase()),
  },
  logFormat: choice('Logging', ['json', 'console'], "Format of log lines: 'json' or 'console'."),
  auditLogPath: text(
    'Logging',
    '',
    'File that gets a line for each write that this member answered: who, from where, which keys, with which result; - for standard output.',
  ),
  auditLogMaxsize: uint(
    'Logging',
    100,
    'Size in megabytes at which a new file of the audit log is begun; 0 for no limit.',
  ),
  auditLogMaxbackup: uint('Logging', 10, 'Number of full files of the audit log that are kept; 0 for all.'),
  logOutputs: {
    group: 'Logging',
    help: "Log outputs, separated by commas: 'stdout', 'stderr' or file paths. 'default' is stderr.",
    default: 'default',
    parse: parseOutputs,
  },
  enableLogRotation: bool('Logging', false, 'Rotate the files of --log-outputs by size.'),
  logRotationConfigJson: text(
    'Logging',
    '',
    'Log rotation settings as JSON: maxsize (MiB, default 100), maxage (days), maxbackups, localtime and compress. By default, all rotated files are kept.',
  ),
  leaseCheckpoint: ofMember(
    'leaseCheckpoint',
    bool,
    'Tuning',
    'Persist the remaining TTL of leases longer than 5 minutes, so that a leader change does not reset it.',
  ),
  warningApplyDuration: ofMember(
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
    "History that automatic compaction keeps: hours, a duration such as '5m', or a number of revisions (0 to disable).",
  ),
  autoCompactionOnNospace: ofMember(
    'compactOnNoSpace',
    bool,
    'Tuning',
    'When the quota is nearly used up, compact the oldest history, whatever else is to be kept, instead of refusing writes; disarm the NOSPACE alarm once there is room.',
  ),
  compactionBatchLimit: ofMember(
    'compactionBatchLimit',
    orDefault(uint),
    'Tuning',
    'Maximum number of revisions deleted in one batch of a compaction.',
  ),
  compactionSleepInterval: ofMember(
    'compactionSleepMs',
    orDefault(duration),
    'Tuning',
    'Pause between two batches of a compaction.',
  ),
  watchProgressNotifyInterval: ofMember(
    'watchProgressIntervalMs',
    orDefault(duration),
    'Tuning',
    'Interval of progress notifications to idle watches that requested them.',
  ),
  featureGates: {
    group: 'Tuning',
    help:
      'Feature gates of etcd, as name=true,…: CompactHashCheck, InitialCorruptCheck and LeaseCheckpoint, which are ' +
      '--compact-hash-check-enabled, --initial-corrupt-check and --lease-checkpoint; FastLeaseKeepAlive renews ' +
      'leases before all that was committed is applied, also one that was just revoked; SetMemberLocalAddr connects ' +
      'to other members from the address in --initial-advertise-peer-urls. LeaseCheckpointPersist, PriorityRequest ' +
      'and TxnModeWriteWithSharedBuffer are always on, and StopGRPCServiceOnDefrag is not needed: members serve ' +
      'while they defragment.',
    default: '',
    parse: parseFeatureGates,
  },
  initialCorruptCheck: ofMember(
    'initialCorruptCheck',
    bool,
    'Tuning',
    'Compare the data with the other members before serving clients.',
  ),
  corruptCheckTime: ofMember(
    'corruptCheckMs',
    duration,
    'Tuning',
    'Interval at which the leader compares the data of all members (0 to disable).',
  ),
  compactHashCheckEnabled: ofMember(
    'compactHashCheck',
    bool,
    'Tuning',
    'Hash the data at every compaction, and let the leader compare the hashes of all members.',
  ),
  compactHashCheckTime: ofMember(
    'compactHashCheckMs',
    duration,
    'Tuning',
    'Interval at which the leader compares the hashes of compactions.',
  ),
  scrubInterval: ofMember(
    'scrubIntervalMs',
    duration,
    'Tuning',
    'Pause between two background scrubs, which read the whole store to find damage (0 to disable).',
  ),
  scrubRateBytes: ofMember(
    'scrubBytesPerSecond',
    orDefault(uint),
    'Tuning',
    'Read rate of the background scrub, in bytes per second.',
  ),
  walSegmentBytes: ofMember(
    'walSegmentBytes',
    uint,
    'Tuning',
    'Size of a segment file of the write-ahead log in bytes, allocated when it is created.',
  ),
} as const satisfies Readonly<Record<string, FlagSpec<unknown>>>;

/** Every flag's value; times in milliseconds. */
export type FlagValues = ValuesOf<typeof flagTable>;

/** Names of etcd 3.5 that still work, with a warning. */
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

/** `KVD_DATA_DIR` of `data-dir`. */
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
