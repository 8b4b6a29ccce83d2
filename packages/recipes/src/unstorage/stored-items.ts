/**
 * Reads and writes the items of an unstorage driver, and hides those whose deadline has passed.
 *
 * | key | value |
 * |---|---|
 * | `BASE/KEY` | the item |
 * | `BASE~deadline/KEY` | Unix time in milliseconds at which an item with a TTL expires; has the item's lease |
 */
import { type KeyValue, KvError, op, type ValueSpace } from '@quorate/client';
import {
  checkTtl,
  isTooLarge,
  valuesOnly,
  warnOfMilliseconds,
  warnOnce,
  withTtlLeases,
} from '@quorate/client/internal';
import { isExpired } from '../shared/deadline.ts';
import { deletePrefix } from '../shared/delete-prefix.ts';

interface Range {
  readonly prefix?: boolean;
  readonly keysOnly?: boolean;
}

export class StoredItems {
  /** The key prefix of the items. */
  readonly prefix: string;
  readonly #deadlinePrefix: string;
  readonly #db: ValueSpace;

  constructor(db: ValueSpace, base: string) {
    this.prefix = `${base}/`;
    this.#deadlinePrefix = `${base}~deadline/`;
    this.#db = db;
  }

  async get(key: string): Promise<Buffer | undefined> {
    return (await this.#read(key, {}))[0]?.value;
  }

  async has(key: string): Promise<boolean> {
    return (await this.#read(key, { keysOnly: true })).length > 0;
  }

  async keys(base: string): Promise<string[]> {
    return (await this.#read(base, { prefix: true, keysOnly: true })).map((item) => this.nameOf(item));
  }

  /** Returns the key by which unstorage knows an item. */
  nameOf({ key }: KeyValue): string {
    return key.toString().slice(this.prefix.length);
  }

  /** Writes an item, which is permanent without a `ttl` in seconds. */
  async put(key: string, value: string | Uint8Array, ttl: number | undefined): Promise<void> {
    const { kv, clock } = this.#db;
    if (ttl === undefined) return void (await kv.put(this.prefix + key, value));
    checkTtl(ttl);
    warnOfMilliseconds('a value', ttl);
    // As in Redis, an item outlasts the last millisecond of its TTL, because the clock rounds down.
    const deadlineMs = Math.floor(clock.wallMs() + ttl * 1_000) + 1;
    await withTtlLeases(this.#db, new Set([ttl]), {}, async (leases) => {
      const lease = leases.get(ttl)!;
      const putItem = op.put(this.prefix + key, value, { lease });
      try {
        await kv.txn({ success: [putItem, op.put(this.#deadlinePrefix + key, `${deadlineMs}`, { lease })] });
      } catch (error) {
        if (!isDenied(error)) throw error;
        await kv.txn({ success: [putItem] });
        this.#warnOfPermission();
      }
      return true;
    });
  }

  async delete(key: string): Promise<void> {
    try {
      await this.#deleteWithDeadlines(key, {});
    } catch (error) {
      if (!isDenied(error)) throw error;
      await this.#db.kv.delete(this.prefix + key);
    }
  }

  async clear(base: string): Promise<void> {
    try {
      await this.#deleteWithDeadlines(base, { prefix: true });
    } catch (error) {
      if (!isDenied(error) && !isTooLarge(error)) throw error;
      // Deadlines are left to their leases: a separate delete could hit that of a concurrent write.
      await deletePrefix(this.#db, this.prefix + base);
    }
  }

  /** Returns the items of a range that have not expired. */
  async #read(key: string, range: Range): Promise<readonly KeyValue[]> {
    const { kv, clock } = this.#db;
    const success = [
      op.get(this.prefix + key, range),
      op.get(this.#deadlinePrefix + key, { ...range, keysOnly: false }),
    ];
    try {
      const { responses } = await kv.txn({ success }, valuesOnly());
      const [items = [], deadlines = []] = responses.map(({ responseRange }) => responseRange?.kvs);
      const byName = new Map(deadlines.map((one) => [one.key.toString().slice(this.#deadlinePrefix.length), one]));
      return items.filter((item) => !isExpired(clock, deadlineOf(item, byName.get(this.nameOf(item)))));
    } catch (error) {
      if (!isDenied(error)) throw error;
      const { kvs } = await kv.get(this.prefix + key, range, valuesOnly());
      if (kvs.some(({ lease }) => lease !== 0n)) this.#warnOfPermission();
      return kvs;
    }
  }

  async #deleteWithDeadlines(key: string, range: Pick<Range, 'prefix'>): Promise<void> {
    const success = [this.prefix, this.#deadlinePrefix].map((prefix) => op.delete(prefix + key, range));
    await this.#db.kv.txn({ success });
  }

  #warnOfPermission(): void {
    warnOnce(
      `unstorage items can outlive their ttl, because this user has no permission for the key prefix "${this.#deadlinePrefix}"; ` +
        `grant the same permission as for "${this.prefix}"`,
    );
  }
}

/** Ignores a deadline that an item has outdated: one without a TTL, or one from an earlier release. */
function deadlineOf(item: KeyValue, stored: KeyValue | undefined): number | undefined {
  return stored !== undefined && stored.modRevision >= item.modRevision ? Number(stored.value.toString()) : undefined;
}

/** Roles that were set up for earlier releases may cover only the items. */
function isDenied(error: unknown): boolean {
  return error instanceof KvError && error.code === 'permissionDenied';
}
