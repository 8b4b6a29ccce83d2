/** Downloads a full backup from the cluster. */
import { type Clock, type ClusterId, type Disk, isDiskFull } from '@quorate/base';
import { receiveSnapshot } from '@quorate/client/internal';
import { BackupError } from '../backup-error.ts';
import { fullPartName, nameOf } from './file-names.ts';
import { FullBackup } from './full-backup.ts';
import type { SourceCluster } from './source-cluster.ts';
import { syncDirectory } from './sync-directory.ts';

/** Timeout for a member to show that it is caught up. */
const readTimeoutMs = 5_000;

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

/**
 * Saves the snapshot of the first member that is caught up and sends all of it. The file gets its
 * final name once it is durable, read back and confirmed. Rejects with the last member's error.
 */
export async function takeFull(options: TakeOptions): Promise<TakenFull> {
  const { cluster, clusterId, signal } = options;
  let failure: unknown;
  for (const endpoint of cluster.endpoints) {
    signal.throwIfAborted();
    try {
      // After a linearizable read, the member has applied everything that was committed before.
      const { header } = await cluster.kv.get('\0', { keysOnly: true }, { endpoint, signal, timeoutMs: readTimeoutMs });
      if (header.clusterId !== clusterId) throw new BackupError(`${endpoint} belongs to another cluster`);
      return await takeFrom(endpoint, options);
    } catch (error) {
      // No other member can help with a full disk, and its error would hide this one.
      if (isDiskFull(error)) throw error;
      failure = error;
    }
  }
  throw failure;
}

async function takeFrom(endpoint: string, options: TakeOptions): Promise<TakenFull> {
  const { disk, cluster, clock, series, confirm, signal } = options;
  const timeMs = clock.wallMs();
  await disk.remove(fullPartName);
  const file = await disk.create(fullPartName);
  try {
    const pieces = cluster.maintenance.snapshot({ endpoint, signal, timeoutMs: Number.POSITIVE_INFINITY });
    const { sizeBytes } = await receiveSnapshot(pieces, (bytes, position) => file.write(position, bytes));
    await file.sync();
    const revision = await revisionOf(disk, fullPartName);
    await confirm(revision);
    await disk.rename(fullPartName, nameOf({ kind: 'full', series, revision, timeMs }));
    await syncDirectory(disk);
    return { revision, sizeBytes };
  } catch (error) {
    await disk.remove(fullPartName).catch(() => undefined);
    throw error;
  } finally {
    await file.close();
  }
}

async function revisionOf(disk: Disk, name: string): Promise<number> {
  const full = await FullBackup.open(disk, name);
  try {
    return await full.revision();
  } finally {
    await full.close();
  }
}
