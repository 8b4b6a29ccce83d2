/**
 * The replicated cluster membership: members and their URLs, the ids of removed members (which can
 * never rejoin), the cluster version and any downgrade in progress. All changes are staged while an
 * entry is applied. They are validated here, not only in the API layer, so that all members reach
 * the same decision.
 *
 * | bucket | key | value |
 * |---|---|---|
 * | `members` | id in hex, as etcd prints it | internalpb.MemberRecord |
 * | `members_removed` | id in hex | `removed` |
 * | `cluster` | `clusterVersion` | cluster version and minimum kvd version: `3.7.0+kvd.0.17.0` |
 * | `cluster` | `neededVersion` | minimum kvd version; absent in data that allows 0.1.0 |
 * | `cluster` | `downgrade` | JSON, as in etcd: `{"target-version":"3.5.0","enabled":true}` |
 *
 * The minimum kvd version is stored twice because 0.1.0 writes the first row verbatim and does not
 * know the second. If they differ, a 0.1.0 member skipped entries that it did not understand, and
 * its store is corrupt.
 *
 * A cluster upgraded from a release before 0.5.0 has `-history` after its version: `3.7.0-history`.
 */
import { type Backend, type Bucket, buckets, type Row, requireMinimumVersion } from '@quorate/backend';
import { CorruptionError, formatId, type MemberId, parseId, UnsupportedError, unreachable } from '@quorate/base';
import { DowngradeInfo, KvError, Member, MemberAttributesSet, MemberRecord, type StoreIdentity } from '@quorate/proto';
import { firstVersion, isAtLeast, release } from './features.ts';
import type { MembershipChange } from './membership-change.ts';

export const clusterVersionKey = 'clusterVersion';
export const neededVersionKey = 'neededVersion';
/** The `meta` row with the version that bootstrapped the cluster. Only initial members write it. */
export const createdByKey = 'createdBy';
/**
 * Separates the cluster version from the minimum kvd version. Semver comparisons ignore everything
 * after the plus sign.
 */
const neededMark = '+kvd.';
const historyMark = '-history';
/** Releases before 0.5.0 identify as etcd 3.6, so their clusters never reach this version. */
const compactingVersion = '3.7.0';
const downgradeKey = 'downgrade';
const removedMark = Buffer.from('removed');

export class MembershipStore {
  readonly #backend: Backend;
  /** The kvd version of the local member. */
  readonly #ownVersion: string;
  /** Member records by id. */
  readonly #members: Map<MemberId, MemberRecord>;
  readonly #removed: Set<MemberId>;
  #clusterVersion: string | undefined;
  #neededVersion: string;
  #downgrade: DowngradeInfo;

  private constructor(backend: Backend, ownVersion: string) {
    this.#backend = backend;
    this.#ownVersion = ownVersion;
    this.#members = new Map(
      rowsOf(backend, buckets.members).map((row) => [idOf(row), MemberRecord.decode(row.value)] as const),
    );
    this.#removed = new Set(rowsOf(backend, buckets.membersRemoved).map(idOf));
    const [clusterVersion, decided = firstVersion] = splitVersion(
      backend.get(buckets.cluster, clusterVersionKey)?.toString(),
    );
    this.#clusterVersion = clusterVersion;
    this.#neededVersion = backend.get(buckets.cluster, neededVersionKey)?.toString() ?? firstVersion;
    if (decided !== this.#neededVersion) {
      const fields = { decided, kept: this.#neededVersion };
      throw new CorruptionError(
        'backend',
        `kvd ${firstVersion} ran on this store and skipped entries that it does not support`,
        fields,
      );
    }
    this.#requireVersion(this.#neededVersion);
    // A store received as a snapshot or restored from a backup may not have this marker yet.
    if (decided !== firstVersion) requireMinimumVersion(backend, decided);
    this.#downgrade = downgradeOf(backend.get(buckets.cluster, downgradeKey));
  }

  /**
   * Loads the membership from `backend`. Throws CorruptionError for invalid rows, and
   * UnsupportedError if the cluster requires a newer kvd version.
   */
  static open(backend: Backend, ownVersion: string = release.version): MembershipStore {
    return new MembershipStore(backend, ownVersion);
  }

  /** Number of members, including learners. */
  get count(): number {
    return this.#members.size;
  }

  /** Returns all members by ascending id. Members that have not started yet have an empty name. */
  list(): Member[] {
    return this.records().map(memberOf);
  }

