/**
 * Converts the store's rows to etcd's format, for a backup that etcd's tools can read. Most rows
 * are identical:
 *
 * | bucket | difference in etcd |
 * |---|---|
 * | `key` | no checksum before the record |
 * | `lease`, `alarm`, `auth`, `authUsers`, `authRoles`, `members_removed` | none |
 * | `meta` | separate rows for index and term, the configuration as JSON, the storage version |
 * | `cluster` | only `neededVersion` and `fleetId`, see {@link clusterRows} |
 * | `members` | JSON |
 * | `sessions` | omitted, so a restored cluster rejects all earlier request IDs |
 *
 * backup/src/restore/etcd-rows.ts implements the reverse conversion.
 */
import { neededVersionKey, readConsistentIndex } from '@quorate/apply';
import { type BackendView, type Bucket, buckets, type Row } from '@quorate/backend';
import type { Clock, ClusterId, Key } from '@quorate/base';
import { compactionMarks, recordBytesOf, recordOf } from '@quorate/mvcc';
import { type ConfState, MemberRecord } from '@quorate/proto';
import { sizeSteps, viewSteps } from './view-steps.ts';

/** Receives the buckets in name order, and the rows of each in key order. */
export interface RowTarget {
  beginBucket(name: Key): void;
  /** `value` is valid only during the call. */
  add(key: Key, value: Buffer): void;
}

export interface ExportOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  /** The storage schema version, in etcd's numbering. */
  readonly storageVersion: string;
  /** The cluster ID, if the member runs in a fleet. A restore needs it to supersede that fleet. */
  readonly fleetId?: ClusterId | undefined;
  /** Exports only users, roles and the authentication switch, for a continuous backup. */
  readonly authOnly?: boolean | undefined;
}

export const fleetIdKey = 'fleetId';

/** Like {@link RowTarget}, but receives value sizes instead of values. */
export interface SizeTarget {
  beginBucket(name: Key): void;
  add(key: Key, valueBytes: number): void;
}

/**
 * Passes all rows of `view` to `target`, yielding after each short step so requests are not
 * delayed.
 */
export function* exportSteps(view: BackendView, options: ExportOptions, target: RowTarget): Generator<void> {
  for (const exported of bucketsFor(options)) {
    target.beginBucket(exported.bucket.name);
    yield* bucketSteps(exported, view, options, (key, value) => target.add(key, value));
  }
}

/**
 * Like {@link exportSteps}, but for row sizes. Avoids reading large values if the store allows it.
 */
export function* exportSizes(view: BackendView, options: ExportOptions, target: SizeTarget): Generator<void> {
  const sizes = view.sizes?.();
  for (const exported of bucketsFor(options)) {
    target.beginBucket(exported.bucket.name);
    if (exported.bucket !== buckets.key || sizes === undefined)
      yield* bucketSteps(exported, view, options, (key, value) => target.add(key, value.length));
    else yield* sizeSteps(sizes, options.clock, ({ key, sizeBytes }) => target.add(key, recordBytesOf(sizeBytes)));
  }
}

function bucketsFor({ authOnly }: ExportOptions): readonly ExportedBucket[] {
  const authBuckets: readonly Bucket[] = [buckets.auth, buckets.authUsers, buckets.authRoles];
  return authOnly ? exportedBuckets.filter(({ bucket }) => authBuckets.includes(bucket)) : exportedBuckets;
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
  /** Converts a row's value for etcd. If undefined, only `rows` is exported. */
  readonly convert?: (value: Buffer) => Buffer;
  /** Builds the rows of a small bucket whose layout differs in etcd. */
  readonly rows?: (view: BackendView, options: ExportOptions) => readonly Row[];
}

const unchanged = (value: Buffer): Buffer => value;

/** The exported buckets, in the order of their names. */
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
 * Exports only the minimum kvd version and the ID of a fleet, which etcd ignores. The cluster version is omitted: it is
 * recomputed after a restore, and an older etcd would refuse to start with it.
 */
function clusterRows(view: BackendView, { fleetId }: ExportOptions): Row[] {
  const rows = view.range(buckets.cluster, { from: '' }).filter(({ key }) => key === neededVersionKey);
  return fleetId === undefined ? rows : inOrder([...rows, { key: fleetIdKey, value: uint64(fleetId) }]);
}

function memberRows(view: BackendView): Row[] {
  return view
    .range(buckets.members, { from: '' })
    .map(({ key, value }) => ({ key, value: Buffer.from(memberJson(MemberRecord.decode(value))) }));
}

/** Builds the JSON manually, because JSON.stringify cannot represent 64-bit IDs. */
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

function uint64(value: number | bigint): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}
