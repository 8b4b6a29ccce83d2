/**
 * Converts the rows of a store to those of etcd, for a backup that its tools take. Most are the
 * same bytes on both sides:
 *
 * | bucket | what differs in etcd |
 * |---|---|
 * | `key` | no checksum before the record |
 * | `lease`, `alarm`, `auth`, `authUsers`, `authRoles`, `members_removed` | nothing |
 * | `meta` | index and term in rows of their own, the configuration as JSON, the version of the schema |
 * | `cluster` | `neededVersion` alone, see {@link clusterRows} |
 * | `members` | JSON |
 *
 * backup/src/restore/etcd-rows.ts is the way back.
 */
import { neededVersionKey, readConsistentIndex } from '@quorate/apply';
import { type BackendView, type Bucket, buckets, type Row } from '@quorate/backend';
import type { Clock, Key } from '@quorate/base';
import { compactionMarks, recordBytesOf, recordOf } from '@quorate/mvcc';
import { type ConfState, MemberRecord } from '@quorate/proto';
import { sizeSteps, viewSteps } from './view-steps.ts';

/** Takes the buckets in the order of their names, each with its rows in the order of keys. */
export interface RowTarget {
  beginBucket(name: Key): void;
  /** `value` is good until this returns. */
  add(key: Key, value: Buffer): void;
}

export interface ExportOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Of the stored schema, as etcd counts it. */
  readonly storageVersion: string;
}

/** Takes the same, with the sizes of values in place of these. */
export interface SizeTarget {
  beginBucket(name: Key): void;
  add(key: Key, valueBytes: number): void;
}

/** Passes all rows of `view` to `target`, in steps too short to delay calls. Yields after each. */
export function* exportSteps(view: BackendView, options: ExportOptions, target: RowTarget): Generator<void> {
  for (const exported of exportedBuckets) {
    target.beginBucket(exported.bucket.name);
    yield* bucketSteps(exported, view, options, (key, value) => target.add(key, value));
  }
}

/** The same for the sizes of rows. Large values are not read, where the store can tell. */
export function* exportSizes(view: BackendView, options: ExportOptions, target: SizeTarget): Generator<void> {
  const sizes = view.sizes?.();
  for (const exported of exportedBuckets) {
    target.beginBucket(exported.bucket.name);
    if (exported.bucket !== buckets.key || sizes === undefined)
      yield* bucketSteps(exported, view, options, (key, value) => target.add(key, value.length));
    else yield* sizeSteps(sizes, options.clock, ({ key, sizeBytes }) => target.add(key, recordBytesOf(sizeBytes)));
  }
}

function* bucketSteps(
  { bucket, convert, rows }: ExportedBucket,
  view: BackendView,
  options: ExportOptions,
  add: (key: Key, value: Buffer) => void,
): Generator<void> {
  for (const { key, value } of rows?.(view, options) ?? []) add(key, value);
  if (convert !== undefined)
    yield* viewSteps(view, bucket, options.clock, ({ key, value }) => add(key, convert(value)));
}

interface ExportedBucket {
  readonly bucket: Bucket;
  /** The value for etcd of a row under the same key; undefined: `rows` has all there are. */
  readonly convert?: (value: Buffer) => Buffer;
  /** The rows of a small bucket that differ. */
  readonly rows?: (view: BackendView, options: ExportOptions) => readonly Row[];
}

const unchanged = (value: Buffer): Buffer => value;

/** All buckets, in the order of their names. */
const exportedBuckets: readonly ExportedBucket[] = (
  [
    { bucket: buckets.key, convert: recordOf },
    { bucket: buckets.lease, convert: unchanged },
    { bucket: buckets.alarm, convert: unchanged },
    { bucket: buckets.auth, convert: unchanged },
    { bucket: buckets.authUsers, convert: unchanged },
    { bucket: buckets.authRoles, convert: unchanged },
    { bucket: buckets.membersRemoved, convert: unchanged },
    { bucket: buckets.meta, rows: metaRows },
    { bucket: buckets.cluster, rows: clusterRows },
    { bucket: buckets.members, rows: memberRows },
  ] satisfies ExportedBucket[]
).sort((a, b) => (a.bucket.name < b.bucket.name ? -1 : 1));

function metaRows(view: BackendView, { storageVersion }: ExportOptions): Row[] {
  const { index, term, confState } = readConsistentIndex(view);
  const marks = view
    .range(buckets.meta, { from: '' })
    .filter(({ key }) => Object.values<string>(compactionMarks).includes(key));
  return inOrder([
    ...marks,
    { key: 'consistent_index', value: uint64(index) },
    { key: 'term', value: uint64(term) },
    { key: 'confState', value: Buffer.from(confStateJson(confState)) },
    { key: 'storageVersion', value: Buffer.from(storageVersion) },
  ]);
}

/**
 * The version of kvd that can read the state; etcd ignores it. The version of the cluster is
 * decided anew after a restore, and an earlier etcd would refuse to start with this one.
 */
function clusterRows(view: BackendView): Row[] {
  return view.range(buckets.cluster, { from: '' }).filter(({ key }) => key === neededVersionKey);
}

function memberRows(view: BackendView): Row[] {
  return view
    .range(buckets.members, { from: '' })
    .map(({ key, value }) => ({ key, value: Buffer.from(memberJson(MemberRecord.decode(value))) }));
}

/** Ids have 64 bits: more than numbers that JSON.stringify takes. */
function confStateJson(state: ConfState): string {
  const lists = [
    ['voters', state.voters],
    ['learners', state.learners],
    ['voters_outgoing', state.votersOutgoing],
    ['learners_next', state.learnersNext],
  ] as const;
  const fields = lists.filter(([, ids]) => ids.length > 0).map(([name, ids]) => `"${name}":[${ids.join(',')}],`);
  return `{${fields.join('')}"auto_leave":${state.autoLeave}}`;
}

function memberJson({ id, name, peerUrls, clientUrls, isLearner }: MemberRecord): string {
  const rest = {
    peerURLs: peerUrls,
    ...(isLearner ? { isLearner } : {}),
    ...(name === '' ? {} : { name }),
    ...(clientUrls.length === 0 ? {} : { clientURLs: clientUrls }),
  };
  return `{"id":${id},${JSON.stringify(rest).slice(1)}`;
}

function inOrder(rows: Row[]): Row[] {
  return rows.sort((a, b) => (a.key < b.key ? -1 : 1));
}

function uint64(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}
