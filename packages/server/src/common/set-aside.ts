/** Names the former stores that stay in a data directory until an operator deletes them: corrupt ones, and those of a fleet. */
import type { BackendFactory } from '@quorate/backend';
import { type Disk, joinPath } from '@quorate/base';
import { storeName } from './corruption-marker.ts';

/** File name under which a corrupt store is kept until the operator deletes it. */
export const corruptStoreName = 'db.damaged';
/** Used while that name is taken, so that a retry does not overwrite the input of the first attempt. */
export const laterStoreName: string = `${corruptStoreName}.latest`;

export const setAsideDirectory = 'set-aside';
export const divergedSuffix = '-diverged';
/** Versions up to 0.12.0 set data aside by adding these suffixes to `db` and `wal`. */
export const legacySetAsideSuffixes = { keep: '.replaced', superseded: '.superseded' } as const;
/** Matches the timestamps that name set-aside data, but not other names such as `lost+found`. */
const namePattern = new RegExp(`^\\d{8}T\\d{6}Z(${divergedSuffix})?$`);

/** Returns the paths of the data that a replica of any version has set aside. */
export async function listSetAside({
  disk,
  backends,
}: {
  readonly disk: Disk;
  readonly backends: BackendFactory;
}): Promise<string[]> {
  const names = (await disk.list(setAsideDirectory)).filter((name) => namePattern.test(name));
  const paths = names.map((name) => joinPath(setAsideDirectory, name));
  for (const suffix of Object.values(legacySetAsideSuffixes)) {
    if (await backends.exists(storeName + suffix)) paths.push(storeName + suffix);
  }
  return paths;
}
