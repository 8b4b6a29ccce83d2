/**
 * Decides the cluster version from the versions of its members, and when it may be downgraded. The
 * rules are etcd's (server/etcdserver/version/monitor.go and downgrade.go of 3.7). A cluster's
 * version has no patch level: `3.6.0` stands for 3.6.x.
 */
import { type DowngradeInfo, KvError } from '@quorate/proto';

interface Version {
  readonly major: number;
  readonly minor: number;
}

const semantic = /^([0-9]+)\.([0-9]+)\.[0-9]+(?:-[0-9A-Za-z.-]*)?(?:\+[0-9A-Za-z.-]*)?$/;

/** Converts `3.6.14` to `3.6.0`. Returns undefined for an invalid version. */
export function clusterVersionOf(serverVersion: string): string | undefined {
  const version = parse(serverVersion);
  return version === undefined ? undefined : textOf(version);
}

/** Converts `3.6.0` to `3.6`, the form used in responses and metrics. */
export function shortVersion(clusterVersion: string): string {
  return clusterVersion.split('.').slice(0, 2).join('.');
}

/**
 * Normalizes `3.5`, `3.5.0` or `3.5.7` to a cluster version. Throws KvError
 * wrongDowngradeVersionFormat.
 */
export function downgradeTarget(text: string): string {
  const version = parse(text) ?? parse(`${text}.0`);
  if (version === undefined) throw new KvError('wrongDowngradeVersionFormat');
  return textOf(version);
}

/**
 * Throws KvError invalidDowngradeTargetVersion unless `target` is one minor version below the
 * cluster version, and downgradeInProcess if a downgrade is already running.
 */
export function checkDowngrade(target: string, cluster: string, running: DowngradeInfo): void {
  const from = parseOrThrow(cluster);
  if (target !== textOf({ major: from.major, minor: from.minor - 1 }))
    throw new KvError('invalidDowngradeTargetVersion');
  if (running.enabled) throw new KvError('downgradeInProcess');
}

/** The version that the cluster has agreed on, and those of its members. */
export interface ClusterVersions {
  /** The cluster's version; undefined before the first decision. */
  readonly cluster: string | undefined;
  readonly downgrade: DowngradeInfo;
  /** Each member's server version, or undefined if it has not reported one to this member. */
  readonly servers: readonly (string | undefined)[];
}

/**
 * Returns the new cluster version, or undefined if it should not change. The initial version is the
 * lowest known member version. After that it increases to the lowest member version once all are
 * known, and decreases only to a downgrade target.
 */
export function decideClusterVersion({ cluster, downgrade, servers }: ClusterVersions): string | undefined {
  const known = servers.map((server) => (server === undefined ? undefined : parse(server)));
  const lowest = known.filter((version) => version !== undefined).sort(compare)[0];
  if (lowest === undefined) return undefined;
  if (cluster === undefined) return textOf(lowest);
  if (downgrade.enabled) return downgrade.targetVersion === cluster ? undefined : downgrade.targetVersion;
  if (known.includes(undefined)) return undefined;
  const now = parseOrThrow(cluster);
  return now.major === lowest.major && compare(now, lowest) < 0 ? textOf(lowest) : undefined;
}

/** Whether every member runs the target version, which completes the downgrade. */
export function isDowngraded({ downgrade, servers }: ClusterVersions): boolean {
  return (
    downgrade.enabled &&
    servers.every((server) => server !== undefined && clusterVersionOf(server) === downgrade.targetVersion)
  );
}

function parse(text: string): Version | undefined {
  const [, major, minor] = semantic.exec(text) ?? [];
  return major === undefined || minor === undefined ? undefined : { major: Number(major), minor: Number(minor) };
}

function parseOrThrow(clusterVersion: string): Version {
  const version = parse(clusterVersion);
  if (version === undefined) throw new KvError('clusterVersionUnavailable');
  return version;
}

function textOf({ major, minor }: Version): string {
  return `${major}.${minor}.0`;
}

function compare(a: Version, b: Version): number {
  return a.major - b.major || a.minor - b.minor;
}
