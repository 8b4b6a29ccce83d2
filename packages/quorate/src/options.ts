/**
 * The options of `open` with their defaults, the errors of wrong ones, and the member's
 * configuration made of them; those of ports: `ports.ts`.
 */
import type { Clock, Logger, Meter } from '@quorate/base';
import { checkNames, type OptionTable } from '@quorate/client/internal';
import {
  type AutoCompaction,
  type InitialMember,
  type MemberConfig,
  memberDefaults,
  type PeerSecretOptions,
} from '@quorate/server';
import { checkForming, type DiscoveryOptions, formingNames, formingOf } from './forming.ts';
import type { LogTarget } from './logger.ts';
import { checkPorts, type PeerTlsOptions, type PortOptions, peerTlsNames, portNames } from './ports.ts';
import type { TestClock } from './test-clock.ts';

/** Settings of a member that mean the same embedded as in kvd; defaults are etcd's. */
export type Tuning = Partial<
  Pick<
    MemberConfig,
    | 'heartbeatMs'
    | 'electionMs'
    | 'snapshotCount'
    | 'snapshotCatchUpEntries'
    | 'keptLogBytes'
    | 'quotaBackendBytes'
    | 'maxTxnOps'
    | 'maxRequestBytes'
    | 'backendBatchIntervalMs'
    | 'backendBatchLimit'
    | 'compactionBatchLimit'
    | 'compactionSleepMs'
    | 'watchProgressIntervalMs'
    | 'walSegmentBytes'
  >
> & {
  /**
   * What to keep of the values that were replaced or deleted, for reads of old revisions and
   * watches that start in the past. `false`: all, until somebody compacts. Default: an hour, and
   * less as soon as that is more than 50,000 values or 64 MiB. A store upgraded from a release
   * before 0.5.0 defaults to keeping everything until the quota is reached.
   */
  readonly autoCompaction?: AutoCompaction | false | undefined;
};

/**
 * An hour of history, and less as soon as it is large: it takes memory, and time at the next start.
 */
const historyDefault: AutoCompaction = {
  mode: 'periodic',
  periodMs: 3_600_000,
  versionsMax: 50_000,
  versionBytesMax: 64 * 1024 * 1024,
};

/** Where a member of several stands in its cluster. */
export interface ClusterOptions extends PeerTlsOptions, DiscoveryOptions {
  /**
   * Peer URLs of all founding members by name, this one included, `http://host:port` or
   * `https://host:port`; read only when there is no data yet. With `join`, members find each other.
   */
  readonly members?: Readonly<Record<string, string | readonly string[]>>;
  /** Where peers reach this process. Default: the peer URLs that `members` names for it. */
  readonly listenPeerUrls?: readonly string[];
  /**
   * `existing` joins a cluster that runs and has added this member (etcd --initial-cluster-state).
   * Default `new`.
   */
  readonly state?: 'new' | 'existing';
  /**
   * Goes into the ids of the cluster and its members (etcd --initial-cluster-token). Default
   * `etcd-cluster`.
   */
  readonly token?: string;
  /**
   * File with the secret of the cluster, which members prove to each other (kvd
   * --peer-secret-file). Default: whoever reaches `listenPeerUrls` can read and write everything.
   */
  readonly peerSecretFile?: string;
  /** False until all members have the secret (kvd --peer-secret-required). Default true. */
  readonly peerSecretRequired?: boolean;
}

interface CommonOptions extends PortOptions {
  /** This member's name in its cluster. Default `default`, as kvd's; with `join`, the host name. */
  readonly name?: string;
  /** Default: a cluster of this member alone, which listens nowhere. */
  readonly cluster?: ClusterOptions;
  readonly tuning?: Tuning;
  /**
   * Aborting gives up opening, with the signal's reason, and gives back what was taken. It has no
   * effect on an open member.
   */
  readonly signal?: AbortSignal;
  /** Milliseconds to wait for a majority of the cluster. Default: as long as it takes. */
  readonly timeoutMs?: number;
  /**
   * Receives the lines of the log, each with its facts as an object: `console` will do. Default:
   * only errors, a store that fills up, and what keeps a cluster from forming, as warnings of the
   * process.
   */
  readonly logger?: Logger | LogTarget;
  /** Default: a `PromMeter` for a member that serves `/metrics`, for others nothing is measured. */
  readonly meter?: Meter;
  /**
   * Called once when the member can no longer be trusted: its disk failed, or the state broke its
   * own rules. All calls have been rejected by then, and the directory stays locked until the
   * process ends: only a new process can read what the disk holds after a failed sync. Default: the
   * error is thrown uncaught, which ends the process.
   */
  readonly onFatal?: (error: unknown) => void;
}

/** On a disk: everything acknowledged survives the process and the machine. */
export interface DurableOptions extends CommonOptions {
  /**
   * Directory of the data, made if need be; one process at a time. A kvd of the same name can go on
   * with it.
   */
  readonly dataDir: string;
  readonly inMemory?: false;
  readonly clock?: undefined;
}

