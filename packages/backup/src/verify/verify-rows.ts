/**
 * Checks the rows of a store for `kvctl verify`: the checksum and encoding of each row, the history
 * of each key, and finally the references between buckets. Rows must arrive in store order, which
 * ends with the key bucket.
 */

import { allBuckets, type Bucket, buckets, isReadableFormat } from '@quorate/backend';
import { CorruptionError, formatId, type Key, KeyMap, noLease, parseId } from '@quorate/base';
import { compactionMarks, decodeMark, hasValidChecksum, isTombstoneKey, parseRowKey, recordOf } from '@quorate/mvcc';
import { AlarmMember, ConfState, DecodeError, KeyValue, LeaseRecord, MemberRecord } from '@quorate/proto';
import type { Checksum } from '@quorate/server';

/** A row to verify, with its offset in the store file. */
export interface VerifiedRow {
  readonly bucketId: number;
  readonly key: Key;
  readonly value: Buffer;
  readonly offset: number;
}

/** Reports a corrupt row. `key` is formatted for display. */
export type ReportProblem = (at: { readonly offset: number; readonly key: string }, reason: string) => void;

/** The latest version of a key seen so far. */
interface LatestVersion {
  readonly created: number;
  readonly version: number;
  readonly modified: number;
  readonly lease: bigint;
  readonly offset: number;
}

const bucketById: ReadonlyMap<number, Bucket> = new Map(allBuckets.map((bucket) => [bucket.id, bucket]));
const formatBucketId = 0;

export class RowVerifier {
  readonly #checksum: Checksum;
  readonly #report: ReportProblem;
  readonly #liveKeys = new KeyMap<LatestVersion>();
  readonly #leases = new Set<bigint>();
  readonly #members = new Map<bigint, { readonly isLearner: boolean; readonly offset: number }>();
  #hasFormat = false;
  #confState: ConfState | undefined;
  #compacted = 0;
  #newest = 0;
  #rows = 0;

  constructor(checksum: Checksum, report: ReportProblem) {
    this.#checksum = checksum;
    this.#report = report;
  }

  get rowCount(): number {
    return this.#rows;
  }

  /** Number of live keys at the latest revision. */
  get keyCount(): number {
    return this.#liveKeys.size;
  }

  /** The revision at which the store opens. */
  get revision(): number {
    return Math.max(1, this.#newest, this.#compacted);
  }

  add(row: VerifiedRow): void {
    this.#rows++;
    const bucket = bucketById.get(row.bucketId);
    const at = { offset: row.offset, key: nameOf(bucket?.name ?? `bucket ${row.bucketId}`, row.key) };
    const report = (reason: string): void => this.#report(at, reason);
    try {
      this.#addTo(bucket, row, report);
    } catch (error) {
      if (!(error instanceof DecodeError || error instanceof CorruptionError)) throw error;
      report(`cannot be decoded: ${error.message}`);
    }
  }

  /** Reports the problems that can be detected only after the last row. */
  finish(): void {
    if (!this.#hasFormat) this.#report({ offset: 0, key: 'format' }, 'the format row is missing');
    for (const [key, { lease, offset }] of this.#liveKeys) {
      if (lease === noLease || this.#leases.has(lease)) continue;
      this.#report({ offset, key: nameOf('key', key) }, `references lease ${formatId(lease)}, which does not exist`);
    }
    this.#compareMembers();
  }

  #addTo(bucket: Bucket | undefined, row: VerifiedRow, report: (reason: string) => void): void {
    switch (bucket) {
      case undefined:
        if (row.bucketId !== formatBucketId || row.key !== 'format') report('row belongs to an unknown bucket');
        else if (isReadableFormat(row.value.toString('latin1'))) this.#hasFormat = true;
        else report('unsupported store format');
        break;
      case buckets.key:
        this.#addVersion(row, report);
        break;
      case buckets.meta:
        this.#addMeta(row);
        break;
      case buckets.lease:
        this.#addLease(row, report);
        break;
      case buckets.alarm:
        AlarmMember.decode(Buffer.from(row.key, 'latin1'));
        break;
      case buckets.members:
        this.#addMember(row, report);
        break;
      case buckets.membersRemoved:
        if (parseId(row.key) === undefined) report('invalid member ID');
        break;
      default:
        break;
    }
  }

  #addMeta({ key, value }: VerifiedRow): void {
    if (key === 'conf_state') this.#confState = ConfState.decode(value);
    if (key === compactionMarks.scheduled || key === compactionMarks.finished) {
      this.#compacted = Math.max(this.#compacted, decodeMark(value));
    }
  }

  #addLease({ key, value }: VerifiedRow, report: (reason: string) => void): void {
    if (key.length !== 8) {
      report('invalid lease ID');
      return;
    }
    const id = Buffer.from(key, 'latin1').readBigUInt64BE();
    if (LeaseRecord.decode(value).id !== id) report('lease is stored under the wrong ID');
    this.#leases.add(id);
  }

