/**
 * The reference history of a simulation: the changes of every revision, as the first member applied
 * them. Other members and replays after crashes must produce identical bytes, and revisions must be
 * consecutive, except for the bump of a forced recovery. Reads are checked against it.
 */
import type { Key } from '@quorate/base';
import type { ReferenceHistory as KnownHistory, StoredValue } from '@quorate/checker';
import type { Change } from '@quorate/mvcc';
import { KeyValue } from '@quorate/proto';
import { getOrInsert } from './maps.ts';

/** The changes of one revision. */
interface Step {
  readonly changes: readonly Change[];
  readonly appliedMs: number;
}

/** A key's state from a revision on. `record` is undefined after a delete. */
interface Version {
  readonly revision: number;
  readonly record: KeyValue | undefined;
}

const bumpMin = 1_000_000_000;

export class ReferenceHistory implements KnownHistory {
  readonly #steps = new Map<number, Step>();
  readonly #versions = new Map<Key, Version[]>();
  readonly #byValue = new Map<string, number>();
  readonly #listeners: ((changes: readonly Change[]) => void)[] = [];
  readonly #uniquePrefixes = new Set<Key>();
  /** The revision at which the history starts. At first, it is that of an empty store. */
  firstRevision = 1;
  #last = 1;
  /** Whether a forced recovery has begun, which any later startup may complete. */
  isForced = false;
  /** The revision that each bump led to, by the revision before it. */
  readonly #bumps = new Map<number, number>();

  /** Declares that no value is written twice under `prefix`, which {@link revisionOf} requires. */
  expectUniqueValues(prefix: Key): void {
    this.#uniquePrefixes.add(prefix);
  }

  /** Calls `fn` with the changes of each revision when it is first applied. */
  onRecorded(fn: (changes: readonly Change[]) => void): void {
    this.#listeners.push(fn);
  }

  /** Highest revision that any member has applied. */
  get lastRevision(): number {
    return this.#last;
  }

  /** Records that a member applied `revision`. Throws if that contradicts the history so far. */
  record(member: string, revision: number, changes: readonly Change[], nowMs: number): void {
    if (revision <= this.firstRevision) return;
    const known = this.#steps.get(revision);
    if (known !== undefined) {
      requireSame(member, revision, known.changes, changes);
      return;
    }
    if (revision !== this.#last + 1) {
      throw new Error(`${member} applied revision ${revision} after ${this.#last}`);
    }
    this.#last = revision;
    this.#steps.set(revision, { changes: [...changes], appliedMs: nowMs });
    for (const change of changes) this.#recordChange(revision, change);
    for (const listener of this.#listeners) listener(changes);
  }

  /** Records that a member has started at `revision`. Throws if a forced recovery has raised it by too little. */
  started(member: string, revision: number): void {
    if (!this.isForced || revision <= this.#last) return;
    if (revision < this.#last + bumpMin) throw new Error(`${member} was bumped from ${this.#last} only to ${revision}`);
    this.#bumps.set(this.#last, revision);
    this.#last = revision;
  }

  /** Yields the revisions in [from, through], without those that a bump has skipped. */
  *revisions(from: number, through: number): Generator<number> {
    let revision = from;
    for (const [before, after] of this.#bumps) if (revision > before && revision < after) revision = after;
    for (; revision <= through; revision = this.#bumps.get(revision) ?? revision + 1) yield revision;
  }

  /** Starts over with the `records` that a store has at `revision`. */
  restart(revision: number, records: readonly KeyValue[]): void {
    for (const map of [this.#steps, this.#versions, this.#byValue]) map.clear();
    for (const record of records) this.#versions.set(record.key.toString('latin1'), [{ revision, record }]);
    this.firstRevision = this.#last = revision;
  }

  /** Returns the time at which `revision` was first applied, or undefined if it never was. */
  appliedMs(revision: number): number | undefined {
    return this.#steps.get(revision)?.appliedMs;
  }

  changesAt(revision: number): readonly Change[] {
    return this.#steps.get(revision)?.changes ?? [];
  }

  /** Returns the key's state at `revision`, or undefined if it did not exist. */
  at(key: Key, revision: number): StoredValue | undefined {
    const record = this.recordAt(key, revision);
    return record === undefined
      ? undefined
      : { value: record.value.toString('latin1'), modRevision: record.modRevision };
  }

  recordAt(key: Key, revision: number): KeyValue | undefined {
    return this.#versions.get(key)?.findLast((version) => version.revision <= revision)?.record;
  }

  /** Returns the records of all live keys with `prefix` at `revision`, in byte order. */
  recordsAt(revision: number, prefix = ''): KeyValue[] {
    const keys = [...this.#versions.keys()].filter((key) => key.startsWith(prefix)).sort();
    return keys.flatMap((key) => this.recordAt(key, revision) ?? []);
  }

  /** Returns the revision that deleted the key, or undefined if it exists or never existed. */
  deletedAt(key: Key): number | undefined {
    const last = this.#versions.get(key)?.at(-1);
    return last !== undefined && last.record === undefined ? last.revision : undefined;
  }

  /** Returns the revision that wrote this unique value, if any. */
  revisionOf(value: string): number | undefined {
    return this.#byValue.get(value);
  }

  under(prefix: Key, revision: number): [Key, string][] {
    return this.recordsAt(revision, prefix).map(({ key, value }) => [key.toString('latin1'), value.toString('latin1')]);
  }

  /** Always true, because the simulation observes every write. */
  isSure(): boolean {
    return true;
  }

  #recordChange(revision: number, change: Change): void {
    const record = KeyValue.decode(change.record);
    const value = change.type === 'put' ? record.value.toString('latin1') : undefined;
    if (value !== undefined && [...this.#uniquePrefixes].some((prefix) => change.key.startsWith(prefix))) {
      const earlier = this.#byValue.get(value);
      if (earlier !== undefined) throw new Error(`value ${value} was written at ${earlier} and again at ${revision}`);
      this.#byValue.set(value, revision);
    }
    const versions = getOrInsert(this.#versions, change.key, () => []);
    versions.push({ revision, record: value === undefined ? undefined : record });
  }
}

function requireSame(member: string, revision: number, known: readonly Change[], again: readonly Change[]): void {
  const same =
    known.length === again.length &&
    known.every((change, i) => {
      const other = again[i]!;
      return change.type === other.type && change.key === other.key && change.record.equals(other.record);
    });
  if (!same)
    throw new Error(`${member} applied revision ${revision} differently from another member or an earlier run`);
}
