/**
 * Chooses the state to restore. It is exactly the one that was requested, or the request fails
 * with the flags that select the alternatives. Anything that makes a result doubtful is a warning.
 */
import { type Disk, formatId, type Key } from '@quorate/base';
import { BackupError, orBackupError } from '../backup-error.ts';
import { endOfSeries, listSeries, type Series, type SeriesEnd, timeText } from './catalog.ts';
import { ChangeFile } from './change-file.ts';
import type { BackupFile } from './file-names.ts';
import { FullBackup } from './full-backup.ts';
import { keysText } from './key-group.ts';
import { bracketTime } from './recorded-changes.ts';
import { selectAccess } from './select-access.ts';
import { StateAt } from './state-at.ts';
import { diffStates } from './state-diff.ts';
import { unknownLeaseTtl } from './write-snapshot.ts';

/** With neither a revision nor a time, selects the newest state. */
export interface StateSelector {
  readonly series?: number | undefined;
  readonly revision?: number | undefined;
  readonly timeMs?: number | undefined;
}

export interface SelectedState {
  /** The caller closes it. */
  readonly state: StateAt;
  readonly series: number;
  /** A time at which the cluster had this state. If `isTimeExact` is false, it had it earlier. */
  readonly timeMs: number;
  readonly isTimeExact: boolean;
  readonly warnings: readonly string[];
}

interface Target {
  readonly series: Series;
  readonly revision: number;
  /** Preferred over the time at which the revision was recorded. */
  readonly timeMs?: number;
  /** Selects among the users and roles that the cluster had at the revision. Infinity for the newest. */
  readonly requestedMs?: number;
  readonly warnings: readonly string[];
}

/** A connected recorder writes a record at least every 20 seconds. */
const recordIntervalMaxMs = 30_000;

/**
 * Opens the selected state for a restore. With a `prefix`, it has only those keys, and neither users
 * nor warnings about TTLs. Rejects with BackupError.
 */
export async function openState(disk: Disk, selector: StateSelector = {}, prefix?: Key): Promise<SelectedState> {
  const all = await selectSeries(disk, selector.series);
  if (all.every(({ fulls }) => fulls.length === 0)) {
    const where = selector.series === undefined ? 'this directory' : `series ${selector.series}`;
    throw new BackupError(`there is no full backup in ${where}`);
  }
  if (selector.revision !== undefined) return openRevision(disk, all, selector.revision, prefix);
  if (selector.timeMs !== undefined) return openTarget(disk, await findTime(disk, all, selector.timeMs), prefix);
  return openNewest(disk, all, prefix);
}

/** Lists all series, or only the one with `number`. Rejects with BackupError if that is missing. */
export async function selectSeries(disk: Disk, number: number | undefined): Promise<Series[]> {
  const all = await listSeries(disk);
  if (number === undefined) return all;
  const selected = all.filter((series) => series.number === number);
  if (selected.length > 0) return selected;
  const numbers = all.length === 0 ? 'is empty' : `has series ${all.map((series) => series.number).join(', ')}`;
  throw new BackupError(`there is no series ${number} in this backup, which ${numbers}`);
}

/**
 * Describes an earlier series that the newest one does not build on, because the cluster was wiped,
 * restored or replaced in between. Of several, it picks the one with the highest revision.
 */
export async function describeRollback(
  disk: Disk,
  all: readonly Series[],
  { clusterId }: SeriesEnd,
): Promise<string | undefined> {
  const newest = all.at(-1)!;
  const start = firstRevisionOf(newest);
  let found: { readonly number: number; readonly end: SeriesEnd; readonly isOtherCluster: boolean } | undefined;
  for (const series of all.slice(0, -1).filter(({ fulls }) => fulls.length > 0)) {
    const end = await endOfSeries(disk, series);
    const isOtherCluster = end.clusterId !== undefined && clusterId !== undefined && end.clusterId !== clusterId;
    if (!isOtherCluster && end.revision <= start) continue;
    if (end.revision >= (found?.end.revision ?? 0)) found = { number: series.number, end, isOtherCluster };
  }
  if (found === undefined) return undefined;
  const { number, end, isOtherCluster } = found;
  const cluster = isOtherCluster ? ` of another cluster (${formatId(end.clusterId!)})` : '';
  return (
    `series ${number} ends at revision ${end.revision}${cluster} at ${timeText(end.timeMs)}, but series ` +
    `${newest.number} starts at revision ${start}: the cluster was wiped, restored or replaced. ` +
    `Use --series ${number} for the earlier data`
  );
}

