/**
 * The marker file that prevents a corrupt store from being opened again. A store that returned
 * wrong bytes once may look healthy on the next startup, for example if all rows are intact and
 * only a pointer to one is wrong. The process that detects corruption therefore writes a marker,
 * which stays until another store is created.
 *
 * A startup may also fail on a file that is missing, outdated or still being copied. Its marker
 * therefore has the fingerprint of that file, and applies to no other. A running member cannot take
 * a fingerprint, because a commit may be in progress.
 *
 * WAL corruption is not recorded here. Votes and acknowledged entries exist only in the WAL, so
 * fetching the state from another member cannot repair a WAL that lost them.
 */
import { CorruptionError, type Disk } from '@quorate/base';
import { crc32c } from '@quorate/wal';

/** Name of the live store in the member's directory. */
export const storeName = 'db';

/** Name of the marker file in the member's directory. Its first line is the reason. */
export const corruptionMarkerName = 'store-damaged';

/** How much of a store its fingerprint covers. That includes both meta pages, one of which every commit changes. */
export const fingerprintedBytes: number = 128 * 1024;

/** Returns the line that ties a marker to a file of `sizeBytes` that starts with `head`. A missing file is empty. */
export function fingerprintLine(sizeBytes: number, head: Buffer): string {
  return `fingerprint ${sizeBytes} ${crc32c(head, 0)}\n`;
}

/** Whether `error` reports corruption of the store, as opposed to the WAL. */
export function isStoreCorruption(error: unknown): error is CorruptionError {
  return error instanceof CorruptionError && error.subject === 'backend';
}

/** Whether there is a marker, unless it was written for another file than the current store. */
export async function hasCorruptionMarker(disk: Disk): Promise<boolean> {
  return (await disk.exists(corruptionMarkerName)) && !(await isForAnotherStore(disk));
}

/** Like {@link hasCorruptionMarker}, but removes the marker of another file, which would block a new one. */
export async function settleCorruptionMarker(disk: Disk): Promise<boolean> {
  if (!(await disk.exists(corruptionMarkerName))) return false;
  if (!(await isForAnotherStore(disk))) return true;
  await removeCorruptionMarker(disk);
  return false;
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

async function isForAnotherStore(disk: Disk): Promise<boolean> {
  try {
    const [, marker] = await startOf(disk, corruptionMarkerName);
    const recorded = /^fingerprint \d+ \d+\n/m.exec(marker.toString())?.[0];
    return recorded !== undefined && recorded !== fingerprintLine(...(await startOf(disk, storeName)));
  } catch {
    // A missing or unreadable file does not refute the marker.
    return false;
  }
}

async function startOf(disk: Disk, name: string): Promise<[sizeBytes: number, head: Buffer]> {
  const file = await disk.open(name, { write: false });
  try {
    return [await file.size(), await file.read(0, fingerprintedBytes)];
  } finally {
    await file.close();
  }
}
