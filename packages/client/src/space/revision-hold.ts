/**
 * Keeps the revision of a paginated read from being compacted while the application processes a
 * page. A member delays compaction for at least 10 s after any read of an old revision, so the hold
 * repeats a cheap one. Only the client knows whether another page will follow: queues and locks also
 * read ranges with a limit, and must not make the history grow.
 */
import type { Timer } from '@quorate/base';
import type { CallOptions } from '../calls/call-options.ts';
import { isTransient } from '../common/error-kinds.ts';
import type { Space } from './space.ts';

const intervalMs = 4_000;
/** Ends the hold of an iterator that was abandoned without being closed. */
const holdMsMax = 3_600_000;

export interface RevisionHold {
  /** Any key that the client may read. */
  readonly key: Buffer;
  readonly revision: number;
  /** Whether the page was requested at this revision, which already holds it for now. */
  readonly isHeld: boolean;
}

/** Holds a revision until it is canceled. A hold that is canceled within the same turn sends nothing. */
export function holdRevision(space: Space, { key, revision, isHeld }: RevisionHold, call: CallOptions): Timer {
  const { clock } = space;
  const untilMs = clock.nowMs() + holdMsMax;
  let timer: Timer;
  const renewAfter = (delayMs: number): void => {
    timer = clock.after(delayMs, renew);
    // An abandoned iterator must not keep the process alive.
    timer.unref?.();
  };
  const renew = (): void => {
    if (clock.nowMs() >= untilMs) return;
    renewAfter(intervalMs);
    // A pending call does keep the process alive, so it must end before the next one starts.
    space.kv.get(key, { revision, countOnly: true }, { ...call, timeoutMs: intervalMs / 2 }).catch((error: unknown) => {
      // The request for the next page reports the error.
      if (!isTransient(error)) timer.cancel();
    });
  };
  renewAfter(isHeld ? intervalMs : 0);
  return { cancel: () => timer.cancel() };
}