  #addMember({ key, value, offset }: VerifiedRow, report: (reason: string) => void): void {
    const { id, isLearner } = MemberRecord.decode(value);
    if (parseId(key) !== id) report('member is stored under the wrong ID');
    this.#members.set(id, { isLearner, offset });
  }

  #addVersion(row: VerifiedRow, report: (reason: string) => void): void {
    const { main } = parseRowKey(row.key);
    this.#newest = Math.max(this.#newest, main);
    const record = recordOf(row.value);
    if (hasValidChecksum(row, this.#checksum)) {
      this.#checkHistory(main, KeyValue.decode(record), row, report);
      return;
    }
    report('checksum mismatch');
    try {
      // Track the corrupt version anyway, so that its successor is not reported too.
      this.#checkHistory(main, KeyValue.decode(record), row, () => undefined);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
    }
  }

  /** Checks that a version continues the history of its key. */
  #checkHistory(
    main: number,
    record: KeyValue,
    { key: rowKey, offset }: VerifiedRow,
    report: (reason: string) => void,
  ): void {
    const { createRevision, modRevision, version, lease } = record;
    const key = record.key.toString('latin1');
    const before = this.#liveKeys.get(key);
    const name = `of ${nameOf('key', key)}`;
    if (isTombstoneKey(rowKey)) {
      // Compaction may have removed all versions before the tombstone.
      if (before === undefined && main > this.#compacted) report(`deletion ${name}, which does not exist`);
      this.#liveKeys.delete(key);
      return;
    }
    this.#liveKeys.set(key, { created: createRevision, version, modified: main, lease, offset });
    if (modRevision !== main)
      report(`a version ${name} with mod revision ${modRevision} is stored under another revision`);
    else if (before !== undefined) {
      const follows = version === before.version + 1 && createRevision === before.created && main >= before.modified;
      if (!follows) report(`version ${version} ${name} does not follow version ${before.version}`);
    } else if (version === 1 ? createRevision !== main : createRevision >= main || main > this.#compacted) {
      report(`version ${version} ${name} has no previous version`);
    }
  }

  /** The member list and the raft configuration must agree, since the same entries change both. */
  #compareMembers(): void {
    if (this.#confState === undefined) return;
    const { voters, votersOutgoing, learners, learnersNext } = this.#confState;
    const named = new Map<bigint, boolean>();
    for (const id of [...learners, ...learnersNext]) named.set(id, true);
    for (const id of [...voters, ...votersOutgoing]) named.set(id, false);
    for (const [id, { isLearner, offset }] of this.#members) {
      const at = { offset, key: `members/${formatId(id)}` };
      if (named.get(id) !== isLearner) this.#report(at, 'does not match the raft configuration');
      named.delete(id);
    }
    for (const id of named.keys()) {
      this.#report(
        { offset: 0, key: 'meta/conf_state' },
        `references member ${formatId(id)}, which is not in the member list`,
      );
    }
  }
}

/** Formats a key as `bucket/text`, or as `bucket/0xhex` if it is not printable. */
function nameOf(bucket: string, key: Key): string {
  const shown = key.slice(0, shownMax);
  const rest = key.length > shownMax ? '…' : '';
  const isText = /^[\x20-\x7e]*$/.test(shown);
  return `${bucket}/${isText ? shown : `0x${Buffer.from(shown, 'latin1').toString('hex')}`}${rest}`;
}

const shownMax = 200;