async function openNewest(disk: Disk, all: readonly Series[], prefix?: Key): Promise<SelectedState> {
  const series = all.at(-1)!;
  if (series.fulls.length === 0) {
    const { number } = all.findLast(({ fulls }) => fulls.length > 0)!;
    throw new BackupError(
      `the newest series, ${series.number}, has no full backup; use --series ${number} to accept an older state`,
    );
  }
  const end = await endOfSeries(disk, series);
  if (end.corruption !== undefined) throw corruptEnd(series, end);
  const rollback = await describeRollback(disk, all, end);
  const warnings = rollback === undefined ? [] : [rollback];
  if (end.tornBytes > 0) {
    const { name } = series.changes.at(-1)!;
    warnings.push(`${name} ends with an incomplete write of ${end.tornBytes} bytes: it is in use, or was truncated`);
  }
  const target = {
    series,
    revision: end.revision,
    timeMs: end.timeMs,
    requestedMs: Number.POSITIVE_INFINITY,
    warnings,
  };
  const selected = await openTarget(disk, target, prefix);
  if (rollback === undefined || selected.state.keyCount > 0) return selected;
  await selected.state.close();
  throw new BackupError(`the newest state has no keys; ${rollback}, or --series ${series.number} for the empty state`);
}

function corruptEnd({ number }: Series, { corruption, revision, timeMs }: SeriesEnd): BackupError {
  return new BackupError(
    `${corruption}, so later changes are unreadable. The last readable state is that of ${timeText(timeMs)}; ` +
      `use --series ${number} --rev ${revision} to accept it`,
  );
}

/** A restored cluster reuses revisions, so several series may have this one. */
async function openRevision(
  disk: Disk,
  all: readonly Series[],
  revision: number,
  prefix?: Key,
): Promise<SelectedState> {
  const matches: Series[] = [];
  const ranges: string[] = [];
  const warnings: string[] = [];
  for (const series of all) {
    const end = await endOfSeries(disk, series);
    const isMatch = revision <= end.revision && (await orBackupError(reachesBackTo(disk, series, revision)));
    if (isMatch === true) matches.push(series);
    const corruption = isMatch instanceof BackupError ? isMatch.message : revision > end.revision && end.corruption;
    if (corruption) warnings.push(`series ${series.number} may have had revision ${revision}, but ${corruption}`);
    const [full] = series.fulls;
    if (full !== undefined) ranges.push(`${full.revision} to ${end.revision} (series ${series.number})`);
  }
  if (matches.length === 0) {
    const missing = `revision ${revision} is not in this backup, which has ${ranges.join(' and ')}`;
    throw new BackupError([missing, ...warnings].join('; '));
  }
  if (!(await haveSameState(disk, matches, revision))) {
    const flags = matches.map(({ number }) => `--series ${number}`).join(' or ');
    throw new BackupError(`revision ${revision} is ambiguous, because several series have it; choose with ${flags}`);
  }
  return openTarget(disk, { series: matches.at(-1)!, revision, warnings }, prefix);
}

/** Whether the series recorded the revision, or its first full backup has it as history. */
async function reachesBackTo(disk: Disk, { fulls, changes }: Series, revision: number): Promise<boolean> {
  if ([...fulls, ...changes].some((file) => file.revision <= revision)) return true;
  if (fulls[0] === undefined) return false;
  const full = await FullBackup.open(disk, fulls[0].name);
  try {
    return (await full.compactRevision()) <= revision;
  } finally {
    await full.close();
  }
}

/** False if that cannot be established, because one of them cannot restore the revision. */
async function haveSameState(disk: Disk, matches: readonly Series[], revision: number): Promise<boolean> {
  async function* versionsIn(series: Series): ReturnType<StateAt['versions']> {
    const { state } = await openTarget(disk, { series, revision, warnings: [] }, '');
    try {
      yield* state.versions();
    } finally {
      await state.close();
    }
  }
  for (const series of matches.slice(1)) {
    const diff = await orBackupError(diffStates(versionsIn(matches[0]!), versionsIn(series)));
    if (diff instanceof BackupError || diff.count > 0) return false;
  }
  return true;
}

async function findTime(disk: Disk, all: readonly Series[], timeMs: number): Promise<Target> {
  const series = await seriesAt(disk, all, timeMs);
  const { before, after, spansCorruption } = await bracketTime(disk, series.changes, timeMs);
  const next = after ?? (await endOfSeries(disk, series));
  const wasAway = spansCorruption || next.timeMs - before.timeMs > recordIntervalMaxMs;
  const warnings: string[] = [];
  if (wasAway && timeMs > before.timeMs && next.revision > before.revision) {
    warnings.push(
      `nothing is recorded between ${timeText(before.timeMs)} and ${timeText(next.timeMs)}, so changes made in ` +
        `that period are not in this state; use --rev instead of --time to select a revision after ${before.revision}`,
    );
  }
  return { series, ...before, requestedMs: timeMs, warnings };
}

