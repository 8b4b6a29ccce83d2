/**
 * Clears the data directory of a replica whose member was removed, so that it can be a client and
 * get a seat again. The decision is first recorded in the discovery file, so that the next startup
 * finishes the job after a crash, instead of finding a partial log.
 *
 * After a handover, the data is deleted. A member that was removed in its absence cannot tell a
 * replacement from a disaster recovery that lost writes, so its data moves to `db.replaced` and
 * `wal.replaced`. Only the latest such copy is kept.
 */
import { type ClusterId, type Disk, joinPath, randomId } from '@quorate/base';
import { removeCorruptionMarker } from '../common/corruption-marker.ts';
import {
  type DiscoveryRecord,
  type RetiredData,
  readDiscoveryFile,
  writeDiscoveryFile,
} from '../discovery/discovery-file.ts';
import type { Runtime } from '../runtime.ts';
import { nextStoreName, storeName } from '../snapshots/snapshotter.ts';
import { removeIndexFile } from '../state/index-file.ts';

const keptSuffix = '.replaced';

/**
 * Clears the directory of a stopped member whose removal a quorum has confirmed, or that is a copy.
 * Without `peerUrls`, the replica counts as new afterward.
 */
export async function retire(
  runtime: Runtime,
  walDirectory: string,
  record: Pick<DiscoveryRecord, 'peerUrls'> & { readonly clusterId: ClusterId; readonly retiredData: RetiredData },
): Promise<void> {
  const { disk, backends, random } = runtime;
  if (record.retiredData === 'keep') {
    const keptWal = walDirectory + keptSuffix;
    await disk.makeDirectory(keptWal);
    await backends.remove(storeName + keptSuffix);
    await clear(disk, keptWal, undefined);
  }
  await writeDiscoveryFile(disk, { ...record, incarnation: randomId(random) });
  await finishRetirement(runtime, walDirectory);
}

/** Carries out a recorded retirement, if there is one. */
export async function finishRetirement(runtime: Runtime, walDirectory: string): Promise<void> {
  const { disk, backends } = runtime;
  const record = await readDiscoveryFile(disk);
  if (record?.retiredData === undefined) return;
  const keeps = record.retiredData === 'keep';
  if (keeps && (await backends.exists(storeName))) await backends.replace(storeName, storeName + keptSuffix);
  await clear(disk, walDirectory, keeps ? walDirectory + keptSuffix : undefined);
  for (const name of [storeName, nextStoreName]) await backends.remove(name);
  await removeIndexFile(runtime);
  await removeCorruptionMarker(disk);
  await writeDiscoveryFile(disk, { ...record, retiredData: undefined });
}

/** Durably moves the files of `directory` to `target`, or deletes them if there is none. */
async function clear(disk: Disk, directory: string, target: string | undefined): Promise<void> {
  const names = await disk.list(directory);
  for (const name of names) {
    const path = joinPath(directory, name);
    await (target === undefined ? disk.remove(path) : disk.rename(path, joinPath(target, name)));
  }
  if (target !== undefined) await disk.syncDirectory(target);
  await disk.syncDirectory(directory);
}
