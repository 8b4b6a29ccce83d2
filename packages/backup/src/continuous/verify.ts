/**
 * `backup verify`: reads every file, checks that the changes after each full backup lead to the
 * state in the next one, and optionally compares the newest keys, TTLs and users with the running cluster.
 */
import { type Disk, formatId, type LeaseId, sleep } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { BackupError, orBackupError } from '../backup-error.ts';
import { readAccessFile } from './access-files.ts';
import { accessPollMs } from './access-recorder.ts';
import { accessVersionOf, fetchAccessVersion, isAuthEnabled } from './access-state.ts';
import { endOfSeries, listSeries, type Series, type SeriesEnd, timeText } from './catalog.ts';
import { clusterState } from './cluster-keys.ts';
import type { BackupFile } from './file-names.ts';
import { FullBackup } from './full-backup.ts';
import { KeyGroup, keysText } from './key-group.ts';
import { fetchLeaseTtls } from './lease-ttls.ts';
import { endOf } from './recorded-changes.ts';
import { accessFilesOf, selectAccess } from './select-access.ts';
import { describeRollback } from './select-state.ts';
import type { SourceCluster } from './source-cluster.ts';
import { StateAt, type StateFiles, withState } from './state-at.ts';
import { diffStates, type StateDiff } from './state-diff.ts';

export interface BackupReport {
  /** What was verified, and findings that are not corruption. */
  readonly notes: readonly string[];
  readonly problems: readonly BackupProblem[];
}

/** Has the shape of the problems that `kvctl verify` reports, without an offset or a key. */
interface BackupProblem {
  readonly file: string;
  readonly offset: undefined;
  readonly key: '';
  readonly reason: string;
}

/** How long a running recorder gets to record a recent change of users or roles. */
const accessWaitMs = 3 * accessPollMs;
const accessRetryMs = 1_000;

/** Rejects only if there is no full backup, or files or members cannot be read at all. */
export async function verifyBackup(disk: Disk, cluster?: SourceCluster): Promise<BackupReport> {
  const all = await listSeries(disk);
  if (all.every(({ fulls }) => fulls.length === 0)) throw new BackupError('there is no full backup in this directory');
  const report = new Report();
  for (const series of all) {
    const end = await endOfSeries(disk, series);
    const problemsBefore = report.problems.length;
    for (const [i, file] of series.changes.entries()) {
      await report.check(file, checkChangeFile(disk, file, series.changes[i + 1]));
    }
    for (const [i, full] of series.fulls.entries()) {
      await report.check(full, checkFull(disk, series, full, series.fulls[i - 1]));
    }
    for (const file of await accessFilesOf(disk, series)) {
      if (file.kind === 'access')
        await report.check(
          file,
          readAccessFile(disk, file.name).then(() => undefined),
        );
    }
    const full = series.fulls.at(-1);
    const isNewest = series === all.at(-1);
    if (full === undefined) {
      const reason = `series ${series.number} has no full backup, and cannot be restored`;
      if (isNewest) report.addProblem(series.changes[0]!, reason);
      else report.notes.push(reason);
      continue;
    }
    const files = { full, changes: series.changes, revision: end.revision };
    await report.check(full, describeEnd(disk, files, series, end, report.problems.length === problemsBefore));
    if (!isNewest) continue;
    await report.check(full, describeRollback(disk, all, end));
    if (cluster === undefined) {
      if (report.problems.length === problemsBefore) await report.check(full, checkAccess(disk, series, files));
      continue;
    }
    const problemCount = report.problems.length;
    await report.check(full, compareWithCluster(disk, files, end, cluster));
    // TTLs and users of another history cannot be compared.
    if (report.problems.length > problemCount) continue;
    await withState(disk, files, async (state) => {
      await report.check(full, compareTtls(state, cluster));
      await report.check(full, compareAccess(disk, series, state, cluster));
    }).catch((error: unknown) => report.check(full, Promise.reject(error)));
  }
  return { notes: report.notes, problems: report.problems };
}

class Report {
  readonly notes: string[] = [];
  readonly problems: BackupProblem[] = [];

  /** Adds the note that `check` resolves to, or the BackupError that it rejects with. */
  async check(file: Pick<BackupFile, 'name'>, check: Promise<string | undefined>): Promise<void> {
    const outcome = await orBackupError(check);
    if (outcome instanceof BackupError) this.addProblem(file, outcome.message);
    else if (outcome !== undefined) this.notes.push(outcome);
  }

  /** Several checks can run into the same corrupt file, which is reported once. */
  addProblem({ name }: Pick<BackupFile, 'name'>, message: string): void {
    const reason = message.startsWith(`${name} `) ? message.slice(name.length + 1) : message;
    const isKnown = this.problems.some(
      (problem) => `${problem.file} ${problem.reason}` === message || problem.reason === message,
    );
    if (!isKnown) this.problems.push({ file: name, offset: undefined, key: '', reason });
  }
}

/**
 * Corruption is harmless if the recorder fetched the affected revisions again into the next file.
 */
async function checkChangeFile(
  disk: Disk,
  file: BackupFile,
  next: BackupFile | undefined,
): Promise<string | undefined> {
  const { corruption, revision, unreadableBytes } = await endOf(disk, file);
  if (next?.revision === revision + 1) {
    return corruption === undefined
      ? undefined
      : `${corruption}; nothing is missing, because ${next.name} continues there`;
  }
  if (corruption !== undefined) {
    throw new BackupError(
      `${corruption}: ${unreadableBytes} bytes of changes after revision ${revision} are unreadable`,
    );
  }
  if (next === undefined || next.revision <= revision) return undefined;
  throw new BackupError(`${file.name} ends at revision ${revision}, but the next file starts at ${next.revision}`);
}

