/**
 * Records the access state of a series. Watches do not report its changes, and only a snapshot has
 * the password hashes. So this polls the state's version, and keeps the auth buckets of a snapshot
 * when that differs from the backup's. Invariants:
 *
 * - A change that was noticed leaves a durable gap file before anything else is done about it, so a
 *   restore knows which states are in doubt, wherever the recorder stops.
 * - The next access file or full backup ends the gap. Until then, every check finds one due.
 * - Each file sorts after all earlier ones, even if the clock was set back.
 */
import { BackupError, orBackupError } from '../backup-error.ts';
import {
  type AccessContent,
  type AccessFile,
  accessPartName,
  markAuthEnabled,
  readAccessFile,
  writeAccessFile,
  writeAccessGap,
} from './access-files.ts';
import { type AccessState, accessStateOf, accessVersionOf, fetchAccessVersion } from './access-state.ts';
import { listSeries } from './catalog.ts';
import { type BackupFile, compareFiles, type FilePosition } from './file-names.ts';
import { FullBackup } from './full-backup.ts';
import type { FullSource } from './full-schedule.ts';
import type { TimedRevision } from './recorded-changes.ts';
import type { RecorderOptions } from './recorder-options.ts';
import { accessFilesOf } from './select-access.ts';
import { isDenied, isRetryable, requestTimeoutMs } from './source-cluster.ts';
import { withSnapshot } from './take-full.ts';

/** The last file of the series that describes the access state. */
interface Newest {
  readonly file: BackupFile | AccessFile;
  /** Undefined for a gap, or an unreadable file. */
  readonly version: number | undefined;
}

export const accessPollMs = 5_000;
/** A pause of this many times its duration follows a download, because etcd sends its whole store. */
const pauseFactor = 4;

export class AccessRecorder {
  readonly #options: RecorderOptions;
  readonly #series: number;
  /** When the cluster was last known to have the state that the backup has. */
  #confirmed: TimedRevision;
  /** Undefined if it has to be read from the directory. */
  #newest: Newest | undefined;
  #isNewestStale = false;
  /** The last complete state that this process wrote. */
  #base: { readonly name: string; readonly state: AccessState } | undefined;
  #isSupported = true;
  #isFailing = false;
  #downloadAtMs = 0;
  #polling: Promise<void> | undefined;

  /** `end` is where the recorded changes end. */
  constructor(options: RecorderOptions, { series, revision, timeMs }: FilePosition) {
    this.#options = options;
    this.#series = series;
    this.#confirmed = { revision, timeMs };
  }

  /** Must be called after each full backup, which also has an access state. */
  noteFull(): void {
    this.#isNewestStale = true;
  }

