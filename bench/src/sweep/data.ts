/** The keys and values that the suites load and call with. */
import { SeededRandom } from '@quorate/base';

export type Entry<Value> = [key: string, value: Value];

/** The longest range that a row reads. */
export const keyCountMin = 10_000;
/** In random order, each write rewrites most pages of a B-tree, so smaller ones would load slowly. */
const keysPerLoad = 100_000;

export class Data {
  /** Consecutive zero-padded numbers, so that dropping n digits leaves the prefix of 10^n keys. */
  readonly keys: readonly string[];
  /** Values vary, because SQLite neither writes nor syncs a row that is unchanged. */
  readonly #texts: readonly string[];
  readonly #values: readonly unknown[];

  constructor({ keyCount, valueBytes }: { readonly keyCount: number; readonly valueBytes: number }) {
    this.keys = listOf(keyCount, (i) => String(i).padStart(8, '0'));
    this.#texts = listOf(1_000, (id) => {
      const user = { id, name: `user ${id}`, isActive: true, note: '' };
      const padding = valueBytes - JSON.stringify(user).length;
      return padding < 0 ? String(id).padEnd(valueBytes) : JSON.stringify({ ...user, note: 'v'.repeat(padding) });
    });
    this.#values = this.#texts.map((text) => JSON.parse(text));
  }

  /** Returns a random one of the first `among` keys. */
  key(among: number = this.keys.length): string {
    return this.keys[below(among)]!;
  }

  /** Returns a random prefix of `size` keys, which is a power of ten. */
  prefix(size: number, among: number = this.keys.length): string {
    return this.keys[size * below(Math.floor(among / size))]!.slice(0, -Math.log10(size));
  }

  /** Returns a random value as JSON text. */
  text(): string {
    return this.#texts[below(this.#texts.length)]!;
  }

  value(): unknown {
    return this.#values[below(this.#values.length)];
  }

  /** Returns `size` entries under `prefix`, out of order. */
  entries(prefix: string, size: number): Entry<unknown>[] {
    return listOf(size, (i) => [prefix + ((i * 7_919) % size), this.value()]);
  }

  /**
   * Writes every key, in a random order that is the same in every process. Sorted keys would give the rows of a
   * range consecutive revisions, which is a member's best case.
   */
  async load(putAll: (entries: Entry<string>[]) => unknown): Promise<void> {
    const random = new SeededRandom(1);
    const keys = [...this.keys];
    for (let i = keys.length - 1; i > 0; i--) {
      const other = random.below(i + 1);
      [keys[i], keys[other]] = [keys[other]!, keys[i]!];
    }
    for (let at = 0; at < keys.length; at += keysPerLoad)
      await putAll(keys.slice(at, at + keysPerLoad).map((key) => [key, this.text()]));
  }
}

let serial = 0;

/** Returns a name that this process has not used yet. */
export function unique(prefix: string): string {
  return `${prefix}${serial++}`;
}

export function below(limit: number): number {
  return Math.floor(Math.random() * limit);
}

export function listOf<Item>(length: number, create: (index: number) => Item): Item[] {
  return Array.from({ length }, (_, index) => create(index));
}
