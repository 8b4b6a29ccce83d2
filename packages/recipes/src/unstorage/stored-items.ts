/**
 * Reads and writes the items of an unstorage driver, and hides those whose deadline has passed.
 *
 * | key | value |
 * |---|---|
 * | `BASE/KEY` | the item |
 * | `BASE~deadline/KEY` | Unix time in milliseconds at which an item with a TTL expires; has the item's lease |
 */
import { compare, type KeyValue, KvError, op, type ValueSpace } from '@quorate/client';
import { callerAccess, checkValueTtl, endOfPrefix, valuesOnly, warnOnce } from '@quorate/client/internal';
import { isExpired } from '../shared/deadline.ts';
import { deletePrefix } from '../shared/delete-prefix.ts';
import { OrderedWrites } from '../shared/ordered-writes.ts';
import { scan } from '../shared/scan.ts';

const deadlineSuffix = '~deadline/';

export class StoredItems {
  /** The key prefix of the items. */
  readonly prefix: string;
  readonly #deadlinePrefix: string;
  readonly #db: ValueSpace;
  readonly #writes: OrderedWrites;
  /**
   * Whether a read fetches an item together with its deadline, which saves a request. Otherwise it
   * fetches the item first, so that a permanent one needs no permission for deadlines.
   */
  #expectsDeadlines: boolean;

  constructor(db: ValueSpace, base: string, expectsDeadlines: boolean) {
    this.prefix = `${base}/`;
    this.#deadlinePrefix = base + deadlineSuffix;
    this.#db = db;
    this.#writes = new OrderedWrites(db);
    this.#expectsDeadlines = expectsDeadlines;
  }