  /** Resolves to whether the backup lacks the cluster's access state. Its gap file is then durable. */
  async check(signal: AbortSignal): Promise<boolean> {
    const { cluster, clock, onEvent } = this.#options;
    const newest = await this.#findNewest();
    if (newest === undefined || !this.#isSupported) return false;
    const timeMs = clock.wallMs();
    const current = await fetchAccessVersion(cluster, { signal, timeoutMs: requestTimeoutMs });
    if (current === undefined) {
      this.#isSupported = false;
      onEvent({ kind: 'accessUnsupported' });
      return false;
    }
    if (current.version !== newest.version) {
      await this.markGap(current.isAuthEnabled);
      return true;
    }
    this.#confirmed = { revision: current.revision, timeMs };
    this.#isFailing = false;
    return false;
  }

  /** Records that the access state has changed since it was last confirmed. Idempotent. */
  async markGap(isAuthEnabled: boolean): Promise<void> {
    const newest = await this.#findNewest();
    if (newest === undefined) return;
    const { disk } = this.#options;
    const isOpen = newest.file.kind === 'access-gap';
    const file = isOpen ? newest.file : await writeAccessGap(disk, this.#after(newest, this.#confirmed));
    this.#newest = { file, version: undefined };
    if (isAuthEnabled) await markAuthEnabled(disk, file.name);
  }

  /** Rejects if the cluster or the disk fails. */
  async recordIfChanged(source: FullSource): Promise<void> {
    const { clock } = this.#options;
    if (!(await this.check(source.signal)) || clock.nowMs() < this.#downloadAtMs) return;
    const startedMs = clock.nowMs();
    try {
      await this.#record(source);
    } finally {
      this.#downloadAtMs = clock.nowMs() + pauseFactor * (clock.nowMs() - startedMs);
    }
  }

  /** Runs {@link recordIfChanged} in the background. Reports the first of consecutive failures. */
  poll(source: FullSource, onDenied: (error: unknown) => void): void {
    this.#polling ??= this.recordIfChanged(source)
      .catch((error: unknown) => {
        if (isDenied(error)) return onDenied(error);
        // The series recorder reports a cluster that does not respond.
        const isOutage = isRetryable(error) && this.#newest?.version !== undefined;
        if (source.signal.aborted || this.#isFailing || isOutage) return;
        this.#isFailing = true;
        this.#options.onEvent({ kind: 'accessFailed', error });
      })
      .finally(() => {
        this.#polling = undefined;
      });
  }

  /** Resolves when no poll is running. */
  async settled(): Promise<void> {
    await this.#polling;
  }

  async #record(source: FullSource): Promise<void> {
    const { disk, cluster, clock, onEvent } = this.#options;
    const download = { disk, cluster, clock, ...source, partName: accessPartName, authOnly: true };
    const { state, taken } = await withSnapshot(download, async ({ snapshot, revision, timeMs }) => ({
      state: await accessStateOf(snapshot),
      taken: { revision, timeMs },
    }));
    const content = this.#contentOf(state);
    const file = await writeAccessFile(disk, this.#after(this.#newest!, taken), content);
    if (content.base === undefined) this.#base = { name: file.name, state };
    this.#newest = { file, version: accessVersionOf(state) };
    this.#confirmed = taken;
    this.#isFailing = false;
    onEvent({ kind: 'access', revision: file.revision });
  }

  /** Of n rows, a file has about √(2n) on average, if each change adds one to the differences. */
  #contentOf(state: AccessState): AccessContent {
    const complete = { base: undefined, rows: state };
    if (this.#base === undefined) return complete;
    const { name, state: base } = this.#base;
    const rows = new Map<string, string | null>([...state].filter(([key, value]) => base.get(key) !== value));
    for (const key of base.keys()) if (!state.has(key)) rows.set(key, null);
    return rows.size ** 2 > 2 * state.size ? complete : { base: name, rows };
  }

  #after({ file }: Newest, { revision, timeMs }: TimedRevision): FilePosition {
    const series = this.#series;
    if (revision > file.revision) return { series, revision, timeMs };
    return { series, revision: file.revision, timeMs: Math.max(timeMs, file.timeMs + 1) };
  }

  /** Undefined until the series has a full backup. */
  async #findNewest(): Promise<Newest | undefined> {
    if (this.#newest !== undefined && !this.#isNewestStale) return this.#newest;
    const { disk } = this.#options;
    // Retention may delete a base that precedes a full backup.
    [this.#isNewestStale, this.#newest, this.#base] = [false, undefined, undefined];
    const series = (await listSeries(disk)).find(({ number }) => number === this.#series);
    const file = series && [...series.fulls, ...(await accessFilesOf(disk, series))].sort(compareFiles).at(-1);
    if (file === undefined) return undefined;
    const state = file.kind === 'access-gap' ? undefined : await orBackupError(this.#read(file));
    const version = state === undefined || state instanceof BackupError ? undefined : accessVersionOf(state);
    this.#newest = { file, version };
    return this.#newest;
  }

  async #read({ kind, name }: BackupFile | AccessFile): Promise<AccessState> {
    const { disk } = this.#options;
    if (kind === 'access') return readAccessFile(disk, name);
    // Recording waits for this, and must not take as long as hashing a large file.
    const full = await FullBackup.open(disk, name, { checksHash: false });
    try {
      return await accessStateOf(full);
    } finally {
      await full.close();
    }
  }
}
