/**
 * A driver for `unstorage`.
 *
 * @module unstorage
 */

import { inspect } from 'node:util';
import { ClosedError, EventType, type PutValueOptions, type ValueSpace } from '@quorate/client';
import { callListener, type OptionTable, parseStrictOptions, valuesOnly } from '@quorate/client/internal';
import type { Driver, TransactionOptions, Unwatch, WatchCallback } from 'unstorage';
import { followChanges } from './shared/changes.ts';
import { checkSpace } from './shared/check-space.ts';
import { deletePrefix } from './shared/delete-prefix.ts';
import { ttlMax } from './shared/lease-ttl.ts';

/** Options of the driver. */
export interface QuorateDriverOptions {
  /** Items are stored under the key prefix `BASE/`. Default: `unstorage`. */
  readonly base?: string;
  /** TTL in seconds for items that are written without one. Default: no expiry. */
  readonly ttl?: number;
}

const optionNames: OptionTable<QuorateDriverOptions> = { base: true, ttl: 'number' };

/**
 * Stores the items of an `unstorage` for all processes. Its `watch` reports changes from every
 * process.
 *
 * @example
 * ```ts
 * const storage = createStorage({ driver: quorateDriver(db) });
 * await storage.setItem('page:home', { title: 'Home' }, { ttl: 60 });
 * ```
 */
export function quorateDriver(db: ValueSpace, options: QuorateDriverOptions = {}): Driver {
  checkSpace('a driver', db);
  const parsed = parseStrictOptions('a driver', options, optionNames);
  const prefix = `${parsed.base ?? 'unstorage'}/`;
  const disposed = new AbortController();
  // Batch writes may pass no options, and the others may include those of other drivers.
  const limits = (item: TransactionOptions | undefined): PutValueOptions => {
    const { ttl = parsed.ttl } = parseStrictOptions('setItem', { ttl: zeroIfNaN(item?.['ttl']) }, optionNames);
    return ttl && ttl <= ttlMax ? { ttl } : {};
  };
  return {
    name: 'quorate',
    flags: { ttl: true },
    options: { ...parsed },
    hasItem: async (key) => (await db.kv.get(prefix + key, { countOnly: true }, valuesOnly())).count > 0,
    getItem: async (key) => (await db.text.get(prefix + key)) ?? null,
    getItemRaw: async (key) => (await db.bytes.get(prefix + key)) ?? null,
    setItem: (key, value, item) => db.text.put(prefix + key, value, limits(item)),
    setItemRaw: async (key, value, item) => db.bytes.put(prefix + key, bytesOf(value), limits(item)),
    removeItem: async (key) => {
      await db.text.delete(prefix + key);
    },
    getKeys: async (base = '') => {
      const { kvs } = await db.kv.get(prefix + base, { prefix: true, keysOnly: true });
      return kvs.map(({ key }) => key.toString().slice(prefix.length));
    },
    clear: async (base = '') => {
      await deletePrefix(db, prefix + base);
    },
    watch: (callback) => watchItems(db, prefix, disposed.signal, callback),
    dispose: () => disposed.abort(),
  };
}

/** Copies the bytes, because the caller may reuse them while a lease is granted. */
function bytesOf(value: unknown): Uint8Array {
  if (typeof value === 'string') return Buffer.from(value);
  if (value instanceof ArrayBuffer) return new Uint8Array(value.slice(0));
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
  throw new TypeError(`a raw item must be bytes or text, not ${inspect(value)}`);
}

/** Resolves once the watch is established. */
function watchItems(db: ValueSpace, prefix: string, disposed: AbortSignal, callback: WatchCallback): Promise<Unwatch> {
  const ended = new AbortController();
  return new Promise((resolve, reject) => {
    let isBegun = false;
    const following = followChanges(db, prefix, AbortSignal.any([disposed, ended.signal]), {
      begin: () => {
        isBegun = true;
        resolve(() => ended.abort());
      },
      change: ({ type, kv }) => {
        const event = type === EventType.DELETE ? 'remove' : 'update';
        callListener(callback, event, kv.key.toString().slice(prefix.length));
      },
      problem: (error) => {
        if (!isBegun) ended.abort();
        reject(error);
      },
    });
    // Has an effect only if the client was closed before the watch was established.
    void following.then(() => reject(new ClosedError()));
  });
}

/** Like 0, the NaN that `Number()` makes of an unset value means no expiry. */
function zeroIfNaN(ttl: number | undefined): number | undefined {
  return Number.isNaN(ttl) ? 0 : ttl;
}
