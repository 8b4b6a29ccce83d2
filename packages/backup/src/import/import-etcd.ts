/**
 * Imports the data of a stopped etcd member (`kvctl import`): restores its store like a backup,
 * then replays the rest of its WAL. etcd commits its store every 100 ms and not always on exit, so
 * the last acknowledged writes may be only in the WAL.
 */

import { type Backend, buckets, isOfflineBatchFull } from '@quorate/backend';
import { type Disk, joinPath, type Key, type MemberId } from '@quorate/base';
import { BulkCommits, type Checksum, type SnapshotRow, storeName } from '@quorate/server';
import { BackupError } from '../backup-error.ts';
import { readEtcdFile, readEtcdMetadata } from '../restore/etcd-file.ts';
import type { EtcdMember, EtcdMetadata } from '../restore/etcd-rows.ts';
import type { InitialCluster } from '../restore/initial-cluster.ts';
import { detachOrphanKeys } from '../restore/orphan-keys.ts';
import { bootstrapMember, type NewMemberOptions, type Restored } from '../restore/restore.ts';
import { type EtcdLog, hasFirstSegment, readEtcdLog, withFile } from './etcd-log.ts';
import { configurationOf, EtcdMembers, newestConfiguration, noConfiguration } from './etcd-members.ts';
import { type ReplayOptions, replayEtcdLog } from './etcd-replay.ts';

/** Location of an etcd member's files. */
export interface EtcdFiles {
  /** The disk with etcd's data, which is only read. */
  readonly source: Disk;
  /** The store directory, `member/snap`. */
  readonly storeDirectory: string;
  /** The WAL directory, `member/wal`. */
  readonly logDirectory: string;
  readonly checksum: Checksum;
}

export interface ImportOptions
  extends EtcdFiles,
    Omit<NewMemberOptions, keyof InitialCluster>,
    Pick<ReplayOptions, 'hashPassword'> {
  /** Chooses the members of the new cluster from those of the old one. Throws StartError. */
  readonly initialClusterFor: (old: EtcdCluster) => InitialCluster;
}

/** An etcd cluster as seen by one of its members. */
export interface EtcdCluster {
  /** The member that owns the directory. */
  readonly memberId: MemberId;
  readonly members: readonly EtcdMember[];
}

/** The final membership and log position of an etcd member. */
export interface EtcdFinalState {
  readonly old: EtcdCluster;
  /**
   * The last WAL entry. The member with the highest term, then index, has all acknowledged writes.
   */
  readonly last: { readonly index: number; readonly term: number };
}

export interface Imported extends Restored, EtcdFinalState {}

const receivedPattern = /^([0-9a-f]{16})\.snap\.db$/;

/**
 * Fills a new data directory. Rejects with BackupError, CorruptionError or StartError, in which
 * case the caller must discard the directory.
 */
export async function importEtcd(options: ImportOptions): Promise<Imported> {
  const { backends } = options;
  const { path, metadata } = await newestState(options);
  const { log, members } = await logAndMembers(options, metadata);
  const old = { memberId: log.memberId, members };
  const cluster = options.initialClusterFor(old);
  const detachedKeys = await fillStore(path, options);
  const entries = log.entries(metadata.index);
  const revision = await replayEtcdLog({ ...options, store: await backends.open(storeName), entries });
  const store = await backends.open(storeName);
  try {
    // Alarms had to stay until now, because they affect how entries are applied.
    for (const { key } of store.range(buckets.alarm, { from: '' })) store.remove(buckets.alarm, key);
    const last = log.last ?? metadata;
    // Logs with the same last entry are identical. Members imported from different logs must not
    // join one cluster, because one may have applied entries that the others never saw.
    const origin = cluster.members.length > 1 ? [BigInt(last.index), BigInt(last.term)] : [];
    const made = await bootstrapMember(store, { ...options, ...cluster }, origin);
    return { ...made, revision, detachedKeys, old, last };
  } finally {
    await store.close();
  }
}

/** Reads only the membership and log position. Rejects with BackupError or CorruptionError. */
export async function readEtcdFinalState(files: EtcdFiles): Promise<EtcdFinalState> {
  const { metadata } = await newestState(files);
  const { log, members } = await logAndMembers(files, metadata);
  const { index, term } = log.last ?? metadata;
  return { old: { memberId: log.memberId, members }, last: { index, term } };
}

interface EtcdState {
  /** Path of the store file. */
  readonly path: string;
  readonly metadata: EtcdMetadata;
}

/**
 * Selects the store file. As in etcd's own startup, a snapshot received from the leader replaces
 * `db` if the WAL records it.
 */
async function newestState(options: EtcdFiles): Promise<EtcdState> {
  const { source, storeDirectory, logDirectory: directory, checksum } = options;
  const names = await source.list(storeDirectory);
  if (!names.includes('db'))
    throw new BackupError(`${storeDirectory} has no db file: this is not an etcd data directory`);
  const stateIn = async (name: string): Promise<EtcdState> => {
    const path = joinPath(storeDirectory, name);
    return { path, metadata: await withFile(source, path, (file) => readEtcdMetadata(file, checksum)) };
  };
  const stored = await stateIn('db');
  for (const name of names.reverse()) {
    const received = Number.parseInt(receivedPattern.exec(name)?.[1] ?? '0', 16);
    if (received <= stored.metadata.index) continue;
    const log = await readEtcdLog({ disk: source, directory, checksum, after: received });
    if (log.snapshotIndex === received) return stateIn(name);
  }
  return stored;
}

/** Returns the WAL from the latest known configuration on, and the final membership. */
async function logAndMembers(
  { source: disk, storeDirectory, logDirectory: directory, checksum }: EtcdFiles,
  { index, members }: EtcdMetadata,
): Promise<{ log: EtcdLog; members: EtcdMember[] }> {
  const location = { disk, directory: storeDirectory, checksum };
  const known = await newestConfiguration(location, index);
  // Without a snapshot file, etcd keeps its whole WAL. If both are missing, rely on the store.
  const start = known ?? ((await hasFirstSegment(disk, directory)) ? noConfiguration : configurationOf(members, index));
  const log = await readEtcdLog({ disk, directory, checksum, after: start.index });
  const followed = new EtcdMembers(start, members, index);
  for await (const change of log.memberChanges()) followed.apply(change);
  return { log, members: followed.list() };
}

/** Copies etcd's store, and returns the keys that had to be detached from their leases. */
async function fillStore(path: string, { source, backends, checksum }: ImportOptions): Promise<Key[]> {
  const store: Backend = await backends.open(storeName);
  const onRows = (rows: readonly SnapshotRow[]): void => {
    for (const { bucket, key, value } of rows) store.put(bucket, key, value);
  };
  const commits = new BulkCommits(store, isOfflineBatchFull);
  const onBatch = (): Promise<void> => commits.staged();
  try {
    await withFile(source, path, (file) => readEtcdFile(file, { onRows, onBatch }, checksum));
    return await detachOrphanKeys(store, checksum);
  } finally {
    await store.close();
  }
}
