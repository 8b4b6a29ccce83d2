/**
 * The tab's watch, which keeps running while other views are open. Each round reads the changes
 * after the record's revision, so resuming after an outage is no different from any other round.
 */
import { changesAfter } from '../api/changes.ts';
import { isDenied } from '../api/gateway.ts';
import { session } from '../api/session.ts';
import { Kept } from '../components/kept.ts';
import { emptyRecord, type WatchRecord, withBatch } from '../keys/watch-record.ts';
import { fromText, prefixRange } from '../text/bytes.ts';
import { count } from '../text/format.ts';

export interface WatchState {
  readonly prefix: string;
  /** Identifies the running watch. Undefined while there is none. */
  readonly run: symbol | undefined;
  readonly record: WatchRecord;
  /** Events per second. */
  readonly rate: number;
  /** Why the latest round failed. */
  readonly problem: string | undefined;
  /** While the list is paused, the number of events up to its first row. */
  readonly pausedAt: number | undefined;
}

const idle: WatchState = {
  prefix: '',
  run: undefined,
  record: emptyRecord,
  rate: 0,
  problem: undefined,
  pausedAt: undefined,
};
const roundEveryMs = 500;
/** Ends a round on a connection that has died silently. */
const roundTimeoutMs = 30_000;

export const watchState: Kept<WatchState> = new Kept(idle);

export function changeWatch(change: Partial<WatchState>): void {
  watchState.set({ ...watchState.value, ...change });
}

export function stopWatch(problem?: string): void {
  changeWatch({ run: undefined, rate: 0, problem });
}

/** Starts a new record, and extends it until the watch is stopped or denied. */
export async function runWatch(): Promise<void> {
  const run = Symbol();
  const { prefix } = watchState.value;
  watchState.set({ ...idle, prefix, run });
  const isRunning = (): boolean => watchState.value.run === run;
  while (isRunning()) {
    const [startMs, { total }] = [performance.now(), watchState.value.record];
    if (!session().isLoginRequired) await readRound(isRunning);
    await new Promise((resolve) => setTimeout(resolve, roundEveryMs));
    const seconds = (performance.now() - startMs) / 1_000;
    if (isRunning()) changeWatch({ rate: (watchState.value.record.total - total) / seconds });
  }
}

async function readRound(isRunning: () => boolean): Promise<void> {
  const { prefix, record } = watchState.value;
  const after = record.revision;
  try {
    for await (const batch of changesAfter(prefixRange(fromText(prefix)), after, AbortSignal.timeout(roundTimeoutMs))) {
      if (!isRunning()) return;
      const problem =
        batch.revision < (after ?? 0)
          ? `this member is back at revision ${count(batch.revision)}; if the cluster was restored, start a new watch`
          : undefined;
      changeWatch({ record: withBatch(watchState.value.record, batch), problem });
    }
  } catch (error) {
    if (!isRunning()) return;
    if (isDenied(error)) stopWatch('your roles do not allow reading all keys with this prefix');
    else changeWatch({ problem: (error as Error).message });
  }
}
