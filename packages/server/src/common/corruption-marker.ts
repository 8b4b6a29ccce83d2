/**
 * The marker file that prevents a corrupt store from being opened again. A store that returned
 * wrong bytes once may look healthy on the next startup, for example if all rows are intact and
 * only a pointer to one is wrong. The process that detects corruption therefore writes a marker,
 * which stays until the store is moved aside.
 *
 * WAL corruption is not recorded here. Votes and acknowledged entries exist only in the WAL, so
 * fetching the state from another member cannot repair a WAL that lost them.
 */
import { CorruptionError, type Disk } from '@quorate/base';

/** Name of the marker file in the member's directory. Its content is informational. */
export const corruptionMarkerName = 'store-damaged';

/** Whether `error` reports corruption of the store, as opposed to the WAL. */
export function isStoreCorruption(error: unknown): error is CorruptionError {
  return error instanceof CorruptionError && error.subject === 'backend';
}

/** Whether the store has been marked as corrupt. */
export function hasCorruptionMarker(disk: Disk): Promise<boolean> {
  return disk.exists(corruptionMarkerName);
}

/** Durably writes the corruption marker unless it already exists. */
export async function writeCorruptionMarker(disk: Disk, reason: string): Promise<void> {
  if (await hasCorruptionMarker(disk)) return;
  const file = await disk.create(corruptionMarkerName);
  await file.writeAndSync(0, [Buffer.from(`${reason}\n`, 'utf8')]);
  await file.close();
  await disk.syncDirectory('.');
}

/** Durably removes the corruption marker. */
export async function removeCorruptionMarker(disk: Disk): Promise<void> {
  await disk.remove(corruptionMarkerName);
  await disk.syncDirectory('.');
}
