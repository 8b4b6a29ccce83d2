/**
 * Collects the events of a revision that is too large for one event loop iteration. Clients are
 * guaranteed complete revisions, so the events are collected over several iterations and then sent
 * to one watcher per iteration, since each response can be many megabytes.
 */
import type { Key } from '@quorate/base';
import { unbounded } from '../index/interval-tree.ts';
import type { Change } from '../types.ts';
import type { Watcher } from './watch-stream.ts';
import { WatcherGroup } from './watcher-group.ts';

export class LargeRevision {
  readonly revision: number;
  /** The sub revision to read next, or undefined once all changes are collected. */
  rest: number | undefined;
  /**
   * The watchers that events are collected for. Watchers added later read the revision separately.
   */
  readonly watchers: WatcherGroup<Watcher> = new WatcherGroup();
  /** The watchers that have pending events. */
  readonly touched: Watcher[] = [];

  constructor(revision: number, watchers: Iterable<Watcher>) {
    this.revision = revision;
    for (const watcher of watchers) this.watchers.add(watcher);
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