/** In memory, for tests: everything is gone with the process. */
export interface InMemoryOptions extends CommonOptions {
  readonly inMemory: true;
  readonly dataDir?: undefined;
  /**
   * The member's source of time: with a {@link TestClock}, a test moves it ahead. Default: the
   * machine's clock.
   */
  readonly clock?: Clock;
}

/** How a member is opened. */
export type OpenOptions = DurableOptions | InMemoryOptions;

/** As kvd's. */
const nameDefault = 'default';
/**
 * The only member of a cluster needs a peer URL for its id; kvd's default, so that kvd computes the
 * same.
 */
const lonePeerUrl = 'http://localhost:2380';
/** Memory gains nothing from large segments. */
const memorySegmentBytes = 1024 * 1024;

/**
 * A member alone has no others to bring up to date: of its log it keeps little, which is less to
 * read at the next start.
 */
const loneDefaults = { logWindowBytesMax: 8 * 1024 * 1024, walSegmentBytes: 4 * 1024 * 1024 };

/** Throws TypeError for mistakes that the compiler does not see, by the name of the option. */
export function checkOptions(options: OpenOptions): void {
  if (typeof options !== 'object' || options === null) {
    throw new TypeError("open takes an object of options, such as { dataDir: 'data' }");
  }
  checkPlaces(options);
  checkNames('open', options, optionNames);
  const { dataDir, inMemory, clock, cluster, timeoutMs, tuning = {} } = options;
  if (inMemory !== true && (typeof dataDir !== 'string' || dataDir === '')) {
    throw new TypeError('dataDir must name a directory, unless inMemory is true');
  }
  if (inMemory === true && dataDir !== undefined) throw new TypeError('dataDir and inMemory exclude each other');
  if (inMemory !== true && clock !== undefined) throw new TypeError('only a member with inMemory takes a clock');
  if (clock !== undefined && typeof clock.after !== 'function')
    throw new TypeError('clock must be a clock, such as new TestClock()');
  if (timeoutMs !== undefined && (typeof timeoutMs !== 'number' || !(timeoutMs >= 0)))
    throw new TypeError('timeoutMs must be a number of milliseconds');
  checkTuning(tuning);
  checkNames('cluster', cluster ?? {}, placeNames);
  checkListenUrls('listenClientUrls', options.listenClientUrls);
  checkListenUrls('listenMetricsUrls', options.listenMetricsUrls);
  checkUrls('advertiseClientUrls', options.advertiseClientUrls);
  checkUrls('cluster.listenPeerUrls', cluster?.listenPeerUrls);
  for (const [name, urls] of Object.entries(cluster?.members ?? {})) checkUrls(`cluster.members.${name}`, urlsOf(urls));
  checkPorts(options, cluster ?? {}, listenPeerUrlsOf(options));
  if (cluster !== undefined) checkForming(cluster);
  checkName(options.name, cluster?.members);
}

function checkName(name: string | undefined, members: ClusterOptions['members']): void {
  if (members === undefined || (name ?? nameDefault) in members) return;
  const names = Object.keys(members);
  const known = names.length === 0 ? 'is empty' : `has ${names.join(', ')}`;
  throw new TypeError(
    name === undefined
      ? `open needs the name of this member: cluster.members ${known}`
      : `cluster.members does not name this member, ${JSON.stringify(name)}: it ${known}`,
  );
}

/**
 * Refuses an option that another part has: left out silently, it would make another member than was
 * meant.
 */
function checkPlaces(options: OpenOptions): void {
  const parts = { open: options, tuning: options.tuning ?? {}, cluster: options.cluster ?? {} };
  const names = { open: optionNames, tuning: tuningNames, cluster: placeNames };
  for (const [part, given] of Object.entries(parts)) {
    for (const [name, value] of Object.entries(given)) {
      if (value === undefined || name in names[part as keyof typeof names]) continue;
      const right = Object.entries(names).find(([, known]) => name in known)?.[0];
      if (right === undefined) continue;
      const place =
        right === 'open'
          ? `beside ${part}: { ${name}: …, ${part}: { … } }`
          : `in ${right}: { ${right}: { ${name}: … } }`;
      throw new TypeError(`${part} has no option ${JSON.stringify(name)}; it belongs ${place}`);
    }
  }
}

function checkTuning(tuning: Tuning): void {
  checkNames('tuning', tuning, tuningNames);
  const { heartbeatMs = memberDefaults.heartbeatMs, electionMs = memberDefaults.electionMs, autoCompaction } = tuning;
  if (!(heartbeatMs > 0)) throw new TypeError(`heartbeatMs must be above 0, not ${heartbeatMs}`);
  if (!(electionMs >= 2 * heartbeatMs))
    throw new TypeError(
      `electionMs (${electionMs}) must be at least twice heartbeatMs (${heartbeatMs}), better ten times`,
    );
  if (autoCompaction === undefined || autoCompaction === false) return;
  const { mode } = autoCompaction;
  const kept = mode === 'periodic' ? autoCompaction.periodMs : mode === 'revision' ? autoCompaction.revisions : 0;
  if (!(kept > 0))
    throw new TypeError(
      "autoCompaction is { mode: 'periodic', periodMs } or { mode: 'revision', revisions }, above 0, or false",
    );
}

