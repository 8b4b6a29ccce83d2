/**
 * Estimates which folders and keys use the most space. Exact sizes would require reading every
 * value, so it samples the version counts of each folder's first keys and the size of one value.
 */
import { type KeyValue, numberOf } from '../api/messages.ts';
import { type ByteString, fromBase64, prefixRange, toBase64 } from '../text/bytes.ts';
import { childrenOf, firstChildrenOf, type RangeReader } from './children.ts';

export interface Usage {
  /** The full key, or the common prefix of the folder's keys. */
  readonly path: ByteString;
  readonly isFolder: boolean;
  /** True if some keys of this folder are listed separately. */
  readonly isRest?: boolean;
  readonly keys: number;
  /** Mean number of stored versions per sampled key, including the current one. */
  readonly versions: number;
  /** Size of one sampled value. */
  readonly valueBytes: number;
  /** Estimated total size. */
  readonly bytes: number;
}

export interface Largest {
  /** Sorted by size, largest first. */
  readonly entries: readonly Usage[];
  /** False if some folders or keys were not examined. */
  readonly isComplete: boolean;
}

/** An entry whose value size has not been sampled yet. */
interface Unsampled extends Pick<Usage, 'path' | 'isFolder' | 'isRest' | 'keys' | 'versions'> {
  /** The key whose value is sampled. */
  readonly example: ByteString;
}

const separator = '/';
const examinedMax = 100;
const sampled = 100;
const readMax = 20;
/** Minimum number of versions for a key to be listed separately from its folder. */
const hotKeyVersionsMin = 10;

/** Returns the largest entries under `prefix`. `compacted` is the compaction revision. */
export async function largest(readRange: RangeReader, compacted: number, prefix: ByteString = ''): Promise<Largest> {
  const { list, next } = await firstChildrenOf({ prefix, separator }, examinedMax, readRange);
  const unsampled: Unsampled[] = [];
  for (const { path, isFolder, first } of list) {
    unsampled.push(...(isFolder ? await usageOfFolder(path, compacted, readRange) : [usageOfKey(first, compacted)]));
  }
  const most = unsampled.toSorted((a, b) => b.keys * b.versions - a.keys * a.versions).slice(0, readMax);
  const entries: Usage[] = [];
  for (const entry of most) entries.push(await withSize(entry, readRange));
  const found = { entries: sorted(entries), isComplete: next === undefined && most.length === unsampled.length };
  return expandDominantFolder(found, compacted, readRange);
}

/**
 * Replaces a folder that uses at least half of the space with its contents, if it has subfolders.
 */
async function expandDominantFolder(
  { entries, isComplete }: Largest,
  compacted: number,
  readRange: RangeReader,
): Promise<Largest> {
  const [top] = entries;
  const all = entries.reduce((sum, { bytes }) => sum + bytes, 0);
  if (!top?.isFolder || top.bytes < all / 2) return { entries, isComplete };
  const { list } = await childrenOf({ prefix: top.path, separator }, examinedMax, readRange);
  if (!list.some(({ isFolder }) => isFolder)) return { entries, isComplete };
  const inside = await largest(readRange, compacted, top.path);
  const others = entries.filter(({ path }) => !path.startsWith(top.path));
  return { entries: sorted([...inside.entries, ...others]), isComplete: isComplete && inside.isComplete };
}

async function usageOfFolder(
  path: ByteString,
  compacted: number,
  readRange: RangeReader,
): Promise<readonly Unsampled[]> {
  const { kvs = [], count } = await readRange({
    ...prefixRange(path),
    limit: sampled,
    keys_only: true,
    serializable: true,
  });
  const keys = kvs.map((kv) => usageOfKey(kv, compacted)).toSorted((a, b) => b.versions - a.versions);
  const all = versionsOf(keys);
  const isHot = ({ versions }: Unsampled): boolean =>
    keys.length === 1 || (versions >= hotKeyVersionsMin && versions >= all / 4);
  const others = keys.filter((key) => !isHot(key));
  const hot = keys.filter(isHot);
  const [first] = others;
  if (first === undefined) return hot;
  const versions = versionsOf(others) / others.length;
  const keysLeft = numberOf(count) - hot.length;
  const rest = { path, isFolder: true, isRest: hot.length > 0, keys: keysLeft, versions, example: first.path };
  return [...hot, rest];
}

function versionsOf(entries: readonly Unsampled[]): number {
  return entries.reduce((sum, { versions }) => sum + versions, 0);
}

function usageOfKey(kv: KeyValue, compacted: number): Unsampled {
  const path = fromBase64(kv.key);
  return { path, isFolder: false, keys: 1, versions: keptVersions(kv, compacted), example: path };
}

/** Estimates how many versions survived compaction, assuming evenly spaced writes. */
function keptVersions({ version, create_revision, mod_revision }: KeyValue, compacted: number): number {
  const [written, created, last] = [numberOf(version), numberOf(create_revision), numberOf(mod_revision)];
  if (compacted < created || written <= 1) return written;
  return 1 + ((written - 1) * Math.max(0, last - compacted)) / (last - created);
}

async function withSize({ example, ...entry }: Unsampled, readRange: RangeReader): Promise<Usage> {
  const { kvs: [found] = [] } = await readRange({ key: toBase64(example), serializable: true });
  const valueBytes = fromBase64(found?.value ?? '').length;
  return { ...entry, valueBytes, bytes: entry.keys * entry.versions * (example.length + valueBytes) };
}

function sorted(entries: readonly Usage[]): readonly Usage[] {
  return entries.toSorted((a, b) => b.bytes - a.bytes);
}
