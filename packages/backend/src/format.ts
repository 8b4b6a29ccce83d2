/**
 * The store's format row, which keeps older versions from opening a store that they cannot handle.
 * It starts with the format name, optionally followed by a message. kvd 0.1.0 accepts only the bare
 * name, so with a message it refuses to start, prints the row, and changes nothing.
 */
import { UnsupportedError } from '@quorate/base';
import type { Backend } from './backend.ts';
import type { Bucket } from './buckets.ts';

export const formatBucket: Bucket = { name: 'format', id: 0 };
export const formatKey = 'format';
/**
 * The format that this version writes, and the latest that it reads. docs/internals/formats.md
 * describes each one.
 */
const formatVersion = 1;
export const format: string = `quorate ${formatVersion}`;

/** Throws UnsupportedError if the format row `found` names a later format. */
export function assertKnownFormat(found: string | undefined): void {
  const version = Number(/^quorate (\d+)/.exec(found ?? '')?.[1] ?? 0);
  if (version > formatVersion) throw new UnsupportedError(`a store of format ${version}, in which nothing was changed`);
}

/** Returns whether this version can read a store with the format row `found`. */
export function isReadableFormat(found: string | undefined): boolean {
  return found === format || found?.startsWith(`${format}, `) === true;
}

/**
 * Prevents kvd 0.1.0 from opening the store, with a message that tells the operator to install
 * `version`.
 */
export function requireMinimumVersion(store: Pick<Backend, 'get' | 'put'>, version: string): void {
  const text = `${format}, in use by kvd ${version}: nothing is damaged, install that version or a later one`;
  if (store.get(formatBucket, formatKey)?.toString('latin1') === text) return;
  store.put(formatBucket, formatKey, Buffer.from(text, 'latin1'));
}
