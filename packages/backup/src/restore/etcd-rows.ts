/**
 * Converts the rows of an etcd store to kvd's storage format. This is the inverse of the server's
 * export for Maintenance.Snapshot.
 */

import { clusterVersionKey, consistentIndexRow, neededVersionKey, withNeeded } from '@quorate/apply';
import { type Bucket, buckets, type Row } from '@quorate/backend';
import { type ClusterId, CorruptionError, type Key, type MemberId } from '@quorate/base';
import { compactionMarks, parseRowKey, sealRecord } from '@quorate/mvcc';
import { longLivedSlab } from '@quorate/proto';
import { type Checksum, fleetIdKey, type SnapshotRow, storageVersion } from '@quorate/server';

/** Buckets whose rows have the same encoding in etcd and kvd. */
const equalBuckets: ReadonlyMap<Key, Bucket> = new Map(
  [buckets.lease, buckets.alarm, buckets.auth, buckets.authUsers, buckets.authRoles].map((one) => [one.name, one]),
);

/** A member as recorded in etcd's store. */
export interface EtcdMember {
  readonly id: MemberId;
  /** Empty if the member was never started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

/** Metadata of an etcd store. */
export interface EtcdMetadata {
  /** Index of the last applied entry, or 0. */
  readonly index: number;
  /** Term of that entry. It is 1 for etcd 3.4, which does not store the term. */
  readonly term: number;
  /** May include members that were removed from the raft configuration. */
  readonly members: readonly EtcdMember[];
  /** The cluster ID, if a fleet made the backup. */
  readonly fleetId?: ClusterId | undefined;
}

/**
 * Converts rows, copying their values, and collects the metadata that kvd stores differently: the
 * log position and the members.
 */
export class EtcdRowConverter implements EtcdMetadata {
  readonly members: EtcdMember[] = [];
  fleetId: ClusterId | undefined;
  readonly #checksum: Checksum;
  readonly #slab = longLivedSlab();
  #neededVersion: string | undefined;
  #index = 0;
  #term = 0;

  constructor(checksum: Checksum) {
    this.#checksum = checksum;
  }

  get index(): number {
    return this.#index;
  }

  get term(): number {
    return Math.max(1, this.#term);
  }

  /**
   * Converts a row of the bucket `name`. Returns undefined if kvd has no equivalent row. Throws
   * CorruptionError.
   */
  take(name: Key, { key, value }: Row): SnapshotRow | undefined {
    const equal = equalBuckets.get(name);
    if (equal !== undefined) return { bucket: equal, key, value: Buffer.from(value) };
    if (name === buckets.key.name) return this.#version(key, value);
    if (name === buckets.meta.name) return this.#meta(key, value);
    if (name === buckets.members.name) this.members.push(memberOf(key, value));
    if (name === buckets.cluster.name && key === neededVersionKey) this.#neededVersion = value.toString();
    if (name === buckets.cluster.name && key === fleetIdKey && value.length === 8)
      this.fleetId = value.readBigUInt64BE();
    return undefined;
  }

  /** Returns the rows that encode the collected metadata. */
  rest(): SnapshotRow[] {
    const index = { bucket: buckets.meta, ...consistentIndexRow(this) };
    if (this.#neededVersion === undefined) return [index];
    const clusterVersion = withNeeded(storageVersion, this.#neededVersion);
    return [
      index,
      { bucket: buckets.cluster, key: neededVersionKey, value: Buffer.from(this.#neededVersion) },
      { bucket: buckets.cluster, key: clusterVersionKey, value: Buffer.from(clusterVersion) },
    ];
  }

  /**
   * Skips the empty record that `etcdutl snapshot restore --bump-revision` writes. The accompanying
   * compaction mark preserves the revision.
   */
  #version(key: Key, record: Buffer): SnapshotRow | undefined {
    parseRowKey(key);
    if (record.length === 0) return undefined;
    return { bucket: buckets.key, key, value: sealRecord(key, record, this.#checksum, this.#slab) };
  }

  #meta(key: Key, value: Buffer): SnapshotRow | undefined {
    if (key === 'consistent_index') this.#index = readUint64(key, value);
    if (key === 'term') this.#term = readUint64(key, value);
    if (!Object.values<string>(compactionMarks).includes(key)) return undefined;
    return { bucket: buckets.meta, key, value: Buffer.from(value) };
  }
}

/**
 * Parses a member's JSON, and throws if it is malformed. The ID is passed separately because
 * JSON.parse would round it.
 */
export function parseMember(id: MemberId, json: Buffer): EtcdMember {
  const { name, peerURLs, isLearner } = JSON.parse(json.toString()) as Readonly<Record<string, unknown>>;
  const peerUrls = ((peerURLs ?? []) as unknown[]).map(String);
  return { id, name: String(name ?? ''), peerUrls, isLearner: isLearner === true };
}

function memberOf(key: Key, value: Buffer): EtcdMember {
  try {
    return parseMember(BigInt(`0x${key}`), value);
  } catch (cause) {
    throw new CorruptionError('backend', 'invalid member record', { key, reason: String(cause) });
  }
}

function readUint64(key: Key, value: Buffer): number {
  const number = value.length === 8 ? Number(value.readBigUInt64BE()) : Number.NaN;
  if (Number.isSafeInteger(number)) return number;
  throw new CorruptionError('backend', 'invalid 64-bit number', { key, value: value.toString('hex') });
}
