/**
 * Collects the events of a revision that is too large for one event loop iteration. Clients are
 * guaranteed complete revisions, so the events are collected over several iterations and then sent
 * to one watcher per iteration, since each response can be many megabytes.
 */
import type { Key } from '@quorate/base';
import { unbounded } from '../index/interval-tree.ts';
import type { Change } from '../types.ts';
import type { WatchEvent } from './watch-events.ts';
import type { Watcher } from './watch-stream.ts';
import { WatcherGroup } from './watcher-group.ts';

/** The encoded events of one watcher. */
export interface Collected {
  readonly events: Buffer[];
  sizeBytes: number;
}

/** The estimated memory of an encoded event without its bytes, and of a reference to one. */
const eventOverheadBytes = 128;
const referenceBytes = 8;

export class LargeRevision {
  readonly revision: number;
  /** The sub revision to read next, or undefined once all changes are collected. */
  rest: number | undefined;
  /**
   * The watchers that events are collected for. Watchers added later read the revision separately.
   */
  readonly watchers: WatcherGroup<Watcher> = new WatcherGroup();
  /** The watchers that have unsent events. */
  readonly collected: Map<Watcher, Collected> = new Map();
  /** The memory of all collected events. Those that watchers share count once. */
  sizeBytes = 0;

  constructor(revision: number, watchers: Iterable<Watcher>) {
    this.revision = revision;
    for (const watcher of watchers) this.watchers.add(watcher);
  }

  /**
   * Adds an event to the watchers that want it. Encoding it now avoids a long pause at delivery.
   */
  collect(event: WatchEvent): void {
    const { key, type } = event.change;
    let plainBytes = 0;
    let withPreviousBytes = 0;
    this.watchers.match(key, (watcher) => {
      if (!watcher.wants(type)) return;
      const encoded = event.alone(watcher.prevKv)[0]!;
      const bytes = eventOverheadBytes + encoded.length;
      if (watcher.prevKv) withPreviousBytes = bytes;
      else plainBytes = bytes;
      let collected = this.collected.get(watcher);
      if (collected === undefined) {
        collected = { events: [], sizeBytes: 0 };
        this.collected.set(watcher, collected);
      }
      collected.events.push(encoded);
      collected.sizeBytes += bytes;
      this.sizeBytes += referenceBytes;
    });
    this.sizeBytes += plainBytes + withPreviousBytes;
  }

  remove(watcher: Watcher): void {
    this.watchers.remove(watcher);
    this.collected.delete(watcher);
  }

  /** Starts over with half of the watchers that have events. The others read the revision later. */
  halved(): LargeRevision {
    const half = new LargeRevision(this.revision, [...this.collected.keys()].slice(0, (this.collected.size + 1) >> 1));
    half.rest = 0;
    return half;
  }
}

/** The lowest and highest key in a set of changes. */
export interface KeySpan {
  readonly low: Key;
  readonly high: Key;
}

/** Returns the key span of `changes`, which must not be empty. */
export function spanOf(changes: readonly Change[]): KeySpan {
  let low = changes[0]!.key;
  let high = low;
  for (const { key } of changes) {
    if (key < low) low = key;
    else if (key > high) high = key;
  }
  return { low, high };
}

/** Whether the watcher watches any key of the span. */
export function meets({ key, end }: Watcher, { low, high }: KeySpan): boolean {
  if (end === undefined) return key >= low && key <= high;
  return key <= high && (end === unbounded || end > low);
}