  async get(key: string): Promise<Buffer | undefined> {
    // On an embedded handle, a plain get needs no request, unlike a transaction.
    if (this.#expectsDeadlines && !callerAccess.isEmbedded(this.#db)) return (await this.#read(key, false))?.value;
    const [item] = (await this.#db.kv.get(this.prefix + key, undefined, valuesOnly())).kvs;
    // Only an item with a lease can have a deadline.
    return (item?.lease ? await this.#read(key, false) : item)?.value;
  }

  async has(key: string): Promise<boolean> {
    if (this.#expectsDeadlines) return (await this.#read(key, true)) !== undefined;
    const item = this.prefix + key;
    // A read without the value need not return the lease, so a comparison checks it.
    const ifNoLease = { compare: [compare.lease(item, '=', 0n)], success: [op.get(item, { keysOnly: true })] };
    const { succeeded, responses } = await this.#db.kv.txn(ifNoLease, valuesOnly());
    return (succeeded ? responses[0]!.responseRange!.kvs[0] : await this.#read(key, true)) !== undefined;
  }

  async keys(base: string): Promise<string[]> {
    const [passed, { kvs }] = await Promise.all([
      this.#passedDeadlines(base),
      this.#db.kv.get(this.prefix + base, { prefix: true, keysOnly: true }),
    ]);
    return kvs
      .filter((item) => this.isItem(item) && this.#isLive(item, passed.get(this.nameOf(item))))
      .map((item) => this.nameOf(item));
  }

  /** Returns false for a deadline of a driver whose base is inside this one. The keys of unstorage contain no slash. */
  isItem({ key }: KeyValue): boolean {
    return !key.includes(deadlineSuffix, Buffer.byteLength(this.prefix));
  }

  /** Returns the key by which unstorage knows an item. */
  nameOf({ key }: KeyValue): string {
    return key.toString().slice(this.prefix.length);
  }

  /** Writes an item, which is permanent without a `ttl` in seconds. */
  async put(key: string, value: string | Uint8Array, ttl: number | undefined): Promise<void> {
    const { kv, clock } = this.#db;
    const stored = this.prefix + key;
    if (ttl === undefined) return void (await this.#writes.send(stored, () => kv.put(stored, value)));
    checkValueTtl(ttl);
    // As in Redis, an item outlasts the last millisecond of its TTL, because the clock rounds down.
    const deadlineMs = Math.floor(clock.wallMs() + ttl * 1_000) + 1;
    await this.#writes.sendWithTtl(stored, ttl, async (lease) => {
      const putItem = op.put(stored, value, { lease });
      try {
        await kv.txn({ success: [putItem, op.put(this.#deadlinePrefix + key, `${deadlineMs}`, { lease })] });
        this.#expectsDeadlines = true;
      } catch (error) {
        if (!isDenied(error)) throw error;
        await kv.txn({ success: [putItem] });
        this.#warnOfPermission();
      }
    });
  }

  async delete(key: string): Promise<void> {
    await this.#writes.send(this.prefix + key, () => this.#db.kv.delete(this.prefix + key));
    await this.#deleteDeadlines(key, {});
  }

  async clear(base: string): Promise<void> {
    await this.#writes.sendClear([this.prefix + base], () => deletePrefix(this.#db, this.prefix + base));
    await this.#deleteDeadlines(base, { prefix: true });
  }

  /**
   * Deletes the deadlines of a range that has no items, or else leaves them to their leases. It is a
   * separate request, because retrying a denied delete of items would reorder it with later writes.
   */
  async #deleteDeadlines(key: string, range: { readonly prefix?: boolean }): Promise<void> {
    const items = this.prefix + key;
    const isEmpty = {
      ...compare.version(items, '=', 0),
      ...(range.prefix && { rangeEnd: endOfPrefix(Buffer.from(items)) }),
    };
    await this.#db.kv
      .txn({ compare: [isEmpty], success: [op.delete(this.#deadlinePrefix + key, range)] })
      .catch(() => undefined);
  }

  /** Returns them by the item's name. It reads in pages, so that they do not limit the number of items. */
  async #passedDeadlines(base: string): Promise<Map<string, KeyValue>> {
    const passed = new Map<string, KeyValue>();
    try {
      for await (const kvs of scan(this.#db, { prefix: this.#deadlinePrefix + base }, {}))
        for (const deadline of kvs)
          if (isExpired(this.#db.clock, Number(deadline.value.toString())))
            passed.set(deadline.key.toString().slice(this.#deadlinePrefix.length), deadline);
    } catch (error) {
      if (!isDenied(error)) throw error;
    }
    return passed;
  }

  /** Returns an item unless it has expired. */
  async #read(key: string, keysOnly: boolean): Promise<KeyValue | undefined> {
    const { kv } = this.#db;
    const success = [op.get(this.prefix + key, { keysOnly }), op.get(this.#deadlinePrefix + key)];
    try {
      const { responses } = await kv.txn({ success }, valuesOnly());
      const [item, deadline] = responses.map(({ responseRange }) => responseRange!.kvs[0]);
      if (deadline !== undefined) this.#expectsDeadlines = true;
      return item && this.#isLive(item, deadline) ? item : undefined;
    } catch (error) {
      if (!isDenied(error)) throw error;
      this.#expectsDeadlines = false;
      const [item] = (await kv.get(this.prefix + key, { keysOnly }, valuesOnly())).kvs;
      if (item?.lease) this.#warnOfPermission();
      return item;
    }
  }

  /** A later write outdates a deadline. One without a lease is from a copy, which has lost the order of the writes. */
  #isLive(item: KeyValue, deadline: KeyValue | undefined): boolean {
    if (deadline === undefined || deadline.lease === 0n || deadline.modRevision < item.modRevision) return true;
    return !isExpired(this.#db.clock, Number(deadline.value.toString()));
  }

  #warnOfPermission(): void {
    warnOnce(
      `unstorage items can outlive their ttl, because this user has no permission for the key prefix "${this.#deadlinePrefix}"; ` +
        `grant the same permission as for "${this.prefix}"`,
    );
  }
}

/** Roles that were set up for earlier releases may cover only the items. */
function isDenied(error: unknown): boolean {
  return error instanceof KvError && error.code === 'permissionDenied';
}
