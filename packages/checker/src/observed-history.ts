/**
 * Reconstructs the history of a store from what its clients observed: acknowledged writes, and
 * other writes that appeared in reads and watch events.
 */
import { binarySearch, type Key } from '@quorate/base';
import { type CompletedOperation, type History, type Operation, wrote } from './calls.ts';
import type { ReferenceHistory, StoredValue } from './reference-history.ts';
import { firstAbove, type KnownWrites, WriteHistory, type Written } from './writes.ts';

/** A key's value from a revision on; undefined after a delete. */
interface Version {
  readonly revision: number;
  readonly value: string | undefined;
}

export class ObservedHistory implements ReferenceHistory {
  readonly lastRevision: number;
  readonly #known: KnownWrites;
  readonly #versions = new Map<Key, Version[]>();
  readonly #keys: readonly Key[];
  readonly #byValue = new Map<string, number>();
  /** Sorted response revisions and, for each, the earliest response time with at least that one. */
  readonly #completed: readonly number[];
  readonly #byThenMs: readonly number[];

  constructor(known: KnownWrites, completed: readonly CompletedOperation[]) {
    this.#known = known;
    for (const revision of known.revisions) {
      for (const { key, value } of known.at(revision)) {
        if (value !== undefined) this.#byValue.set(value, revision);
        const versions = this.#versions.get(key);
        if (versions === undefined) this.#versions.set(key, [{ revision, value }]);
        else versions.push({ revision, value });
      }
    }
    this.#keys = [...this.#versions.keys()].sort();
    const byRevision = [...completed].sort((a, b) => a.result.revision - b.result.revision);
    this.#completed = byRevision.map(({ result }) => result.revision);
    const byThenMs = byRevision.map(({ operation }) => operation.returnMs);
    for (let i = byThenMs.length - 2; i >= 0; i--) byThenMs[i] = Math.min(byThenMs[i]!, byThenMs[i + 1]!);
    this.#byThenMs = byThenMs;
    this.lastRevision = Math.max(known.revisions.at(-1) ?? 0, this.#completed.at(-1) ?? 0);
  }

  appliedMs(revision: number): number | undefined {
    return this.#byThenMs[firstAbove(this.#completed, revision - 1)];
  }

  revisionOf(value: string): number | undefined {
    return this.#byValue.get(value);
  }

  changesAt(revision: number): { type: 'put' | 'delete'; key: Key }[] {
    return this.#known.at(revision).map(({ key, value }) => ({ type: value === undefined ? 'delete' : 'put', key }));
  }

  at(key: Key, revision: number): StoredValue | undefined {
    const version = this.#versionAt(key, revision);
    return version?.value === undefined ? undefined : { value: version.value, modRevision: version.revision };
  }

  under(prefix: Key, revision: number): [Key, string][] {
    const state: [Key, string][] = [];
    for (let i = firstNotBelow(this.#keys, prefix); this.#keys[i]?.startsWith(prefix) === true; i++) {
      const held = this.at(this.#keys[i]!, revision);
      if (held !== undefined) state.push([this.#keys[i]!, held.value]);
    }
    return state;
  }

  isSure(key: Key, revision: number): boolean {
    return !this.#known.mayHaveChanged(
      key,
      this.#versionAt(key, revision)?.revision ?? this.#known.firstRevision - 1,
      revision,
    );
  }

  #versionAt(key: Key, revision: number): Version | undefined {
    return this.#versions.get(key)?.findLast((version) => version.revision <= revision);
  }
}

function firstNotBelow(sorted: readonly Key[], limit: Key): number {
  return binarySearch(0, sorted.length, (i) => sorted[i]! >= limit);
}

/** Extracts the writes from a history. The store is empty before `firstRevision`. */
export function writesOf({ operations }: History, firstRevision: number): WriteHistory {
  const writes = new WriteHistory(firstRevision);
  for (const operation of operations) {
    const { outcome } = operation;
    if (outcome.at === 'refused') continue;
    const changes = changesOf(operation);
    if (outcome.at === 'unknown') {
      if (changes.length > 0) writes.unknown.push(changes);
      continue;
    }
    const { result } = outcome;
    if (wrote(result)) writes.acknowledge(result.revision, changes);
    else if (result.kind === 'get' && result.found !== undefined)
      writes.find(result.found.modRevision, { key: operation.call.key, value: result.found.value });
  }
  return writes;
}

/** Returns the changes that an operation makes if it takes effect. */
export function changesOf({ call, outcome }: Operation): readonly Written[] {
  switch (call.kind) {
    case 'put':
    case 'swap':
      return [{ key: call.key, value: call.value }];
    case 'fill':
      return call.pairs.map(([key, value]) => ({ key, value }));
    case 'delete':
      return [{ key: call.key, value: undefined }];
    case 'clear': {
      const deleted = outcome.at === 'ok' && outcome.result.kind === 'clear' ? outcome.result.deleted : call.keys;
      return (deleted ?? []).map((key) => ({ key, value: undefined }));
    }
    case 'get':
    case 'list':
      return [];
  }
}
