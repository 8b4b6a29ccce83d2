/**
 * Describes a log by its runs, each appended by one leader, and compares such histories. See
 * docs/internals/histories.md.
 */
import { type Random, randomId } from '@quorate/base';
import {
  DecodeError,
  type Entry,
  EntryType,
  InternalRaftRequest,
  type LogHistory,
  type LogPosition,
  RequestHeader,
} from '@quorate/proto';

/** `no` means that the logs have forked. A history that only lags yields `unknown`. */
export type Containment = 'yes' | 'no' | 'unknown';

/** A history forgets its oldest runs beyond this number. */
export const runsMax = 128;

/** The ID of a run whose first entry has none, or is no longer available. */
export const unknownRunId = 0;

/** A request that is bound to this term is a no-op on every version. */
const impossibleTerm = Number.MAX_SAFE_INTEGER;

export function randomRunId(random: Random): number {
  return Number(randomId(random) % BigInt(Number.MAX_SAFE_INTEGER)) + 1;
}

/** Encodes the first entry of the run `id`. */
export function encodeRunStart(id: number): Buffer {
  const header = RequestHeader.create({ id, leaderTerm: impossibleTerm });
  return InternalRaftRequest.encode(InternalRaftRequest.create({ header }));
}

/** Returns the runs of a log of which only one entry's index and term are known. Index 0 means an empty log. */
export function runsKnownFrom({ index, term }: Pick<Entry, 'index' | 'term'>): LogPosition[] {
  return index === 0 ? [] : [{ index, term, runId: unknownRunId }];
}

/** Returns `runs` and the run that starts with `first`. */
export function withRun(runs: readonly LogPosition[], first: Entry): LogPosition[] {
  return [...runs.slice(1 - runsMax), { index: first.index, term: first.term, runId: runIdOf(first) }];
}

/** Returns `runs` and those that start in `entries`, which continue the same log. */
export function withEntries(runs: LogPosition[], entries: readonly Entry[]): LogPosition[] {
  return entries.reduce((known, entry) => (entry.term === known.at(-1)?.term ? known : withRun(known, entry)), runs);
}

/** Returns the stored runs of a log that ends with `last`, unless they are outdated. Versions up to 0.12.0 do not update them. */
export function currentRuns(stored: LogPosition[], last: Pick<Entry, 'index' | 'term'>): LogPosition[] {
  const run = stored.at(-1);
  return run?.term === last.term && run.index <= last.index ? stored : runsKnownFrom(last);
}

/** Returns the position of the entry at `index`, or undefined if the history does not cover it. */
export function positionAt({ runs, lastIndex }: LogHistory, index: number): LogPosition | undefined {
  if (index === 0) return { index, term: 0, runId: unknownRunId };
  const run = index <= lastIndex ? runs.findLast((first) => first.index <= index) : undefined;
  return run && { ...run, index };
}

/** Returns whether the log of `history` has the entry at `position`, and so all entries before it. */
export function historyContains(history: LogHistory, position: LogPosition): Containment {
  const { runs, lastIndex } = history;
  const { index, term, runId } = position;
  if (index === 0) return 'yes';
  if (hasRivalRun(history, position)) return 'no';
  const at = runs.findLastIndex((first) => first.index <= index);
  const run = runs[at];
  // Terms never decrease along a log, which also says something about the entries outside the history.
  if (run === undefined) return term > (runs[0]?.term ?? term) ? 'no' : 'unknown';
  if (index > lastIndex) return term < run.term ? 'no' : 'unknown';
  if (term !== run.term) return 'no';
  // A next run without an ID may follow entries that an earlier version forced onto this one.
  const isProven = runId !== unknownRunId && runId === run.runId && runs[at + 1]?.runId !== unknownRunId;
  return isProven ? 'yes' : 'unknown';
}

/** Whether following the log of `other` would replace a committed entry of `own`, or splice two runs. */
export function conflictsWith(own: LogHistory, other: LogHistory): boolean {
  const committed = positionAt(own, own.commitIndex);
  if (committed !== undefined && historyContains(other, committed) === 'no') return true;
  return own.runs.some((run) => hasRivalRun(other, run));
}

/** Whether two logs are known to have different committed entries. */
export function areForked(one: LogHistory | undefined, other: LogHistory | undefined): boolean {
  return one !== undefined && other !== undefined && (conflictsWith(one, other) || conflictsWith(other, one));
}

/** Whether `history` has another run in the term of `position`. */
function hasRivalRun({ runs }: LogHistory, { term, runId }: LogPosition): boolean {
  const other = runs.find((run) => run.term === term)?.runId ?? unknownRunId;
  return runId !== unknownRunId && other !== unknownRunId && runId !== other;
}

function runIdOf({ type, data }: Entry): number {
  if (type !== EntryType.ENTRY_NORMAL) return unknownRunId;
  try {
    const { header } = InternalRaftRequest.decode(data);
    return header?.leaderTerm === impossibleTerm && header.proposer === 0n ? header.id : unknownRunId;
  } catch (error) {
    // Applying the entry reports the corruption.
    if (error instanceof DecodeError) return unknownRunId;
    throw error;
  }
}
