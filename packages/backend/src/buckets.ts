/**
 * The buckets of a backend. Each is a one-byte key prefix in a single ordered store, so one
 * transaction covers them all. Bucket ids are stored on disk and must never change.
 */

export interface Bucket {
  readonly name: string;
  /** The key prefix byte on disk. */
  readonly id: number;
}

const bucket = (name: string, id: number): Bucket => ({ name, id });

/** The identifiers of the buckets in code. */
export type BucketName =
  | 'key'
  | 'meta'
  | 'lease'
  | 'alarm'
  | 'cluster'
  | 'members'
  | 'membersRemoved'
  | 'auth'
  | 'authUsers'
  | 'authRoles'
  | 'sessions';

/** The highest valid bucket id. */
export const bucketIdMax = 0x1f;

/**
 * All buckets, with etcd's names. The key bucket sorts last because its rows are appended in order,
 * and lmdb can fill pages only at the very end of its tree. New buckets use the ids in between.
 */
export const buckets: Readonly<Record<BucketName, Bucket>> = {
  /** Holds the consistent index, term, configuration and compaction markers. */
  meta: bucket('meta', 0x01),
  lease: bucket('lease', 0x02),
  alarm: bucket('alarm', 0x03),
  cluster: bucket('cluster', 0x04),
  members: bucket('members', 0x05),
  membersRemoved: bucket('members_removed', 0x06),
  auth: bucket('auth', 0x07),
  authUsers: bucket('authUsers', 0x08),
  authRoles: bucket('authRoles', 0x09),
  /** Holds the sessions of exactly-once writes. etcd has no such bucket. */
  sessions: bucket('sessions', 0x0a),
  /** Maps each revision to a checksummed KeyValue record. */
  key: bucket('key', bucketIdMax),
};

/** All buckets in id order, which is their order in the store. */
export const allBuckets: readonly Bucket[] = Object.values(buckets).sort((a, b) => a.id - b.id);