function checkUrls(option: string, urls: readonly string[] = []): void {
  if (!Array.isArray(urls) || urls.some((url) => typeof url !== 'string'))
    throw new TypeError(`${option} must be a list of URLs`);
  const wrong = urls.find((url) => !/^(?:https?|unixs?):\/\//.test(url) || !URL.canParse(url));
  if (wrong !== undefined) throw new TypeError(`${option}: ${JSON.stringify(wrong)} is not http://host:port`);
}

function checkListenUrls(option: string, urls: readonly string[] = []): void {
  checkUrls(option, urls);
  const wrong = urls.find((url) => !/^https?:\/\/[^/]+:\d+\/?$/.test(url));
  if (wrong !== undefined) throw new TypeError(`${option}: cannot listen at ${wrong}: not http://host:port`);
}

const optionNames: OptionTable<DurableOptions & InMemoryOptions> = {
  dataDir: true,
  inMemory: true,
  clock: true,
  name: true,
  cluster: true,
  ...portNames,
  tuning: true,
  signal: 'signal',
  timeoutMs: true,
  logger: true,
  meter: true,
  onFatal: true,
};

const placeNames: OptionTable<ClusterOptions> = {
  members: true,
  listenPeerUrls: true,
  state: true,
  token: true,
  peerSecretFile: true,
  peerSecretRequired: 'flag',
  ...peerTlsNames,
  ...formingNames,
};

const tuningNames: OptionTable<Tuning> = {
  heartbeatMs: 'number',
  electionMs: 'number',
  snapshotCount: 'number',
  snapshotCatchUpEntries: 'number',
  keptLogBytes: 'number',
  quotaBackendBytes: 'number',
  maxTxnOps: 'number',
  maxRequestBytes: 'number',
  backendBatchIntervalMs: 'number',
  backendBatchLimit: 'number',
  compactionBatchLimit: 'number',
  compactionSleepMs: 'number',
  watchProgressIntervalMs: 'number',
  walSegmentBytes: 'number',
  autoCompaction: true,
};

/** The member's configuration, from options that were checked. */
export function memberConfigOf(options: OpenOptions): MemberConfig {
  const { name = nameDefault, cluster, listenClientUrls = [], advertiseClientUrls = listenClientUrls } = options;
  const { autoCompaction = historyDefault, ...tuning } = options.tuning ?? {};
  return {
    ...memberDefaults,
    ...(cluster === undefined ? loneDefaults : {}),
    ...(options.inMemory === true ? { walSegmentBytes: memorySegmentBytes } : {}),
    ...tuning,
    autoCompaction: autoCompaction === false ? undefined : autoCompaction,
    keepsLegacyHistory: options.tuning?.autoCompaction === undefined,
    compactOnNoSpace: autoCompaction !== false,
    disarmNoSpace: true,
    name,
    initialCluster: foundersOf(name, cluster),
    initialClusterState: cluster?.state ?? memberDefaults.initialClusterState,
    forming: formingOf(cluster),
    autoPromote: cluster?.autoPromote ?? false,
    initialClusterToken: cluster?.token ?? memberDefaults.initialClusterToken,
    advertiseClientUrls,
    clientCertAuth: options.clientCertAuth ?? memberDefaults.clientCertAuth,
  };
}

/** Where the member listens for its peers; empty when it has none. */
export function listenPeerUrlsOf(options: OpenOptions): readonly string[] {
  return options.cluster?.listenPeerUrls ?? advertisedPeerUrlsOf(options);
}

/** Where the other members reach this one. */
export function advertisedPeerUrlsOf({ name = nameDefault, cluster }: OpenOptions): readonly string[] {
  return urlsOf(cluster?.members?.[name] ?? []);
}

/** The secret that it shares with them; undefined when there is none. */
export function peerSecretOf({ cluster }: OpenOptions): PeerSecretOptions | undefined {
  const { peerSecretFile: file, peerSecretRequired: isRequired = true } = cluster ?? {};
  return file === undefined ? undefined : { file, isRequired };
}

function foundersOf(name: string, cluster: ClusterOptions | undefined): InitialMember[] {
  if (cluster === undefined) return [{ name, peerUrls: [lonePeerUrl] }];
  return Object.entries(cluster.members ?? {}).map(([member, urls]) => ({ name: member, peerUrls: urlsOf(urls) }));
}

function urlsOf(urls: string | readonly string[]): readonly string[] {
  return typeof urls === 'string' ? [urls] : urls;
}
