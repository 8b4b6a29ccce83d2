/**
 * Estimates which folders and keys use the most space. Exact sizes would require reading every
 * value, so it samples the version counts of each folder's first keys and the size of one value.
 */
import { type KeyValue, numberOf } from '../api/messages.ts';
import { type ByteString, fromBase64, prefixRange, toBase64 } from '../text/bytes.ts';
import { type Ask, childrenOf, firstChildrenOf } from './children.ts';

export interface Part {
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
  readonly parts: readonly Part[];
  /** False if some folders or keys were not examined. */
  readonly isAll: boolean;
}

/** An entry whose value size has not been sampled yet. */
interface Unread extends Pick<Part, 'path' | 'isFolder' | 'isRest' | 'keys' | 'versions'> {
  /** The key whose value is sampled. */
  readonly example: ByteString;
}

const separator = '/';
const lookedAtMax = 100;
const sampled = 100;
const readMax = 20;
/** Minimum number of versions for a key to be listed separately from its folder. */
const aloneMin = 10;

/** Returns the largest entries under `prefix`. `compacted` is the compaction revision. */
export async function largest(ask: Ask, compacted: number, prefix: ByteString = ''): Promise<Largest> {
  const { list, next } = await firstChildrenOf({ prefix, separator }, lookedAtMax, ask);
  const unread: Unread[] = [];
  for (const { path, isFolder, first } of list) {
    unread.push(...(isFolder ? await partsOfFolder(path, compacted, ask) : [partOfKey(first, compacted)]));
  }
  const most = unread.toSorted((a, b) => b.keys * b.versions - a.keys * a.versions).slice(0, readMax);
  const parts: Part[] = [];
  for (const part of most) parts.push(await withSize(part, ask));
  const found = { parts: sorted(parts), isAll: next === undefined && most.length === unread.length };
  return withInside(found, compacted, ask);
}

/**
 * Replaces a folder that uses at least half of the space with its contents, if it has subfolders.
 */
async function withInside({ parts, isAll }: Largest, compacted: number, ask: Ask): Promise<Largest> {
  const [top] = parts;
  const all = parts.reduce((sum, { bytes }) => sum + bytes, 0);
  if (!top?.isFolder || top.bytes < all / 2) return { parts, isAll };
  const { list } = await childrenOf({ prefix: top.path, separator }, lookedAtMax, ask);
  if (!list.some(({ isFolder }) => isFolder)) return { parts, isAll };
  const inside = await largest(ask, compacted, top.path);
  const others = parts.filter(({ path }) => !path.startsWith(top.path));
  return { parts: sorted([...inside.parts, ...others]), isAll: isAll && inside.isAll };
}

async function partsOfFolder(path: ByteString, compacted: number, ask: Ask): Promise<readonly Unread[]> {
  const { kvs = [], count } = await ask({ ...prefixRange(path), limit: sampled, keys_only: true, serializable: true });
  const keys = kvs.map((kv) => partOfKey(kv, compacted)).toSorted((a, b) => b.versions - a.versions);
  const all = versionsOf(keys);
  const isAlone = ({ versions }: Unread): boolean => keys.length === 1 || (versions >= aloneMin && versions >= all / 4);
  const others = keys.filter((key) => !isAlone(key));
  const alone = keys.filter(isAlone);
  const [first] = others;
  if (first === undefined) return alone;
  const versions = versionsOf(others) / others.length;
  const keysLeft = numberOf(count) - alone.length;
  const rest = { path, isFolder: true, isRest: alone.length > 0, keys: keysLeft, versions, example: first.path };
  return [...alone, rest];
}

function versionsOf(parts: readonly Unread[]): number {
  return parts.reduce((sum, { versions }) => sum + versions, 0);
}

function partOfKey(kv: KeyValue, compacted: number): Unread {
  const path = fromBase64(kv.key);
  return { path, isFolder: false, keys: 1, versions: keptVersions(kv, compacted), example: path };
}

/** Estimates how many versions survived compaction, assuming evenly spaced writes. */
function keptVersions({ version, create_revision, mod_revision }: KeyValue, compacted: number): number {
  const [written, created, last] = [numberOf(version), numberOf(create_revision), numberOf(mod_revision)];
  if (compacted < created || written <= 1) return written;
  return 1 + ((written - 1) * Math.max(0, last - compacted)) / (last - created);
}

async function withSize({ example, ...part }: Unread, ask: Ask): Promise<Part> {
  const { kvs: [found] = [] } = await ask({ key: toBase64(example), serializable: true });
  const valueBytes = fromBase64(found?.value ?? '').length;
  return { ...part, valueBytes, bytes: part.keys * part.versions * (example.length + valueBytes) };
}

function sorted(parts: readonly Part[]): readonly Part[] {
  return parts.toSorted((a, b) => b.bytes - a.bytes);
}
