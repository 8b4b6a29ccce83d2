/**
 * Tracks which keys are attached to which lease. One map serves both directions: a lease's keys
 * form an intrusive linked list through the map entries, so leases without keys need no extra
 * memory.
 */
import { type Key, KeyMap } from '@quorate/base';

/** An object that keys can be attached to. {@link Attachments} manages its fields. */
export interface Holder {
  /** The most recently attached key. */
  lastKey: Attachment | undefined;
  keyCount: number;
  /** Total length of the attached keys. */
  keyBytes: number;
}

/** A key's node in its holder's linked list. */
interface Attachment {
  readonly key: Key;
  readonly holder: Holder;
  /** The previous and next keys of the same holder, in attachment order. */
  earlier: Attachment | undefined;
  later: Attachment | undefined;
}

/** Maps each key to at most one holder. */
export class Attachments<H extends Holder> {
  readonly #byKey = new KeyMap<Attachment>();

  get size(): number {
    return this.#byKey.size;
  }

  holderOf(key: Key): H | undefined {
    return this.#byKey.get(key)?.holder as H | undefined;
  }

  *[Symbol.iterator](): Generator<readonly [Key, H]> {
    for (const [key, { holder }] of this.#byKey) yield [key, holder as H];
  }

  /** Attaches a key to `holder`, detaching it from any previous holder. */
  attach(holder: H, key: Key): void {
    this.detach(key);
    const attachment: Attachment = { key, holder, earlier: holder.lastKey, later: undefined };
    if (holder.lastKey !== undefined) holder.lastKey.later = attachment;
    holder.lastKey = attachment;
    holder.keyCount++;
    holder.keyBytes += key.length;
    this.#byKey.set(key, attachment);
  }

  /** Detaches a key from its holder, if it has one. */
  detach(key: Key): void {
    const attachment = this.#byKey.get(key);
    if (attachment === undefined) return;
    const { holder, earlier, later } = attachment;
    if (earlier !== undefined) earlier.later = later;
    if (later !== undefined) later.earlier = earlier;
    else holder.lastKey = earlier;
    holder.keyCount--;
    holder.keyBytes -= key.length;
    this.#byKey.delete(key);
  }
}

/** Iterates over a holder's keys, which must not change during iteration. */
export function* keysOf(holder: Holder): Generator<Key> {
  for (let at = holder.lastKey; at !== undefined; at = at.earlier) yield at.key;
}
