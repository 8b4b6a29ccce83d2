/**
 * `kvctl snapshot restore` into a directory of this machine, whole or not at all; what is restored:
 * `backup/src/restore/restore.ts`.
 */

import { rm } from 'node:fs/promises';
import { isAbsolute, join, relative, resolve } from 'node:path';
import { lmdbBackendFactory } from '@quorate/backend';
import { type Disk, type DiskFile, type Logger, noCrashPoints, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { NodeDisk, nodeRandom, RelocatedDisk } from '@quorate/runtime';
import { StartError, walDirectory } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { type FoundingFlags, foundingMembers } from './founding.ts';
import { beginDirectory, type NewDirectory, openBackupFile } from './offline-files.ts';
import { type Restored, restoreBackup } from './restore.ts';

export interface RestoreDataDirOptions extends FoundingFlags {
  /**
   * The backup, or what makes it in a directory on the disk of the new one: for as long as the
   * restore takes.
   */
  readonly file: string | ((directory: string) => Promise<string>);
  /** `--data-dir`: absent or empty. */
  readonly dataDir: string;
  /** `--wal-dir`: absent or empty; undefined: inside the data directory. */
  readonly walDir: string | undefined;
  readonly clusterToken: string;
  readonly skipHashCheck: boolean;
  readonly bumpRevision: number;
  readonly logger: Logger;
}

/**
 * Builds the directory beside its place (or in it, when it is there and empty) and renames it when
 * all of it is durable; on failure nothing is left. Rejects with StartError, StorageError or
 * BackupError.
 */
export async function restoreDataDir(options: RestoreDataDirOptions): Promise<Restored> {
  const members = foundingMembers(options);
  const { file: source } = options;
  let file = typeof source === 'string' ? await openBackupFile(source) : undefined;
  const begun: NewDirectory[] = [];
  try {
    const data = await beginDirectory(options.dataDir, 'data-dir');
    begun.push(data);
    if (typeof source !== 'string') file = await openAndRemove(await source(data.staging));
    const disk = await diskFor(options, data, begun);
    const backends = lmdbBackendFactory({
      directory: data.staging,
      clock: nodeClock,
      logger: options.logger,
      meter: silentMeter,
      crash: noCrashPoints,
    });
    const world = { disk, backends, clock: nodeClock, random: nodeRandom, checksum: crc32c };
    const restored = await restoreBackup({ ...options, ...world, file: file!, members });
    // The store comes last: a log without it is refused at a start, a store without its log as
    // well.
    for (const directory of [...begun].reverse()) await directory.publish('db');
    return restored;
  } catch (error) {
    for (const directory of begun) await directory.discard();
    throw error;
  } finally {
    await file?.close();
  }
}

/** The file can be read until it is closed, and leaves nothing in the directory. */
async function openAndRemove(path: string): Promise<DiskFile> {
  const file = await openBackupFile(path);
  await rm(path);
  return file;
}

/** The disk of the new directory, with the log where `--wal-dir` wants it. */
export async function diskFor(
  options: Pick<RestoreDataDirOptions, 'dataDir' | 'walDir'>,
  data: NewDirectory,
  begun: NewDirectory[],
): Promise<Disk> {
  const disk = new NodeDisk(data.staging);
  if (options.walDir === undefined) return disk;
  const inside = relative(resolve(options.dataDir), resolve(options.walDir));
  const around = relative(resolve(options.walDir), resolve(options.dataDir));
  if (isBelow(around) || inside === '') {
    throw new StartError('wal-dir must not be, or hold, the data directory');
  }
  if (isBelow(inside)) return new RelocatedDisk(disk, walDirectory, new NodeDisk(join(data.staging, inside)));
  const wal = await beginDirectory(options.walDir, 'wal-dir');
  begun.push(wal);
  return new RelocatedDisk(disk, walDirectory, new NodeDisk(wal.staging));
}

/** Whether a relative path leads down. */
function isBelow(path: string): boolean {
  return path !== '' && path !== '..' && !path.startsWith('../') && !isAbsolute(path);
}