/** Compares a full backup with the state that its predecessor and the changes since lead to. */
async function checkFull(
  disk: Disk,
  { changes }: Series,
  full: BackupFile,
  previous: BackupFile | undefined,
): Promise<undefined> {
  const { revision } = full;
  await withState(disk, { full, changes, revision }, async (expected) => {
    const actualRevision = await expected.full.revision();
    if (actualRevision !== revision) {
      throw new BackupError(`${full.name} does not match its name: it is at revision ${actualRevision}`);
    }
    if (previous === undefined) return;
    const diff = await withState(disk, { full: previous, changes, revision }, (replayed) =>
      diffStates(expected.versions(), replayed.versions()),
    );
    assertSame(diff, `the changes since ${previous.name} lead to another state`);
  });
}

async function describeEnd(
  disk: Disk,
  files: StateFiles,
  { number, fulls }: Series,
  { revision, timeMs, tornBytes }: SeriesEnd,
  isIntact: boolean,
): Promise<string> {
  const keyCount = await withState(disk, files, async (state) => state.keyCount);
  const verdict = isIntact
    ? `revisions ${fulls[0]!.revision} to ${revision} are intact`
    : `revision ${revision} is readable`;
  const torn = tornBytes === 0 ? '' : `; ${tornBytes} bytes of an interrupted write follow`;
  return `series ${number}: ${verdict}; keys at the end: ${keyCount}, as of ${timeText(timeMs)}${torn}`;
}

/** Rejects if a restore of the newest state would, and otherwise resolves to its warning about users and roles. */
async function checkAccess(disk: Disk, series: Series, files: StateFiles): Promise<string | undefined> {
  const full = await FullBackup.open(disk, files.full.name, { checksHash: false });
  try {
    const newest = { series, revision: files.revision, timeMs: Number.POSITIVE_INFINITY };
    const { warning, rejection } = await selectAccess(disk, newest, full);
    if (rejection !== undefined) throw new BackupError(rejection);
    return warning;
  } finally {
    await full.close();
  }
}

async function compareWithCluster(
  disk: Disk,
  files: StateFiles,
  { clusterId, revision }: SeriesEnd,
  cluster: SourceCluster,
): Promise<string> {
  const { header } = await cluster.kv.get('\0', { keysOnly: true });
  if (header.clusterId !== clusterId) {
    throw new BackupError(`this is not the backup of the cluster ${formatId(header.clusterId)}`);
  }
  // The cluster is read first, before it has time to compact the revision.
  let keyCount = 0;
  async function* backupState(): ReturnType<typeof clusterState> {
    const state = await StateAt.open(disk, files);
    try {
      keyCount = state.keyCount;
      yield* state.versions();
    } finally {
      await state.close();
    }
  }
  try {
    const diff = await diffStates(clusterState(cluster, revision), backupState());
    assertSame(diff, `the cluster has another state at revision ${revision}`);
  } catch (error) {
    const isUnavailable = error instanceof KvError && (error.code === 'compacted' || error.code === 'futureRev');
    if (!isUnavailable) throw error;
    throw new BackupError(`the cluster does not have revision ${revision}, where the backup ends: ${error.message}`);
  }
  return `the running cluster is the same at revision ${revision}; keys: ${keyCount}`;
}

/** A lease that has ended since cannot be compared. */
async function compareTtls(state: StateAt, cluster: SourceCluster): Promise<string> {
  const ids = new Set<LeaseId>();
  for await (const keys of state.leasedKeys()) for (const { lease } of keys) ids.add(lease);
  const ttls = await fetchLeaseTtls(cluster, [...ids]);
  const wrong = new Set([...ttls].filter(([id, ttl]) => state.leases.ttlOf(id) !== ttl).map(([id]) => id));
  if (wrong.size === 0) return `the running cluster has the same TTLs; leases: ${ttls.size}`;
  const group = new KeyGroup();
  for await (const keys of state.leasedKeys()) for (const { key, lease } of keys) if (wrong.has(lease)) group.add(key);
  throw new BackupError(
    `keys whose TTL is missing or differs from the cluster's: ${keysText(group)}; ` +
      'take a full backup with `kvctl backup run --once --full-every 1s`',
  );
}

/** Compares versions, because the cluster does not return password hashes. */
async function compareAccess(disk: Disk, series: Series, { full }: StateAt, cluster: SourceCluster): Promise<string> {
  const current = await fetchAccessVersion(cluster);
  if (current === undefined) return 'users and roles were not compared, because the server has no AuthStatus';
  const newest = { series, revision: Number.POSITIVE_INFINITY, timeMs: Number.POSITIVE_INFINITY };
  for (let waitedMs = 0; ; waitedMs += accessRetryMs) {
    const { state } = await selectAccess(disk, newest, full);
    const version = accessVersionOf(state);
    const setting = `authentication is ${isAuthEnabled(state) ? 'enabled' : 'disabled'}`;
    // On a cluster whose users keep changing, the recorder may skip the version that was read.
    if (version >= current.version && version <= (await fetchAccessVersion(cluster))!.version) {
      return `the running cluster has the same users and roles; ${setting}`;
    }
    if (waitedMs >= accessWaitMs) {
      throw new BackupError(
        `users, roles or authentication differ from the cluster's; in the backup, ${setting}. ` +
          'Check that `kvctl backup run` is running, or run it again',
      );
    }
    await sleep(cluster.clock, accessRetryMs);
  }
}

function assertSame(diff: StateDiff, reason: string): void {
  if (diff.count > 0) throw new BackupError(`${reason}; keys that differ: ${keysText(diff)}`);
}
