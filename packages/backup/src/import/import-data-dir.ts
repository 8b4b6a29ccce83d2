/**
 * Atomically creates a data directory from that of an etcd member (`kvctl import`). The source is
 * not modified.
 */

import { readFile, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { lmdbBackendFactory } from '@quorate/backend';
import { type Logger, noCrashPoints, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { NodeDisk, nodeRandom } from '@quorate/runtime';
import { memberDefaults } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { BackupError } from '../backup-error.ts';
import type { InitialClusterFlags } from '../restore/initial-cluster.ts';
import { diskFor } from '../restore/restore-data-dir.ts';
import { type StagedDirectory, stageDirectory } from '../restore/staged-directory.ts';
import { type EtcdFiles, type Imported, importEtcd } from './import-etcd.ts';
import { initialClusterFromEtcd } from './new-cluster.ts';

/** An empty string in {@link InitialClusterFlags} keeps the value from etcd. */
export interface ImportDataDirOptions extends InitialClusterFlags {
  /** etcd's data directory. */
  readonly source: string;
  /** etcd's WAL directory, if it is outside the data directory. */
  readonly sourceWalDir: string | undefined;
  /** The new data directory, which must be absent or empty. */
  readonly dataDir: string;
  /** A separate directory for the new WAL, which must be absent or empty. */
  readonly walDir: string | undefined;
  readonly clusterToken: string;
  readonly logger: Logger;
}

/**
 * Builds the directory in a staging location, like restoreDataDir. On failure, cleans up and
 * rejects with StartError, StorageError, BackupError or CorruptionError.
 */
export async function importDataDir(options: ImportDataDirOptions): Promise<Imported> {
  const { logger, clusterToken } = options;
  const files = await stoppedEtcd(options.source, options.sourceWalDir);
  const staged: StagedDirectory[] = [];
  try {
    const data = await stageDirectory(options.dataDir, 'to');
    staged.push(data);
    const disk = await diskFor(options, data, staged);
    const location = { directory: data.staging, clock: nodeClock, logger, meter: silentMeter, crash: noCrashPoints };
    const imported = await importEtcd({
      ...files,
      disk,
      backends: lmdbBackendFactory(location),
      clock: nodeClock,
      random: nodeRandom,
      logger,
      clusterToken,
      // Hash on the idle main thread. If it only waited for a worker, the process would exit.
      hashPassword: async (password) => (await import('bcryptjs')).hash(password, memberDefaults.bcryptCost),
      initialClusterFor: (old) => initialClusterFromEtcd(old, options),
    });
    for (const directory of [...staged].reverse()) await directory.publish('db');
    return imported;
  } catch (error) {
    for (const directory of staged) await directory.discard();
    throw error;
  }
}

/** Locates the files of an etcd member. Rejects with BackupError if it is still running. */
export async function stoppedEtcd(directory: string, walDir?: string): Promise<EtcdFiles> {
  const storeDirectory = join(resolve(directory), 'member', 'snap');
  const logDirectory = resolve(walDir ?? join(directory, 'member', 'wal'));
  await ensureStopped(join(storeDirectory, 'db'));
  return { source: new NodeDisk('/'), storeDirectory, logDirectory, checksum: crc32c };
}

/**
 * etcd locks its store with flock, and /proc/locks lists locks by device and inode. Only the inode
 * is compared, because stat reports a different device on some file systems. Without /proc/locks,
 * etcd is assumed to be stopped.
 */
async function ensureStopped(path: string): Promise<void> {
  const [locks, file] = await Promise.all([
    readFile('/proc/locks', 'utf8').catch(() => ''),
    stat(path).catch(() => undefined),
  ]);
  if (file === undefined) throw new BackupError(`${path} does not exist: this is not an etcd data directory`);
  const isLocked = locks
    .split('\n')
    .some((line) => / (FLOCK|OFDLCK|POSIX) /.test(line) && line.includes(`:${file.ino} `));
  if (isLocked) throw new BackupError(`etcd is running on ${path}: stop it first`);
}
