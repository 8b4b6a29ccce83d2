/**
 * Imports the data of a stopped member of etcd (`kvctl import`): its store as a backup would be
 * restored, and then the entries of its log that the store does not have yet. Its store is written
 * every 100 ms and not always at its end, so the last acknowledged writes may be in the log alone.
 */

import { type Backend, buckets, isOfflineBatchFull } from '@quorate/backend';
import { type Disk, joinPath, type MemberId } from '@quorate/base';
import { BulkCommits, type Checksum, type SnapshotRow, storeName } from '@quorate/server';
import { BackupError } from '../restore/backup-error.ts';
import { readEtcdFacts, readEtcdFile } from '../restore/etcd-file.ts';
import type { EtcdFacts } from '../restore/etcd-rows.ts';
import type { Founding } from '../restore/founding.ts';
import { foundMember, type NewMemberOptions, type Restored } from '../restore/restore.ts';
import { type EtcdLog, isWholeLog, readEtcdLog, withFile } from './etcd-log.ts';
import { configurationOf, type EtcdMember, EtcdMembers, newestConfiguration, noConfiguration } from './etcd-members.ts';
import { type ReplayOptions, replayEtcdLog } from './etcd-replay.ts';

/** Where the data of a member of etcd are. */
export interface EtcdFiles {
  /** Of etcd's data; only read. */
  readonly source: Disk;
  /** Directory of its store, `member/snap`. */
  readonly storeDirectory: string;
  /** Directory of its log, `member/wal`. */
  readonly logDirectory: string;
  readonly checksum: Checksum;
}

export interface ImportOptions
  extends EtcdFiles,
    Omit<NewMemberOptions, keyof Founding>,
    Pick<ReplayOptions, 'hashPassword'> {
  /** Decides on the new cluster, given the members of the old one. Throws StartError. */
  readonly found: (old: EtcdCluster) => Founding;
}

/** A cluster of etcd, as one member has it. */
export interface EtcdCluster {
  /** The one whose directory it is. */
  readonly memberId: MemberId;
  readonly members: readonly EtcdMember[];
}

/** What a member of etcd left behind. */
export interface EtcdEnd {
  readonly old: EtcdCluster;
  /** The last entry of etcd's log: the member with the highest term, then index, has all writes. */
  readonly last: { readonly index: number; readonly term: number };
}

export interface Imported extends Restored, EtcdEnd {}

const receivedPattern = /^([0-9a-f]{16})\.snap\.db$/;

/**
 * Makes the directory. Rejects with BackupError, CorruptionError or StartError; what is in it is
 * then to be thrown away.
 */
export async function importEtcd(options: ImportOptions): Promise<Imported> {
  const { backends } = options;
  const { path, facts } = await newestState(options);
  const { log, members } = await logAndMembers(options, facts);
  const old = { memberId: log.memberId, members };
  const founding = options.found(old);
  await fillStore(path, options);
  const entries = log.entries(facts.index);
  const revision = await replayEtcdLog({ ...options, store: await backends.open(storeName), entries });
  const store = await backends.open(storeName);
  try {
    // They were needed until here: what is applied depends on them.
    for (const { key } of store.range(buckets.alarm, { from: '' })) store.remove(buckets.alarm, key);
    const last = log.last ?? facts;
    // Logs that end with the same entry are the same. Members made from others must not meet: one
    // of them may have applied what the rest never saw.
    const origin = founding.members.length > 1 ? [BigInt(last.index), BigInt(last.term)] : [];
    const made = await foundMember(store, { ...options, ...founding }, origin);
    return { ...made, revision, old, last };
  } finally {
    await store.close();
  }
}

/** Reads no keys. Rejects with BackupError or CorruptionError. */
export async function readEtcdEnd(files: EtcdFiles): Promise<EtcdEnd> {
  const { facts } = await newestState(files);
  const { log, members } = await logAndMembers(files, facts);
  const { index, term } = log.last ?? facts;
  return { old: { memberId: log.memberId, members }, last: { index, term } };
}

interface EtcdState {
  /** The file with the store. */
  readonly path: string;
  readonly facts: EtcdFacts;
}

/**
 * A state that the leader had sent takes the place of the store when etcd starts the next time, if
 * the log knows of it; so it does here.
 */
async function newestState(options: EtcdFiles): Promise<EtcdState> {
  const { source, storeDirectory, logDirectory: directory, checksum } = options;
  const names = await source.list(storeDirectory);
  if (!names.includes('db')) throw new BackupError(`${storeDirectory} has no file db: not the data of etcd`);
  const stateIn = async (name: string): Promise<EtcdState> => {
    const path = joinPath(storeDirectory, name);
    return { path, facts: await withFile(source, path, (file) => readEtcdFacts(file, checksum)) };
  };
  const stored = await stateIn('db');
  for (const name of names.reverse()) {
    const received = Number.parseInt(receivedPattern.exec(name)?.[1] ?? '0', 16);
    if (received <= stored.facts.index) continue;
    const log = await readEtcdLog({ disk: source, directory, checksum, after: received });
    if (log.snapshotIndex === received) return stateIn(name);
  }
  return stored;
}

/** The log from the newest configuration on, and the members at its end. */
async function logAndMembers(
  { source: disk, storeDirectory, logDirectory: directory, checksum }: EtcdFiles,
  { index, members }: EtcdFacts,
): Promise<{ log: EtcdLog; members: EtcdMember[] }> {
  const place = { disk, directory: storeDirectory, checksum };
  const known = await newestConfiguration(place, index);
  // Without a snapshot file etcd has all of its log. If neither is there, the store must do.
  const start = known ?? ((await isWholeLog(disk, directory)) ? noConfiguration : configurationOf(members, index));
  const log = await readEtcdLog({ disk, directory, checksum, after: start.index });
  const followed = new EtcdMembers(start, members, index);
  for await (const change of log.memberChanges()) followed.apply(change);
  return { log, members: followed.list() };
}

async function fillStore(path: string, { source, backends, checksum }: ImportOptions): Promise<void> {
  const store: Backend = await backends.open(storeName);
  const onRows = (rows: readonly SnapshotRow[]): void => {
    for (const { bucket, key, value } of rows) store.put(bucket, key, value);
  };
  const commits = new BulkCommits(store, isOfflineBatchFull);
  const onPiece = (): Promise<void> => commits.staged();
  try {
    await withFile(source, path, (file) => readEtcdFile(file, { onRows, onPiece }, checksum));
  } finally {
    await store.close();
  }
}
