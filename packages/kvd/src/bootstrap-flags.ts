/**
 * Handles the automatic bootstrap flags `--bootstrap-expect`, `--join` and
 * `--rejoin-after-data-loss`. All members start with identical flags, so the name and advertised
 * URLs are derived from the host.
 */
import { reachableUrls } from '@quorate/runtime';
import type { DiscoverySettings } from '@quorate/server';
import { ConfigError } from './config-error.ts';
import type { FlagValues } from './flags/flag-table.ts';
import type { ParsedFlags } from './flags/parse.ts';
import { parseUrls } from './flags/urls.ts';
import { parseInitialCluster } from './initial-cluster.ts';

/** Fills in the member name and advertised URLs from this host, unless they were set explicitly. */
export function withHostDefaults(flags: ParsedFlags, hostName: string): ParsedFlags {
  const { values, given } = flags;
  if (!isAutoBootstrap(values)) return flags;
  const urls = (listen: 'listenPeerUrls' | 'listenClientUrls') =>
    parseUrls(
      reachableUrls(
        values[listen].filter(({ path }) => path === undefined).map(({ text }) => text),
        hostName,
      ).join(),
    );
  const { name, initialAdvertisePeerUrls, advertiseClientUrls } = values;
  return {
    ...flags,
    given: new Set([...given, 'advertiseClientUrls']),
    values: {
      ...values,
      name: given.has('name') ? name : hostName,
      initialAdvertisePeerUrls: given.has('initialAdvertisePeerUrls')
        ? initialAdvertisePeerUrls
        : urls('listenPeerUrls'),
      advertiseClientUrls: given.has('advertiseClientUrls') ? advertiseClientUrls : urls('listenClientUrls'),
    },
  };
}

/** Returns the automatic bootstrap settings, or undefined if only `--initial-cluster` applies. */
export function bootstrapSettingsOf(values: FlagValues): DiscoverySettings | undefined {
  if (!isAutoBootstrap(values)) return undefined;
  const { bootstrapExpect, initialCluster, initialClusterState, rejoinAfterDataLoss: rejoins } = values;
  const listed = initialCluster === '' ? 0 : parseInitialCluster(initialCluster).length;
  if (initialClusterState === 'existing') return { expected: 0, rejoins };
  return listed > 0 ? { expected: listed, rejoins, isStatic: true } : { expected: bootstrapExpect, rejoins };
}

/** Yields conflicts between the bootstrap flags and other flags. */
export function* bootstrapProblemsOf({ values }: ParsedFlags): Generator<ConfigError> {
  const { bootstrapExpect, join, rejoinAfterDataLoss, initialCluster, discoverySrv, initialClusterState } = values;
  const hasOthers = join.length > 0 || discoverySrv !== '' || initialCluster !== '';
  if (join.length > 0 && (initialCluster !== '' || discoverySrv !== '')) {
    const other = initialCluster === '' ? '--discovery-srv' : '--initial-cluster';
    yield new ConfigError(`--join and ${other} cannot be used together`, 'join');
  }
  if (bootstrapExpect > 0 && initialCluster !== '') {
    const problem = '--initial-cluster and --bootstrap-expect cannot be used together';
    yield new ConfigError(problem, 'bootstrapExpect');
  }
  if (bootstrapExpect > 0 && initialClusterState === 'existing') {
    const problem = '--bootstrap-expect creates a new cluster and cannot be used with --initial-cluster-state=existing';
    yield new ConfigError(problem, 'bootstrapExpect');
  }
  if (bootstrapExpect > 1 && !hasOthers) {
    yield new ConfigError('--bootstrap-expect requires --join to discover the other members', 'bootstrapExpect');
  }
  if (rejoinAfterDataLoss && !hasOthers) {
    const problem = '--rejoin-after-data-loss requires --join or --initial-cluster to discover the other members';
    yield new ConfigError(problem, 'rejoinAfterDataLoss');
  }
  if (discoverySrv !== '' && rejoinAfterDataLoss && bootstrapExpect === 0 && initialClusterState === 'new') {
    const problem =
      '--rejoin-after-data-loss with --discovery-srv requires --bootstrap-expect, set to the number of members';
    yield new ConfigError(problem, 'rejoinAfterDataLoss');
  }
}

function isAutoBootstrap({ bootstrapExpect, join, rejoinAfterDataLoss }: FlagValues): boolean {
  return bootstrapExpect > 0 || join.length > 0 || rejoinAfterDataLoss;
}