  /** Returns the full records of all members by ascending id. */
  records(): MemberRecord[] {
    const ids = [...this.#members.keys()].sort((a, b) => (a < b ? -1 : 1));
    return ids.map((id) => ({ ...this.#members.get(id)! }));
  }

  get(id: MemberId): Member | undefined {
    const record = this.#members.get(id);
    return record === undefined ? undefined : memberOf(record);
  }

  has(id: MemberId): boolean {
    return this.#members.has(id);
  }

  /** Whether a member of this id was removed. */
  wasRemoved(id: MemberId): boolean {
    return this.#removed.has(id);
  }

  /** Returns the ids of all removed members. */
  removedIds(): MemberId[] {
    return [...this.#removed];
  }

  /**
   * Returns the data directory incarnation that the member first published, or 0n if it has not
   * published one or is unknown.
   */
  incarnationOf(id: MemberId): bigint {
    return this.#members.get(id)?.incarnation ?? 0n;
  }

  /** Returns the identity of the store that has this membership at `revision`. */
  identityAt(revision: number): StoreIdentity {
    const members = [...this.#members.values()]
      .filter(({ incarnation }) => incarnation !== 0n)
      .map(({ id, incarnation }) => ({ memberId: id, incarnation }));
    return { revision, members, removedCount: this.#removed.size };
  }

  /** Whether the member has published that it may hold a read lease. */
  hasLocalReads(id: MemberId): boolean {
    return this.#members.get(id)?.localReads === true;
  }

  /** Whether {@link setAttributes} would change nothing. */
  hasAttributes(attributes: MemberAttributesSet): boolean {
    const { memberId } = attributes;
    const known = MemberAttributesSet.create({ ...this.#members.get(memberId), memberId });
    return MemberAttributesSet.encode(known).equals(MemberAttributesSet.encode(attributes));
  }

  /** The cluster version, such as `3.6.0`, or undefined until it is first set. */
  get clusterVersion(): string | undefined {
    return this.#clusterVersion?.replace(historyMark, '');
  }

  /**
   * Whether the cluster runs as, or was upgraded from, a release before 0.5.0. Those never
   * compacted by default, so applications may depend on the full history.
   */
  get hasLegacyHistory(): boolean {
    const version = this.#clusterVersion;
    return version !== undefined && (version.endsWith(historyMark) || !isAtLeast(version, compactingVersion));
  }

  /**
   * Whether this member knows that 0.10.0 or later created the cluster. Members may disagree, so
   * it must not affect the result of an entry.
   */
  get isNewCluster(): boolean {
    return this.#backend.get(buckets.meta, createdByKey) !== undefined;
  }

  /** Minimum kvd version of every member, and of a program that opens this store. Never decreases. */
  get neededVersion(): string {
    return this.#neededVersion;
  }

  /** The downgrade state. `enabled` is false when no downgrade is in progress. */
  get downgrade(): DowngradeInfo {
    return { ...this.#downgrade };
  }

  /**
   * Validates a change. Throws KvError memberNotFound, memberExist, peerUrlExist, memberNotLearner,
   * tooManyLearners, or notEnoughStarted when removing the last voter.
   */
  check(change: MembershipChange): void {
    switch (change.kind) {
      case 'add':
        this.#checkAdd(change.member);
        this.#checkLearners(change);
        break;
      case 'promote':
        if (!this.#mustHave(change.id).isLearner) throw new KvError('memberNotLearner');
        break;
      case 'update':
        this.#mustHave(change.id);
        this.#checkUrls(change.id, change.peerUrls);
        break;
      case 'remove':
        if (!this.#mustHave(change.id).isLearner && this.#voterCount === 1) throw new KvError('notEnoughStarted');
        break;
      default:
        unreachable(change);
    }
  }

  /** Stages a change that passed {@link check}. */
  apply(change: MembershipChange): void {
    switch (change.kind) {
      case 'add':
        this.#save(change.member);
        break;
      case 'promote':
        this.#save({ ...this.#mustHave(change.id), isLearner: false });
        break;
      case 'update':
        this.#save({ ...this.#mustHave(change.id), peerUrls: [...change.peerUrls] });
        break;
      case 'remove':
        this.#remove(change.id);
        break;
      default:
        unreachable(change);
    }
  }

  /**
   * Stages the attributes that a member publishes. Those of a removed member are ignored, because
   * they may have been in flight during the removal. Throws KvError memberNotFound for an unknown
   * member, and memberExist if its data directory incarnation has changed.
   */
  setAttributes({ memberId, ...attributes }: MemberAttributesSet): void {
    if (this.#removed.has(memberId)) return;
    const member = this.#mustHave(memberId);
    const { incarnation } = attributes;
    const isOther = incarnation !== 0n && member.incarnation !== 0n && incarnation !== member.incarnation;
    if (isOther) throw new KvError('memberExist');
    this.#save({ ...member, ...attributes, incarnation: incarnation || member.incarnation });
  }

  /**
   * Stages the cluster version and any minimum kvd version added by {@link withNeeded}. Throws
   * UnsupportedError if the local version is too old.
   */
  setClusterVersion(decided: string): void {
    const [version, needed = firstVersion] = splitVersion(decided);
    if (!isAtLeast(this.#neededVersion, needed)) {
      this.#requireVersion(needed);
      this.#neededVersion = needed;
      this.#backend.put(buckets.cluster, neededVersionKey, Buffer.from(needed));
      requireMinimumVersion(this.#backend, needed);
    }
    this.#clusterVersion = version;
    this.#backend.put(buckets.cluster, clusterVersionKey, Buffer.from(withNeeded(version!, this.#neededVersion)));
  }

  /** Stages the start or end of a downgrade. */
  setDowngrade(info: DowngradeInfo): void {
    this.#downgrade = info.enabled ? { ...info } : DowngradeInfo.create();
    const { enabled, targetVersion } = this.#downgrade;
    const json = JSON.stringify({ 'target-version': targetVersion, enabled });
    this.#backend.put(buckets.cluster, downgradeKey, Buffer.from(json));
  }

  #requireVersion(needed: string): void {
    if (isAtLeast(this.#ownVersion, needed)) return;
    throw new UnsupportedError(`the cluster needs kvd ${needed}`, { version: this.#ownVersion });
  }

  #checkAdd(member: MemberRecord): void {
    // etcd returns the same error as for an unknown member.
    if (this.#removed.has(member.id)) throw new KvError('memberNotFound');
    if (this.#members.has(member.id)) throw new KvError('memberExist');
    this.#checkUrls(member.id, member.peerUrls);
  }

  #checkUrls(id: MemberId, peerUrls: readonly string[]): void {
    for (const other of this.#members.values()) {
      if (other.id !== id && other.peerUrls.some((url) => peerUrls.includes(url))) throw new KvError('peerUrlExist');
    }
  }

  #checkLearners({ member, learnersMax }: { member: MemberRecord; learnersMax: number }): void {
    if (!member.isLearner || learnersMax === 0) return;
    if (this.#members.size - this.#voterCount >= learnersMax) throw new KvError('tooManyLearners');
  }

  get #voterCount(): number {
    let count = 0;
    for (const { isLearner } of this.#members.values()) if (!isLearner) count++;
    return count;
  }

  #mustHave(id: MemberId): MemberRecord {
    const member = this.#members.get(id);
    if (member === undefined) throw new KvError('memberNotFound');
    return member;
  }

  #save(record: MemberRecord): void {
    this.#members.set(record.id, record);
    this.#backend.put(buckets.members, formatId(record.id), MemberRecord.encode(record));
  }

  #remove(id: MemberId): void {
    this.#members.delete(id);
    this.#removed.add(id);
    this.#backend.remove(buckets.members, formatId(id));
    this.#backend.put(buckets.membersRemoved, formatId(id), removedMark);
  }
}

/** Appends the minimum kvd version to a cluster version. */
export function withNeeded(clusterVersion: string, needed: string): string {
  return needed === firstVersion ? clusterVersion : `${clusterVersion}${neededMark}${needed}`;
}

/** The cluster version to propose so that `hasLegacyHistory` of `members` is preserved. */
export function withHistoryMark(clusterVersion: string, members: Pick<MembershipStore, 'hasLegacyHistory'>): string {
  const needsMark = members.hasLegacyHistory && isAtLeast(clusterVersion, compactingVersion);
  return needsMark ? `${clusterVersion}${historyMark}` : clusterVersion;
}

function splitVersion(text = ''): readonly [clusterVersion: string | undefined, needed: string | undefined] {
  const [clusterVersion, needed] = text.split(neededMark);
  return [clusterVersion || undefined, needed];
}

/** The persistent fields of a member record. */
type MemberFields = Omit<MemberRecord, 'isPromote' | 'proposer' | 'learnersMax' | 'localReads'>;

/** Converts a member record to the API's Member message. */
export function memberOf({ peerUrls, clientUrls, ...rest }: MemberFields): Member {
  return Member.create({ ...rest, peerURLs: [...peerUrls], clientURLs: [...clientUrls] });
}

function rowsOf(backend: Backend, bucket: Bucket): Row[] {
  return backend.range(bucket, { from: '' });
}

function idOf({ key }: Row): MemberId {
  const id = parseId(key);
  if (id === undefined) throw new CorruptionError('backend', 'invalid member id', { key });
  return id;
}

function downgradeOf(value: Buffer | undefined): DowngradeInfo {
  if (value === undefined) return DowngradeInfo.create();
  try {
    const { 'target-version': targetVersion, enabled } = JSON.parse(value.toString()) as Record<string, unknown>;
    return DowngradeInfo.create({ enabled: enabled === true, targetVersion: String(targetVersion) });
  } catch (cause) {
    throw new CorruptionError('backend', 'invalid downgrade state', {
      value: value.toString(),
      reason: String(cause),
    });
  }
}
