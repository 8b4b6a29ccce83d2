/**
 * `kvctl import` of one data directory of etcd into another place, whole or not at all; the data
 * themselves: `backup/src/import/import-etcd.ts`. Nothing in etcd's is changed.
 */

import { readFile, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { lmdbBackendFactory } from '@quorate/backend';
import { type Logger, noCrashPoints, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { NodeDisk, nodeRandom } from '@quorate/runtime';
import { memberDefaults } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { BackupError } from '../restore/backup-error.ts';
import { type FoundingFlags, foundingOfEtcd } from '../restore/founding.ts';
import { beginDirectory, type NewDirectory } from '../restore/offline-files.ts';
import { diskFor } from '../restore/restore-data-dir.ts';
import { type EtcdFiles, type Imported, importEtcd } from './import-etcd.ts';

/** Texts of {@link FoundingFlags} may be empty: then it is as it was in etcd. */
export interface ImportDataDirOptions extends FoundingFlags {
  /** The data directory of etcd. */
  readonly source: string;
  /** Of its log; undefined: inside the data directory. */
  readonly sourceWalDir: string | undefined;
  /** The new directory: absent or empty. */
  readonly dataDir: string;
  /** For the new log: absent or empty; undefined: inside the new data directory. */
  readonly walDir: string | undefined;
  readonly clusterToken: string;
  readonly logger: Logger;
}

/**
 * Builds the directory as restoreDataDir does. Rejects with StartError, StorageError, BackupError
 * or CorruptionError, with nothing left.
 */
export async function importDataDir(options: ImportDataDirOptions): Promise<Imported> {
  const { logger, clusterToken } = options;
  const files = await stoppedEtcd(options.source, options.sourceWalDir);
  const begun: NewDirectory[] = [];
  try {
    const data = await beginDirectory(options.dataDir, 'to');
    begun.push(data);
    const disk = await diskFor(options, data, begun);
    const place = { directory: data.staging, clock: nodeClock, logger, meter: silentMeter, crash: noCrashPoints };
    const imported = await importEtcd({
      ...files,
      disk,
      backends: lmdbBackendFactory(place),
      clock: nodeClock,
      random: nodeRandom,
      logger,
      clusterToken,
      // On this thread, which has nothing else to do: one that waits for another alone would end.
      hashPassword: async (password) => (await import('bcryptjs')).hash(password, memberDefaults.bcryptCost),
      found: (old) => foundingOfEtcd(old, options),
    });
    for (const directory of [...begun].reverse()) await directory.publish('db');
    return imported;
  } catch (error) {
    for (const directory of begun) await directory.discard();
    throw error;
  }
}

/** The files of a member, once it does not run. Rejects with BackupError. */
export async function stoppedEtcd(directory: string, walDir?: string): Promise<EtcdFiles> {
  const storeDirectory = join(resolve(directory), 'member', 'snap');
  const logDirectory = resolve(walDir ?? join(directory, 'member', 'wal'));
  await refuseRunning(join(storeDirectory, 'db'));
  return { source: new NodeDisk('/'), storeDirectory, logDirectory, checksum: crc32c };
}

/**
 * etcd locks its store with flock, and Linux lists locks by device and inode. The device is not
 * compared, because some file systems name another one to stat. Where there is no list, the caller
 * is believed.
 */
async function refuseRunning(path: string): Promise<void> {
  const [locks, file] = await Promise.all([
    readFile('/proc/locks', 'utf8').catch(() => ''),
    stat(path).catch(() => undefined),
  ]);
  if (file === undefined) throw new BackupError(`${path} does not exist: this is not a data directory of etcd`);
  const isLocked = locks
    .split('\n')
    .some((line) => / (FLOCK|OFDLCK|POSIX) /.test(line) && line.includes(`:${file.ino} `));
  if (isLocked) throw new BackupError(`etcd is running on ${path}: stop it first`);
}
