/** Reports the changes under a prefix, across outages, without keeping a copy of the keys. */
import type { CallOptions, ResponseHeader, ValueSpace, WatchEvent } from '@quorate/client';
import { RangeFollower } from '@quorate/client/internal';

export interface ChangeListener {
  /** Every change from now on is reported. Called again after changes were missed. */
  begin(): void;
  change(event: WatchEvent): void;
  /** Receives each error before the retry. */
  problem?(error: unknown): void;
}

const readTimeoutMs = 5_000;
const progressIntervalMs = 5_000;

/**
 * Reports the changes to all keys that begin with `prefix`. Resolves when the signal is aborted or
 * the client is closed.
 */
export function followChanges(
  db: ValueSpace,
  prefix: string,
  signal: AbortSignal,
  listener: ChangeListener,
): Promise<void> {
  const load = async (call: CallOptions): Promise<ResponseHeader> => {
    const header = await follower.currentHeader(call);
    listener.begin();
    return header;
  };
  const apply = (events: readonly WatchEvent[]): void => {
    for (const event of events) listener.change(event);
  };
  const onProblem = (error: unknown): void => {
    if (error !== undefined) listener.problem?.(error);
  };
  const options = { prefix: Buffer.from(prefix), signal, onProblem, readTimeoutMs, progressIntervalMs };
  const follower: RangeFollower = new RangeFollower(db, { load, apply }, options);
  return follower.follow();
}
