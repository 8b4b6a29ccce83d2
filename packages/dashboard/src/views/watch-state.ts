/**
 * The tab's watch, which keeps running while other views are open. Each round reads the changes
 * after the record's revision, so resuming after an outage is no different from any other round.
 */
import { changesAfter } from '../api/changes.ts';
import { isDenied, rangeReader } from '../api/gateway.ts';
import { numberOf } from '../api/messages.ts';
import { session } from '../api/session.ts';
import { Kept } from '../components/kept.ts';
import { emptyRecord, isOtherStore, type WatchRecord, withBatch } from '../keys/watch-record.ts';
import { fromText, prefixRange } from '../text/bytes.ts';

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

export const watchState: Kept<WatchState> = new Kept(idle);

export function changeWatch(change: Partial<WatchState>): void {
  watchState.set({ ...watchState.value, ...change });
}

export function stopWatch(problem?: string): void {
  changeWatch({ run: undefined, rate: 0, problem });
}

/** Starts a new record, and extends it until the watch is stopped or denied, or the store is replaced. */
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
  const range = prefixRange(fromText(prefix));
  try {
    for await (const batch of changesAfter(range, after)) {
      const isReplaced =
        isOtherStore(record, batch.source) ||
        (after !== undefined && batch.revision < after && (await clusterRevision(range.key)) < after);
      if (!isRunning()) return;
      if (isReplaced) return stopWatch('the store was wiped or restored. The events below are from before that');
      changeWatch({ record: withBatch(watchState.value.record, batch), problem: undefined });
    }
  } catch (error) {
    if (!isRunning()) return;
    if (isDenied(error)) stopWatch('your roles do not allow reading all keys with this prefix');
    else changeWatch({ problem: (error as Error).message });
  }
}

/** Reads linearizably, which tells a member that lags from a cluster that has lost revisions. */
async function clusterRevision(key: string): Promise<number> {
  return numberOf((await rangeReader()({ key, count_only: true })).header.revision);
}
