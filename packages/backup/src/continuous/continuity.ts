/**
 * Decides whether a cluster continues the history that a series has recorded. The cluster ID and
 * the revision do not prove that: a wiped or restored cluster can keep its ID and reuse revisions.
 * So the recorded keys are compared with the cluster's at the last recorded revision.
 */
import type { ClusterId, Disk, Key } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { BackupError } from '../backup-error.ts';
import { hashOf } from '../key-table.ts';
import { listSeries, type Series, totalBytes } from './catalog.ts';
import { isDelete } from './change-format.ts';
import { clusterState } from './cluster-keys.ts';
import type { BackupFile } from './file-names.ts';
import { recordedChanges } from './recorded-changes.ts';
import type { SourceCluster } from './source-cluster.ts';
import { withState } from './state-at.ts';
import { diffStates } from './state-diff.ts';
import { recordOf } from './version.ts';

/** Why a series cannot continue. `gap` means that the cluster's watch skipped a revision. */
export type BreakReason = 'compacted' | 'replaced' | 'gap' | 'corrupt';

/** The last recorded revision of a series. */
export interface SeriesPosition {
  readonly series: number;
  readonly clusterId: ClusterId;
  readonly revision: number;
}

export interface ContinuityOptions {
  readonly disk: Disk;
  readonly cluster: SourceCluster;
  /**
   * All keys are compared if the newest full backup and the changes since are no larger than this.
   * Otherwise only recently changed keys are, because nothing is recorded during the comparison.
   */
  readonly compareAllBytesMax?: number;
  readonly signal: AbortSignal;
}

const compareAllBytesDefault = 16 * 1024 * 1024;
/** The sample consists of the most recently changed keys within the last revisions. */
const sampleKeysMax = 1_000;
const sampleRevisionsMax = 10_000;
const concurrentReadsMax = 32;

/** Resolves to undefined if the series can continue. Rejects if the cluster or the disk fails. */
export async function findBreak(options: ContinuityOptions, at: SeriesPosition): Promise<BreakReason | undefined> {
  const { cluster, signal } = options;
  try {
    const { header } = await cluster.kv.get('\0', { keysOnly: true }, { signal });
    if (header.clusterId !== at.clusterId || header.revision < at.revision) return 'replaced';
    // Fails if the revision is compacted, even when there turn out to be no keys to compare.
    await cluster.kv.get('\0', { keysOnly: true, revision: at.revision }, { signal });
    return (await matchesCluster(options, at)) ? undefined : 'replaced';
  } catch (error) {
    if (error instanceof BackupError) return 'corrupt';
    if (error instanceof KvError && error.code === 'compacted') return 'compacted';
    if (error instanceof KvError && error.code === 'futureRev') return 'replaced';
    throw error;
  }
}

async function matchesCluster(options: ContinuityOptions, at: SeriesPosition): Promise<boolean> {
  const { disk, cluster, signal } = options;
  const series = (await listSeries(disk)).find(({ number }) => number === at.series);
  if (series?.changes[0] === undefined) throw new BackupError(`the files of series ${at.series} were deleted`);
  const full = series.fulls.at(-1);
  if (full === undefined || !(await shouldCompareAll(options, series, full, at.revision))) {
    return matchesSample(options, await recentKeys(disk, series, at.revision), at.revision);
  }
  const revision = Math.max(at.revision, full.revision);
  const diff = await withState(disk, { full, changes: series.changes, revision }, (state) =>
    diffStates(state.versions(), clusterState(cluster, revision, signal)),
  );
  return diff.count === 0;
}

async function shouldCompareAll(
  { disk, compareAllBytesMax = compareAllBytesDefault }: ContinuityOptions,
  { changes }: Series,
  full: BackupFile,
  revision: number,
): Promise<boolean> {
  // In these cases no recorded change says anything about the newest state.
  if (full.revision > revision || changes[0]!.revision > revision) return true;
  const first = changes.findLastIndex((file) => file.revision <= full.revision + 1);
  return (await totalBytes(disk, [full, ...changes.slice(Math.max(first, 0))])) <= compareAllBytesMax;
}

/** The hash of each key's last version; undefined for a deleted key. */
type KeySample = Map<Key, number | undefined>;

async function recentKeys(disk: Disk, { changes: files }: Series, upTo: number): Promise<KeySample> {
  const sample: KeySample = new Map();
  const after = Math.max(files[0]!.revision - 1, upTo - sampleRevisionsMax);
  for await (const { changes } of recordedChanges(disk, files, { after, upTo })) {
    // Skipped changes could leave outdated versions in the sample.
    if (changes.length > sampleKeysMax) sample.clear();
    for (const change of changes.slice(-sampleKeysMax)) {
      const { key, record } = recordOf(change.kv);
      sample.delete(key);
      sample.set(key, isDelete(change) ? undefined : hashOf(record));
      if (sample.size > sampleKeysMax) sample.delete(sample.keys().next().value!);
    }
  }
  return sample;
}

async function matchesSample(options: ContinuityOptions, sample: KeySample, revision: number): Promise<boolean> {
  const { cluster, signal } = options;
  const matches = async ([key, hash]: [Key, number | undefined]): Promise<boolean> => {
    const [kv] = (await cluster.kv.get(Buffer.from(key, 'latin1'), { revision }, { signal })).kvs;
    return hash === (kv === undefined ? undefined : hashOf(recordOf(kv).record));
  };
  const entries = [...sample];
  for (let i = 0; i < entries.length; i += concurrentReadsMax) {
    if ((await Promise.all(entries.slice(i, i + concurrentReadsMax).map(matches))).includes(false)) return false;
  }
  return true;
}
