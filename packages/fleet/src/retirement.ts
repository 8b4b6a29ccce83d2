/**
 * Clears the data directory of a replica whose data is not needed, so that it can be a client and
 * get a seat again. The decision is first recorded in the discovery file, so that the next startup
 * finishes the job after a crash, instead of finding a partial log.
 *
 * After a handover, the data is deleted. Otherwise it moves to `db.replaced` and `wal.replaced`, or
 * to `db.superseded` and `wal.superseded` if it may have writes that the cluster lacks. Only the
 * latest copy of each kind is kept.
 */
import { type ClusterId, type Disk, joinPath, randomId } from '@quorate/base';
import {
  type DiscoveryRecord,
  type RetiredData,
  readDiscoveryFile,
  removeSeatFile,
  writeDiscoveryFile,
} from '@quorate/formation';
import { nextStoreName, type Runtime, removeCorruptionMarker, removeIndexFile, storeName } from '@quorate/server';

/** The suffix under which each kind of data is kept. */
export const keptSuffixes: Readonly<Record<RetiredData, string | undefined>> = {
  delete: undefined,
  keep: '.replaced',
  superseded: '.superseded',
};

/**
 * Clears the directory of a stopped member that a quorum can do without, or that is a copy.
 * Without `peerUrls`, the replica counts as new afterward.
 */
export async function retire(
  runtime: Runtime,
  walDirectory: string,
  record: Pick<DiscoveryRecord, 'peerUrls' | 'knownMembers' | 'epoch'> & {
    readonly clusterId: ClusterId;
    readonly retiredData: RetiredData;
  },
): Promise<void> {
  const { disk, backends, random } = runtime;
  const keptSuffix = keptSuffixes[record.retiredData];
  if (keptSuffix !== undefined) {
    await backends.remove(storeName + keptSuffix);
    await clear(disk, walDirectory + keptSuffix, undefined);
  }
  await writeDiscoveryFile(disk, { ...record, incarnation: randomId(random) });
  await finishRetirement(runtime, walDirectory);
}

/** Carries out a recorded retirement, if there is one. */
export async function finishRetirement(runtime: Runtime, walDirectory: string): Promise<void> {
  const { disk, backends } = runtime;
  const record = await readDiscoveryFile(disk);
  if (record?.retiredData === undefined) return;
  const keptSuffix = keptSuffixes[record.retiredData];
  const keeps = keptSuffix !== undefined;
  if (keeps && (await backends.exists(storeName))) await backends.replace(storeName, storeName + keptSuffix);
  await clear(disk, walDirectory, keeps ? walDirectory + keptSuffix : undefined);
  for (const name of [storeName, nextStoreName]) await backends.remove(name);
  await removeIndexFile(runtime);
  await removeCorruptionMarker(disk);
  await removeSeatFile(disk);
  await writeDiscoveryFile(disk, { ...record, retiredData: undefined });
}

/** Durably moves the files of `directory` to `target`, or deletes them if there is none. Creates a missing `directory`. */
async function clear(disk: Disk, directory: string, target: string | undefined): Promise<void> {
  const names = await disk.list(directory);
  if (names.length === 0) await disk.makeDirectory(directory);
  for (const name of names) {
    const path = joinPath(directory, name);
    await (target === undefined ? disk.remove(path) : disk.rename(path, joinPath(target, name)));
  }
  if (target !== undefined) await disk.syncDirectory(target);
  await disk.syncDirectory(directory);
}
