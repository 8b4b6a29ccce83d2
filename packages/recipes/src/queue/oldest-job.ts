/** Finds the job that has waited longest. It also runs in browsers, so it uses no Node.js API. */
import type { QueueKeys, WaitingState } from './keys.ts';

/** The job that has been ready to run for the longest time. */
export interface OldestJob {
  readonly id: string;
  readonly readyAtMs: number;
  /** False if the queue has too many priorities to check them all, so an older job may exist. */
  readonly isExact: boolean;
}

/** Reads the first key of an index that is not below `from`, and whether more keys follow it. */
export type FirstKeyReader = (
  state: WaitingState,
  from: string,
) => Promise<{ readonly key: string | undefined; readonly more: boolean }>;

/** Maximum number of priorities that are searched, at one request each. */
const prioritiesMax = 10;

/**
 * The ready index sorts by priority and then by time, so the candidates are the first job of each
 * priority. The first delayed job is another one if it is due, because it stays in the delayed
 * index until a worker promotes it.
 */
export async function findOldest(keys: QueueKeys, nowMs: number, read: FirstKeyReader): Promise<OldestJob | undefined> {
  const delayed = keys.parseIndex((await read('delayed', keys.list('delayed'))).key ?? '');
  const candidates = delayed !== undefined && delayed.atMicros <= nowMs * 1_000 ? [delayed] : [];
  let from = keys.list('ready');
  let isExact = false;
  for (let i = 0; i < prioritiesMax && !isExact; i++) {
    const { key = '', more } = await read('ready', from);
    const entry = keys.parseIndex(key);
    isExact = !more;
    if (entry === undefined) break;
    candidates.push(entry);
    from = keys.index({ state: 'ready', priority: entry.priority - 1, atMicros: 0, id: '' });
  }
  const [oldest] = candidates.toSorted((a, b) => a.atMicros - b.atMicros);
  return oldest && { id: oldest.id, readyAtMs: oldest.atMicros / 1_000, isExact };
}
