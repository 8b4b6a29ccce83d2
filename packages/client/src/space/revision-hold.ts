/**
 * Keeps the revisions of paginated reads from being compacted while the application processes a
 * page. A member delays compaction for at least 10 s after any read of an old revision, so each
 * handle repeats a cheap read of the oldest one that it needs. Only the client knows whether another
 * page will follow: queues and locks also read ranges with a limit, and must not make the history
 * grow. See docs/internals/typed-ranges.md.
 */
import type { Clock, Timer } from '@quorate/base';
import type { CallOptions } from '../calls/call-options.ts';
import { callerAccess } from '../calls/caller-access.ts';
import { type WeakReference, weakReference } from '../common/dropped-iterators.ts';
import { isTransient } from '../common/error-kinds.ts';
import type { Space } from './space.ts';

const intervalMs = 4_000;
/** Ends the hold of an iterator that is still reachable, but no longer read. */
const holdMsMax = 3_600_000;

export interface HeldRevision {
  /** Any key that the client may read. A view of a response would retain all of that response. */
  readonly key: Buffer;
  readonly revision: number;
}

/** Lasts until it is released or garbage collected, so the reader must keep a reference to it. */
export interface RevisionHold {
  release(): void;
}

interface Reader extends HeldRevision, RevisionHold {
  readonly space: Space;
  readonly call: CallOptions;
  readonly untilMs: number;
}

/** Calls that are pinned to an endpoint have their own holds, because it may belong to another cluster. */
const holdsByRoot = new WeakMap<object, Map<string | undefined, RevisionHolds>>();

/** Holds a revision. A hold that is released within the same turn sends nothing. */
export function holdRevision(space: Space, held: HeldRevision, call: CallOptions): RevisionHold {
  const { root } = callerAccess.scopeOf(space);
  const byEndpoint = holdsByRoot.get(root) ?? new Map<string | undefined, RevisionHolds>();
  const holds = byEndpoint.get(call.endpoint) ?? new RevisionHolds(space.clock);
  holdsByRoot.set(root, byEndpoint.set(call.endpoint, holds));
  return holds.add(space, held, call);
}

/** The holds of a handle and all its namespaces. It has a timer only while it has holds. */
class RevisionHolds {
  readonly #clock: Clock;
  readonly #readers = new Set<WeakReference<Reader>>();
  /** The last renewal, which also covers all later revisions. */
  #renewed = { revision: Number.POSITIVE_INFINITY, atMs: Number.NEGATIVE_INFINITY };
  #next: { readonly atMs: number; readonly timer: Timer } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(space: Space, { key, revision }: HeldRevision, call: CallOptions): RevisionHold {
    const nowMs = this.#clock.nowMs();
    const release = (): void => this.#remove(reference);
    const reader: Reader = { space, key, revision, call, untilMs: nowMs + holdMsMax, release };
    const reference = weakReference(reader);
    this.#readers.add(reference);
    this.#renewBy(revision < this.#renewed.revision ? nowMs : this.#renewed.atMs + intervalMs);
    return reader;
  }

  #remove(reference: WeakReference<Reader>): void {
    this.#readers.delete(reference);
    if (this.#readers.size > 0) return;
    this.#next?.timer.cancel();
    this.#next = undefined;
  }

  /** Schedules a renewal for `atMs`, unless one is due earlier. */
  #renewBy(atMs: number): void {
    if (this.#next !== undefined && this.#next.atMs <= atMs) return;
    this.#next?.timer.cancel();
    const timer = this.#clock.after(Math.max(atMs - this.#clock.nowMs(), 0), () => this.#renew());
    // A dropped iterator must not keep the process alive.
    timer.unref?.();
    this.#next = { atMs, timer };
  }

  #renew(): void {
    this.#next = undefined;
    const nowMs = this.#clock.nowMs();
    const oldest = this.#pruneAndFindOldest(nowMs);
    if (oldest === undefined) return;
    const { space, key, revision, call } = oldest;
    this.#renewed = { revision, atMs: nowMs };
    this.#renewBy(nowMs + intervalMs);
    // The read serves all readers, so no signal may abort it. A pending call does keep the process
    // alive, so it must end before the next one starts.
    const options = { ...call, signal: undefined, timeoutMs: intervalMs / 2 };
    space.kv.get(key, { revision, countOnly: true }, options).catch((error: unknown) => {
      // The request for the next page reports the error.
      if (!isTransient(error)) oldest.release();
    });
  }

  #pruneAndFindOldest(nowMs: number): Reader | undefined {
    let oldest: Reader | undefined;
    for (const reference of this.#readers) {
      const reader = reference.deref();
      if (reader === undefined || reader.untilMs <= nowMs || reader.call.signal?.aborted) this.#remove(reference);
      else if (oldest === undefined || reader.revision < oldest.revision) oldest = reader;
    }
    return oldest;
  }
}
