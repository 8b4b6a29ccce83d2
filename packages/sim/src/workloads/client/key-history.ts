/** The changes that the cluster applied under one prefix, decoded and without that prefix. */
import { KeyValue } from '@quorate/proto';
import type { ReferenceHistory } from '../../cluster/reference-history.ts';

export interface KeyChange {
  readonly key: string;
  /** Undefined for a delete. */
  readonly value: string | undefined;
  readonly revision: number;
  readonly createRevision: number;
  readonly lease: bigint;
  /** The version that this change replaced. */
  readonly previous: KeyChange | undefined;
}

export class KeyHistory {
  readonly prefix: string;
  readonly changes: KeyChange[] = [];
  /** The latest version of each existing key. */
  readonly live: Map<string, KeyChange> = new Map();
  readonly #versions = new Map<string, KeyChange[]>();
  readonly #listeners: ((changes: readonly KeyChange[]) => void)[] = [];

  constructor(truth: ReferenceHistory, prefix: string) {
    this.prefix = prefix;
    truth.onRecorded((changes) => {
      const own = changes
        .filter(({ key }) => key.startsWith(prefix))
        .map(({ type, key, record, modRevision: revision }) => {
          const { value, createRevision, lease } = KeyValue.decode(record);
          const text = type === 'put' ? String(value) : undefined;
          return this.#add({ key: key.slice(prefix.length), value: text, revision, createRevision, lease });
        });
      if (own.length > 0) for (const listener of this.#listeners) listener(own);
    });
  }

  /** Calls `listener` with the changes of each revision, when the first member applies it. */
  onRevision(listener: (changes: readonly KeyChange[]) => void): void {
    this.#listeners.push(listener);
  }

  /** Like {@link onRevision}, but calls `listener` once per change. */
  onChange(listener: (change: KeyChange, together: readonly KeyChange[]) => void): void {
    this.onRevision((changes) => {
      for (const change of changes) listener(change, changes);
    });
  }

  /** Returns the existing keys under `prefix`, oldest first. */
  under(prefix: string): KeyChange[] {
    return [...this.live.values()].filter(({ key }) => key.startsWith(prefix));
  }

  /** Returns every value that `key` had from `revision` on. Undefined stands for no value. */
  valuesSince(key: string, revision: number): (string | undefined)[] {
    const own = this.#versions.get(key) ?? [];
    const later = own.filter((change) => change.revision > revision);
    return [own[own.length - later.length - 1], ...later].map((change) => change?.value);
  }

  #add(version: Omit<KeyChange, 'previous'>): KeyChange {
    const change = { ...version, previous: this.live.get(version.key) };
    this.changes.push(change);
    if (this.#versions.get(change.key)?.push(change) === undefined) this.#versions.set(change.key, [change]);
    if (change.value === undefined) this.live.delete(change.key);
    else this.live.set(change.key, change);
    return change;
  }
}
