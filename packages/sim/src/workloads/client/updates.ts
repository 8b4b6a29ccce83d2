/**
 * Read-modify-write with `update` and `atomically`. No update is lost or applied twice, each one
 * builds on the latest state, and the keys and ranges that a transaction read are current when it
 * commits, which makes transactions serializable.
 */
import { type AtomicTransaction, atomically } from '@quorate/client';
import { chance, pick, shuffled } from '../../cluster/random.ts';
import { Aborted, type Actor, ClientWorkload, isDefinite, promptMs } from './client-workload.ts';
import type { KeyChange } from './key-history.ts';

/** The values that a transaction read, by key. Null stands for a missing key. */
type Reads = Record<string, string | null>;

/** A range that a transaction read. */
interface RangeRead {
  readonly options: { start: string; end: string; reverse: boolean; limit: number };
  /** The transaction's earlier writes. */
  readonly writes: Reads;
  readonly result: [key: string, value: string][];
}

const cells = ['cell/0', 'cell/1', 'cell/2'];
const rows = ['row/0', 'row/1', 'row/2', 'row/3', 'row/4'];
const isolations = ['serializableSnapshot', 'serializable', 'repeatableReads'] as const;

export class Updates extends ClientWorkload {
  /** IDs of the updates and transactions that were applied. */
  readonly #applied = new Set<string>();
  /** The errors of those that must have no effect. */
  readonly #denied = new Map<string, unknown>();
  /** The longest acknowledged list of each key. */
  readonly #lengths = new Map<string, number>();
  readonly #conflict = this.sometimes('an update runs again after a conflict', 20);

  start(): void {
    this.history.onChange((change, together) => {
      if (change.key.startsWith('list/')) this.#checkAppend(change);
      if (change.key === 'commit') this.#checkCommit(change, together);
      if (change.key.startsWith('range-commit/')) this.#checkRanges(change, together);
    });
    this.spawn('updater', 2, (actor) => {
      this.repeat(actor, 'updates', () => this.#updateConcurrently(actor));
      for (let i = 0; i < 2; i++) this.repeat(actor, 'a transaction', () => this.#transact(actor), 2_500);
      const overlap = () => this.concurrently(2, () => this.#transactOnRanges(actor));
      this.repeat(actor, 'transactions over ranges', overlap, 2_500);
    });
  }

  /** Starts updates close together, so that they share batches. */
  #updateConcurrently(actor: Actor): Promise<boolean> {
    const key = `list/${this.random.below(4) === 0 ? 1 : 0}`;
    return this.concurrently(1 + this.random.below(4), () => this.rest(actor, 30).then(() => this.#update(actor, key)));
  }

  async #update(actor: Actor, key: string): Promise<void> {
    const id = this.newId(actor);
    const floor = this.#lengths.get(key) ?? 0;
    const rejection = chance(this.random, 30) ? new Aborted() : undefined;
    const limits = this.limits(actor);
    let seen = 0;
    let runs = 0;
    const append = (list: string[] = []): string[] | Promise<never> => {
      this.#conflict(++runs > 1);
      seen = list.length;
      if (rejection !== undefined) throw rejection;
      return this.drawHang(limits) ?? [...list, id];
    };
    try {
      const update = actor.space.json.update<string[]>(key, append, limits);
      const list = await this.promptly(3 * promptMs, 'an update', update);
      const stored = listOf(this.history.live.get(key));
      const isStored = list.at(-1) === id && list.every((item, i) => item === stored[i]);
      this.expect(isStored, () => `the result of update ${id} was never stored`);
      this.#lengths.set(key, Math.max(list.length, this.#lengths.get(key) ?? 0));
    } catch (error) {
      this.expect(error !== rejection || seen >= floor, () => `update ${id} threw because of a stale value`);
      this.#failed(actor, id, error);
      throw error;
    }
  }

  async #transact(actor: Actor): Promise<void> {
    const id = this.newId(actor);
    const isolation = pick(this.random, isolations);
    const keys = shuffled(this.random, cells).slice(this.random.below(2));
    const prefetch = cells.filter(() => chance(this.random, 20));
    const limits = this.limits(actor);
    const body = async (atomic: AtomicTransaction): Promise<string> => {
      const reads: Reads = {};
      const read = async (key: string): Promise<void> => {
        reads[key] = (await atomic.text.get(key)) ?? null;
      };
      if (chance(this.random, 50)) await Promise.all(keys.map(read));
      else for (const key of keys) await read(key).then(() => this.rest(actor, 100));
      if (isolation !== 'repeatableReads') this.#checkSnapshot(id, reads);
      for (const key of keys.slice(this.random.below(2))) {
        if (chance(this.random, 15)) atomic.delete(key);
        else atomic.text.put(key, id);
      }
      const commit = JSON.stringify({ id, reads });
      atomic.text.put('commit', commit);
      return this.drawHang(limits) ?? commit;
    };
    await this.#expectCommit(actor, id, atomically(actor.space, body, { ...limits, isolation, prefetch }));
  }

  /** Alternates between reading a range and inserting, updating or deleting a row. */
  #transactOnRanges(actor: Actor): Promise<void> {
    const { random } = this;
    const id = this.newId(actor);
    const body = async (atomic: AtomicTransaction): Promise<string> => {
      const ranges: RangeRead[] = [];
      const writes: Reads = {};
      for (let left = 1 + random.below(2); left > 0; left--) {
        const bounds = { start: `row/${random.below(2)}`, end: `row/${rows.length - random.below(2)}` };
        const options = { ...bounds, reverse: chance(random, 50), limit: random.below(4) };
        const result = [...(await atomic.text.map('row/', options))];
        ranges.push({ options, writes: { ...writes }, result });
        const deletes = result.length > 0 && chance(random, 40);
        const key = deletes ? pick(random, result)[0] : pick(random, rows);
        if (deletes) atomic.delete(key);
        else atomic.text.put(key, id);
        writes[key] = deletes ? null : id;
        await this.rest(actor, 100);
      }
      // A key that all transactions write would cause conflicts that hide a missing comparison.
      const commit = JSON.stringify({ id, ranges });
      atomic.text.put(`range-commit/${random.below(8)}`, commit);
      return commit;
    };
    const options = { ...this.limits(actor), isolation: pick(random, isolations) };
    return this.#expectCommit(actor, id, atomically(actor.space, body, options));
  }

  async #expectCommit(actor: Actor, id: string, transaction: Promise<string>): Promise<void> {
    try {
      const commit = await transaction;
      const isStored = this.history.changes.some(({ value }) => value === commit);
      this.expect(isStored, () => `transaction ${id} returned the result of an attempt that did not commit`);
    } catch (error) {
      this.#failed(actor, id, error);
      throw error;
    }
  }