/** Finds the one series that was being recorded at a time. */
async function seriesAt(disk: Disk, all: readonly Series[], timeMs: number): Promise<Series> {
  const started = all.filter(({ changes }) => changes.some((file) => file.timeMs <= timeMs));
  const covering: Series[] = [];
  for (const series of started) if (timeMs <= (await endOfSeries(disk, series)).timeMs) covering.push(series);
  if (covering.length === 0) throw await uncoveredTime(disk, all, started.at(-1));
  if (covering.length === 1) return covering[0]!;
  // File names have whole seconds, so a series can appear to start before the previous one ends.
  const exact: Series[] = [];
  for (const series of covering) {
    const file = await ChangeFile.open(disk, series.changes[0]!);
    await file.close();
    if (file.header.begunMs <= timeMs) exact.push(series);
  }
  if (exact.length <= 1) return exact[0] ?? covering[0]!;
  const flags = exact.map(({ number }) => `--series ${number}`).join(' or ');
  throw new BackupError(`${timeText(timeMs)} is ambiguous, because several series cover it; choose with ${flags}`);
}

async function uncoveredTime(disk: Disk, all: readonly Series[], previous: Series | undefined): Promise<BackupError> {
  const next = all.find(({ number, fulls }) => number > (previous?.number ?? -1) && fulls.length > 0)?.fulls[0];
  if (previous === undefined) {
    return new BackupError(`the backup begins at ${timeText(next!.timeMs)}, with revision ${next!.revision}`);
  }
  const end = await endOfSeries(disk, previous);
  if (end.corruption !== undefined) return corruptEnd(previous, end);
  const endFlags = `--series ${previous.number} --rev ${end.revision}`;
  if (next === undefined) {
    return new BackupError(`the backup ends at ${timeText(end.timeMs)}, with revision ${end.revision} (${endFlags})`);
  }
  return new BackupError(
    `the backup has a gap from ${timeText(end.timeMs)} to ${timeText(next.timeMs)}; use ${endFlags} for the state ` +
      `before it, or --series ${next.series} --rev ${next.revision} for the state after it, instead of --time`,
  );
}

/** Tries each full backup of the series, since any of them leads to the same keys. */
async function openTarget(disk: Disk, target: Target, prefix?: Key): Promise<SelectedState> {
  const { series, revision } = target;
  let failure: BackupError | undefined;
  for (const full of fullsByPreference(target)) {
    const state = await orBackupError(StateAt.open(disk, { full, changes: series.changes, revision }, prefix));
    if (state instanceof BackupError) {
      failure ??= state;
      continue;
    }
    const warnings = [...target.warnings];
    if (failure !== undefined) {
      warnings.push(`${failure.message}; using ${full.name} instead, which also provides the users and roles`);
    }
    if (prefix === undefined) warnings.push(...(await prepareRestore(disk, target, state)));
    const timeMs = target.timeMs ?? state.recordedMs;
    return { state, series: series.number, timeMs: timeMs ?? full.timeMs, isTimeExact: timeMs !== undefined, warnings };
  }
  throw failure ?? new BackupError(`revision ${revision} is in series ${series.number}, which has no full backup`);
}

/** Gives the state its users and roles, and returns what is doubtful about them or the TTLs. Closes it on failure. */
async function prepareRestore(
  disk: Disk,
  { series, revision, requestedMs }: Target,
  state: StateAt,
): Promise<string[]> {
  try {
    const access = await selectAccess(disk, { series, revision, timeMs: requestedMs }, state.full);
    if (access.rejection !== undefined) throw new BackupError(access.rejection);
    state.access = access.state;
    const warnings = access.warning === undefined ? [] : [access.warning];
    const unknown = await state.keysWithUnknownTtl();
    if (unknown.count === 0) return warnings;
    const reason = 'some leases ended before their TTL was recorded';
    return [...warnings, `${reason}; keys that expire ${unknownLeaseTtl} s after a restore: ${keysText(unknown)}`];
  } catch (error) {
    await state.close();
    throw error;
  }
}

/** The closest preceding full backups come first. Later ones may have the revision as history. */
function fullsByPreference({ series, revision, requestedMs = Number.POSITIVE_INFINITY }: Target): BackupFile[] {
  const precedes = (full: BackupFile): boolean => full.revision <= revision && full.timeMs <= requestedMs;
  return [...series.fulls.filter(precedes).reverse(), ...series.fulls.filter((full) => !precedes(full))];
}

function firstRevisionOf({ fulls, changes }: Series): number {
  return changes[0] === undefined ? fulls[0]!.revision : changes[0].revision - 1;
}
