/**
 * A driver for `unstorage`.
 *
 * @module unstorage
 */

import { inspect } from 'node:util';
import { ClosedError, EventType, type ValueSpace } from '@quorate/client';
import { callListener, type OptionTable, parseOptions, textCodec } from '@quorate/client/internal';
import type { Driver, TransactionOptions, Unwatch, WatchCallback } from 'unstorage';
import { followChanges } from './shared/changes.ts';
import { checkSpace } from './shared/check-space.ts';
import { ttlMax } from './shared/lease-ttl.ts';
import { StoredItems } from './unstorage/stored-items.ts';

/** Options of the driver. */
export interface QuorateDriverOptions {
  /**
   * Items are stored under the key prefix `BASE/`, and their deadlines under `BASE~deadline/`.
   * Default: `unstorage`.
   */
  readonly base?: string;
  /** TTL in seconds for items that are written without one. Default: no expiry. */
  readonly ttl?: number;
}

const optionNames: OptionTable<QuorateDriverOptions> = { base: 'string', ttl: 'number' };

/**
 * Stores the items of an `unstorage` for all processes. Its `watch` reports changes from every
 * process. An item is not returned after its TTL, even if the cluster was down during that time.
 *
 * One driver applies its own writes of a key in call order, even with a TTL, if its handle keeps the
 * write order, which a `Client` with several endpoints does not. A write with a TTL is skipped if a
 * later one overtakes it and succeeds, so a watcher may not see its value.
 *
 * An item with a TTL takes a second key, for its deadline. A user without permission for that key
 * gets a warning, its items expire like plain keys, and later writes can overtake them. Do not nest
 * the bases of two drivers: `getKeys`, `clear` and `watch` on `app` include the items of `app/pages`.
 *
 * Differences from the in-memory driver:
 *
 * - Items expire after their `ttl`. A negative one is rejected.
 * - Raw items must be bytes or text. `getItemRaw` returns a `Buffer`, and `getItem` decodes raw
 *   items as text.
 * - `watch` reports each change of the stored items, including expiry and `clear`, but not the
 *   removal of a missing item. It reports an expiry when the key is deleted, which can be late.
 * - `getKeys` returns sorted keys, and `dispose` keeps the items.
 *
 * @example
 * ```ts
 * const storage = createStorage({ driver: quorateDriver(db) });
 * await storage.setItem('page:home', { title: 'Home' }, { ttl: 60 });
 * ```
 */
export function quorateDriver(db: ValueSpace, options: QuorateDriverOptions = {}): Driver {
  checkSpace('a driver', db);
  const parsed = parseOptions('a driver', options, optionNames);
  const items = new StoredItems(db, parsed.base ?? 'unstorage', Boolean(parsed.ttl));
  const disposed = new AbortController();
  // Batch writes may pass no options, and the others may include those of other drivers.
  const ttlOf = (item: TransactionOptions | undefined): number | undefined => {
    const { ttl = parsed.ttl } = parseOptions('setItem', { ttl: zeroIfNaN(item?.['ttl']) }, { ttl: 'number' });
    return ttl && ttl <= ttlMax ? ttl : undefined;
  };
  return {
    name: 'quorate',
    flags: { ttl: true },
    options: { ...parsed },
    hasItem: (key) => items.has(key),
    getItem: async (key) => (await items.get(key))?.toString() ?? null,
    getItemRaw: async (key) => (await items.get(key)) ?? null,
    setItem: async (key, value, item) => items.put(key, textCodec.encode(value), ttlOf(item)),
    setItemRaw: async (key, value, item) => items.put(key, bytesOf(value), ttlOf(item)),
    removeItem: (key) => items.delete(key),
    getKeys: (base = '') => items.keys(base),
    clear: (base = '') => items.clear(base),
    watch: (callback) => watchItems(db, items, disposed.signal, callback),
    dispose: () => disposed.abort(),
  };
}

/** Copies the bytes, because the caller may reuse them while a lease is granted. */
function bytesOf(value: unknown): string | Uint8Array {
  if (typeof value === 'string') return textCodec.encode(value);
  if (value instanceof ArrayBuffer) return new Uint8Array(value.slice(0));
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
  throw new TypeError(`a raw item must be bytes or text, not ${inspect(value)}`);
}

/** Resolves once the watch is established. */
function watchItems(
  db: ValueSpace,
  items: StoredItems,
  disposed: AbortSignal,
  callback: WatchCallback,
): Promise<Unwatch> {
  const ended = new AbortController();
  return new Promise((resolve, reject) => {
    let isBegun = false;
    const following = followChanges(db, items.prefix, AbortSignal.any([disposed, ended.signal]), {
      begin: () => {
        isBegun = true;
        resolve(() => ended.abort());
      },
      change: ({ type, kv }) => {
        const event = type === EventType.DELETE ? 'remove' : 'update';
        if (items.isItem(kv)) callListener(callback, event, items.nameOf(kv));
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
