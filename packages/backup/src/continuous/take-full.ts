/** Downloads a snapshot from the cluster, for a full backup or for its users and roles. */
import { type Clock, type ClusterId, type Disk, isDiskFull } from '@quorate/base';
import { callerAccess, receiveSnapshot } from '@quorate/client/internal';
import { maintenanceService } from '@quorate/proto';
import { BackupError } from '../backup-error.ts';
import { fullPartName, nameOf } from './file-names.ts';
import { FullBackup } from './full-backup.ts';
import { requestTimeoutMs, type SourceCluster } from './source-cluster.ts';
import { syncDirectory } from './sync-directory.ts';

export interface TakeOptions {
  readonly disk: Disk;
  readonly cluster: SourceCluster;
  readonly clock: Clock;
  readonly series: number;
  readonly clusterId: ClusterId;
  /** Resolves once a snapshot at `revision` is known to belong to the history of the series. */
  readonly confirm: (revision: number) => Promise<void>;
  readonly signal: AbortSignal;
}

export interface TakenFull {
  readonly revision: number;
  readonly sizeBytes: number;
}

interface DownloadOptions extends TakeOptions {
  readonly partName: string;
  /** Requests only the auth buckets. etcd and releases up to 0.17.0 send everything. */
  readonly authOnly: boolean;
}

/** A snapshot that is durable, read back and confirmed. */
interface Download extends TakenFull {
  readonly snapshot: FullBackup;
  readonly timeMs: number;
}

/** Saves a snapshot as a full backup. Rejects with the last member's error. */
export function takeFull(options: TakeOptions): Promise<TakenFull> {
  const { disk, series } = options;
  return withSnapshot(
    { ...options, partName: fullPartName, authOnly: false },
    async ({ revision, timeMs, sizeBytes }) => {
      await disk.rename(fullPartName, nameOf({ kind: 'full', series, revision, timeMs }));
      await syncDirectory(disk);
      return { revision, sizeBytes };
    },
  );
}

/**
 * Downloads the snapshot of the first member that is caught up and sends all of it. The file is
 * deleted after `use`, unless that renames it. Rejects with the last member's error.
 */
export async function withSnapshot<T>(options: DownloadOptions, use: (download: Download) => Promise<T>): Promise<T> {
  const { disk, cluster, clusterId, partName, signal } = options;
  let failure: unknown;
  for (const endpoint of cluster.endpoints) {
    signal.throwIfAborted();
    try {
      // After a linearizable read, the member has applied everything that was committed before.
      const call = { endpoint, signal, timeoutMs: requestTimeoutMs };
      const { header } = await cluster.kv.get('\0', { keysOnly: true }, call);
      if (header.clusterId !== clusterId) throw new BackupError(`${endpoint} belongs to another cluster`);
      return await downloadFrom({ endpoint, revision: header.revision }, options, use);
    } catch (error) {
      // No other member can help with a full disk, and its error would hide this one.
      if (isDiskFull(error)) throw error;
      failure = error;
    } finally {
      await disk.remove(partName).catch(() => undefined);
    }
  }
  throw failure;
}

async function downloadFrom<T>(
  { endpoint, revision: revisionBefore }: { readonly endpoint: string; readonly revision: number },
  { disk, cluster, clock, partName, authOnly, confirm, signal }: DownloadOptions,
  use: (download: Download) => Promise<T>,
): Promise<T> {
  const timeMs = clock.wallMs();
  await disk.remove(partName);
  const file = await disk.create(partName);
  let snapshot: FullBackup | undefined;
  try {
    // A retry would skip the read, although the endpoint may then lead to another member.
    const call = { endpoint, signal, timeoutMs: Number.POSITIVE_INFINITY, retry: 'never' } as const;
    const pieces = authOnly
      ? callerAccess.callerOf(cluster).serverStream(maintenanceService.methods.snapshot, { authOnly }, call)
      : cluster.maintenance.snapshot(call);
    const { sizeBytes } = await receiveSnapshot(pieces, (bytes, position) => file.write(position, bytes));
    await file.sync();
    snapshot = await FullBackup.open(disk, partName);
    // A snapshot without keys does not show its revision.
    const revision = Math.max(await snapshot.revision(), authOnly ? revisionBefore : 0);
    // A proxy can send the read and the download to different members. The series may lack the changes in between.
    if (revision < revisionBefore)
      throw new BackupError(`${endpoint} sent a stale snapshot, at revision ${revision} instead of ${revisionBefore}`);
    await confirm(revision);
    return await use({ snapshot, revision, timeMs, sizeBytes });
  } finally {
    await snapshot?.close();
    await file.close();
  }
}
