/**
 * Chooses how much address space to reserve for a store. This is not a limit: a commit that outgrows
 * the map creates one of twice the size. lmdb keeps the old maps until the store closes, and crashes
 * if it cannot create a new one, so the first map should normally be the only one.
 */

const gibibyte = 1024 ** 3;
const mapBytesMin = gibibyte;
const mapBytesMax = 16 * gibibyte;
const quotaBytesDefault = 2 * gibibyte;

/**
 * Returns the initial map size for a store of `storeBytes`. A quota of 0 means the default, and a
 * negative one means no limit. The map is twice as large, because the quota excludes free pages.
 */
export function mapSizeFor(quotaBytes: number, storeBytes: number): number {
  if (quotaBytes < 0) return mapBytesMax;
  const expectedBytes = Math.max(quotaBytes || quotaBytesDefault, storeBytes);
  return Math.min(Math.max(2 * expectedBytes, mapBytesMin), mapBytesMax);
}
