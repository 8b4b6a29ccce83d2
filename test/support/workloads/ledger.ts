/**
 * Records writes and their outcomes, and checks a store against them. Every attempt writes a unique
 * value, so the stored value identifies the attempt. Each caller uses its own keys and makes one
 * call at a time.
 */
import type { KeyValue } from '@quorate/proto';

/** An attempt to write one key. */
export interface Attempt {
  readonly key: string;
  /** Undefined for a delete. */
  readonly value: string | undefined;
  /** Revision from the response. Undefined if there was no response and the outcome is unknown. */
  revision: number | undefined;
}

export class Ledger {
  readonly #attempts = new Map<string, Attempt[]>();
  /** The attempts of each acknowledged call, by revision. */
  readonly #acknowledged = new Map<number, readonly Attempt[]>();
  readonly #problems: string[] = [];
  readonly #valueBytes: number;
  #count = 0;

  /** Values are padded to at least `valueBytes`. */
  constructor(valueBytes = 0) {
    this.#valueBytes = valueBytes;
  }

  /** Number of acknowledged calls. */
  get acknowledgedCount(): number {
    return this.#acknowledged.size;
  }

  /** Highest acknowledged revision, or 1 if there is none. */
  get lastRevision(): number {
    return Math.max(1, ...this.#acknowledged.keys());
  }

  /** Records an upcoming put of `key` and returns the attempt with the value to write. */
  put(key: string): Attempt & { readonly value: string } {
    const value = `${key}#${++this.#count} `.padEnd(this.#valueBytes, '.');
    return this.#note({ key, value, revision: undefined });
  }

  delete(key: string): Attempt {
    return this.#note({ key, value: undefined, revision: undefined });
  }

  /** Records that the call that made `attempts` was acknowledged at `revision`. */
  acknowledge(attempts: readonly Attempt[], revision: number): void {
    for (const attempt of attempts) attempt.revision = revision;
    const other = this.#acknowledged.get(revision);
    if (other !== undefined) {
      this.#problems.push(`revision ${revision} was given to ${namesOf(other)} and to ${namesOf(attempts)}`);
    }
    this.#acknowledged.set(revision, attempts);
  }

  /** Records an acknowledged delete of a missing key, which creates no new revision. */
  acknowledgeAbsence(attempt: Attempt, revision: number): void {
    attempt.revision = revision;
  }

  /** Checks the store contents `kvs` against the ledger and returns the violations. */
  problems(kvs: readonly KeyValue[]): string[] {
    const stored = new Map(kvs.map((kv) => [kv.key.toString(), kv]));
    const found = [...this.#problems];
    for (const [key, attempts] of this.#attempts) {
      const problem = problemOf(stored.get(key), attempts);
      if (problem !== undefined) found.push(`${key}: ${problem}`);
      stored.delete(key);
    }
    for (const key of stored.keys()) found.push(`${key}: nobody wrote it`);
    return found;
  }

  #note<T extends Attempt>(attempt: T): T {
    const attempts = this.#attempts.get(attempt.key);
    if (attempts === undefined) this.#attempts.set(attempt.key, [attempt]);
    else attempts.push(attempt);
    return attempt;
  }
}

/** Checks that a key holds its last acknowledged write, or a later one with an unknown outcome. */
function problemOf(kv: KeyValue | undefined, attempts: readonly Attempt[]): string | undefined {
  const last = attempts.findLastIndex((attempt) => attempt.revision !== undefined);
  const acknowledged = attempts[last];
  const possible = attempts.slice(Math.max(last, 0));
  const value = kv?.value.toString();
  const held = possible.find((attempt) => attempt.value === value);
  if (held === undefined) {
    if (value === undefined && last === -1) return undefined;
    const expected = `${named(acknowledged?.value)} at revision ${acknowledged?.revision}`;
    return `holds ${named(value)}, acknowledged was ${expected}`;
  }
  if (held === acknowledged && kv !== undefined && kv.modRevision !== held.revision) {
    return `was acknowledged at revision ${held.revision}, stands at ${kv.modRevision}`;
  }
  return undefined;
}

function namesOf(attempts: readonly Attempt[]): string {
  return attempts.map(({ key, value }) => (value === undefined ? `deletion of ${key}` : named(value))).join(', ');
}

/** Returns a value without its padding. */
function named(value: string | undefined): string {
  return value === undefined ? 'nothing' : value.split(' ', 1)[0]!.slice(0, 100);
}
