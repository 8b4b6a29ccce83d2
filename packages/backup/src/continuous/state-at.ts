/**
 * The keys of a cluster at one past revision, built from a full backup and the changes after it.
 * Memory holds only which version of each key is live; the versions are reread from the files.
 */
import type { Disk, Key, LeaseId } from '@quorate/base';
import { readKeyValueLease } from '@quorate/proto';
import { BackupError } from '../backup-error.ts';
import { LiveVersions } from '../live-versions.ts';
import type { AccessState } from './access-state.ts';
import type { BackupFile } from './file-names.ts';
import { FullBackup } from './full-backup.ts';
import { KeyGroup } from './key-group.ts';
import { recordedChanges } from './recorded-changes.ts';
import { StateLeases } from './state-leases.ts';
import { type Version, versionsOf } from './version.ts';

/** The files that hold a state. */
export interface StateFiles {
  readonly full: BackupFile;
  /** All change files of the same series, in order. */
  readonly changes: readonly BackupFile[];
  /** May precede the full backup, if that still contains the history. */
  readonly revision: number;
}

export class StateAt {
  readonly full: FullBackup;
  readonly revision: number;
  /** Replaces the users and roles of the full backup in an export. */
  access: AccessState | undefined;
  readonly #disk: Disk;
  readonly #files: StateFiles;
  readonly #live: LiveVersions;
  #leases = new StateLeases();
  #recordedMs: number | undefined;

  private constructor(disk: Disk, files: StateFiles, full: FullBackup, prefix: Key) {
    this.#disk = disk;
    this.#files = files;
    this.full = full;
    this.revision = files.revision;
    this.#live = new LiveVersions(prefix);
  }

  /**
   * Reads the files once, keeping only keys with `prefix`. Rejects with BackupError if anything
   * that the state needs is corrupt or missing.
   */
  static async open(disk: Disk, files: StateFiles, prefix: Key = ''): Promise<StateAt> {
    const state = new StateAt(disk, files, await FullBackup.open(disk, files.full.name), prefix);
    try {
      await state.#load();
      return state;
    } catch (error) {
      await state.close();
      throw error;
    }
  }

  get keyCount(): number {
    return this.#live.count;
  }

  get leases(): StateLeases {
    return this.#leases;
  }

  /** When the revision was recorded. Undefined if it precedes the full backup. */
  get recordedMs(): number | undefined {
    return this.#recordedMs;
  }

  has(key: Key): boolean {
    return this.#live.has(key);
  }

  /** Yields the live version of every key, ordered by revision, in small batches. */
  async *versions(): AsyncGenerator<readonly Version[], void, undefined> {
    let index = 0;
    const isLive = (): boolean => this.#live.isLive(index++);
    for await (const versions of this.full.versions(this.revision)) yield versions.filter(isLive);
    for await (const { changes } of this.#changes()) yield versionsOf(changes).filter(isLive);
  }

  /** Yields the keys that have a lease. */
  async *leasedKeys(): AsyncGenerator<readonly { readonly key: Key; readonly lease: LeaseId }[], void, undefined> {
    for await (const versions of this.versions()) {
      const keys = this.full.decode(() =>
        versions.map(({ key, record }) => ({ key, lease: readKeyValueLease(record) })),
      );
      yield keys.filter(({ lease }) => lease !== 0n);
    }
  }

  /** Returns the keys whose lease has no TTL in the backup. */
  async keysWithUnknownTtl(): Promise<KeyGroup> {
    const unknown = new KeyGroup();
    for await (const keys of this.leasedKeys()) {
      for (const { key, lease } of keys) if (this.#leases.ttlOf(lease) === undefined) unknown.add(key);
    }
    return unknown;
  }

  async close(): Promise<void> {
    await this.full.close();
  }

  async #load(): Promise<void> {
    const { full, revision } = this.#files;
    if (revision < full.revision && revision < (await this.full.compactRevision())) {
      throw new BackupError(`revision ${revision} was already compacted when ${full.name} was taken`);
    }
    if (revision === full.revision) this.#recordedMs = full.timeMs;
    for await (const versions of this.full.versions(revision)) this.#live.add(versions);
    this.#leases = await StateLeases.of(this.full, full.timeMs);
    for await (const record of this.#changes()) {
      const { timeMs, changes } = record;
      this.#live.add(versionsOf(changes));
      if (changes.length > 0) this.#recordedMs = timeMs;
      this.#leases.add(record);
    }
  }

  #changes(): ReturnType<typeof recordedChanges> {
    const { full, changes, revision } = this.#files;
    return recordedChanges(this.#disk, changes, { after: full.revision, upTo: revision });
  }
}

/** Opens a state for the duration of `work`. */
export async function withState<T>(disk: Disk, files: StateFiles, work: (state: StateAt) => Promise<T>): Promise<T> {
  const state = await StateAt.open(disk, files);
  try {
    return await work(state);
  } finally {
    await state.close();
  }
}