  #failed(actor: Actor, id: string, error: unknown): void {
    if (!(error instanceof Aborted)) this.log(actor, `fails at ${id}: ${error}`);
    if (!isDefinite(error)) return;
    this.#denied.set(id, error);
    this.expect(!this.#applied.has(id), () => `${id} was applied despite ${error}`);
  }

  #checkAppend(change: KeyChange): void {
    const [before, after] = [listOf(change.previous), listOf(change)];
    const isExtended = before.every((id, i) => id === after[i]);
    this.expect(isExtended, () => `revision ${change.revision} lost updates of ${change.key}`);
    for (const id of after.slice(before.length)) this.#apply(id);
  }

  #checkCommit({ value, revision }: KeyChange, changes: readonly KeyChange[]): void {
    const { id, reads } = JSON.parse(value!) as { id: string; reads: Reads };
    this.#apply(id);
    for (const [key, read] of Object.entries(reads)) {
      const actual = this.#valueBefore(changes, key);
      this.expect(
        actual === read,
        () => `${id} committed at ${revision} after reading ${key} = ${read}, not ${actual}`,
      );
    }
  }

  /** Repeats the range reads of a transaction as if it had run alone just before its commit. */
  #checkRanges({ value, revision }: KeyChange, changes: readonly KeyChange[]): void {
    const { id, ranges } = JSON.parse(value!) as { id: string; ranges: RangeRead[] };
    this.#apply(id);
    for (const { options, writes, result } of ranges) {
      const serial = (options.reverse ? rows.toReversed() : rows)
        .filter((key) => key >= options.start && key < options.end)
        .map((key) => [key, key in writes ? writes[key] : this.#valueBefore(changes, key)])
        .filter(([, stored]) => stored !== null)
        .slice(0, options.limit || undefined);
      const [read, actual] = [JSON.stringify(result), JSON.stringify(serial)];
      this.expect(read === actual, () => `${id} is not serializable at ${revision}: it read ${read}, not ${actual}`);
    }
  }

  /** Returns the value of a key before the latest revision, which consists of `changes`. */
  #valueBefore(changes: readonly KeyChange[], key: string): string | null {
    const written = changes.find((change) => change.key === key);
    return (written === undefined ? this.history.live.get(key) : written.previous)?.value ?? null;
  }

  /** Checks that all values existed together at one revision. */
  #checkSnapshot(id: string, reads: Reads): void {
    const state = new Map<string, string | undefined>();
    const matches = (): boolean => Object.entries(reads).every(([key, value]) => (state.get(key) ?? null) === value);
    let revision = 0;
    for (const change of this.history.changes) {
      if (change.revision > revision && matches()) return;
      revision = change.revision;
      state.set(change.key, change.value);
    }
    this.expect(matches(), () => `${id} read ${JSON.stringify(reads)}, which is not a snapshot`);
  }

  #apply(id: string): void {
    this.expect(!this.#applied.has(id), () => `${id} was applied twice`);
    this.expect(!this.#denied.has(id), () => `${id} was applied despite ${this.#denied.get(id)}`);
    this.#applied.add(id);
  }
}

function listOf(change: KeyChange | undefined): string[] {
  return JSON.parse(change?.value ?? '[]');
}
