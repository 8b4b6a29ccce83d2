/** The calls that the benchmarks of in-process stores measure. */
import { SeededRandom } from '@quorate/base';
import type { Store } from './stores.ts';

type Read = 'get' | 'json-get' | 'get-many' | 'map-10' | 'map-10000';
export type Operation = Read | 'put' | 'put-ttl' | 'update' | 'atomically' | 'put-all';

export interface Data {
  /** Consecutive zero-padded numbers, so that dropping n digits leaves the prefix of 10^n keys. */
  readonly keys: readonly string[];
  /** The same values, as JSON text and parsed. */
  readonly texts: readonly string[];
  readonly values: readonly unknown[];
}

interface Definition {
  readonly title: string;
  /** The number of keys of one call. Default: 1. */
  readonly size?: number;
  call(store: Store, data: Data): unknown;
  /** Checks the result of a read. Writes have no check. */
  isComplete?(result: unknown): boolean;
}

export const operations: Readonly<Record<Operation, Definition>> = {
  get: { title: 'get', call: (store, { keys }) => store.get(pick(keys)), isComplete: isDefined },
  put: { title: 'put', call: (store, { keys, texts }) => store.put(pick(keys), pick(texts)) },
  'json-get': { title: '`get`', call: ({ json }, { keys }) => json!.get(pick(keys)), isComplete: isDefined },
  'get-many': {
    title: '`getMany` of 100 keys',
    size: 100,
    call: ({ json }, { keys }) => json!.getMany(Array.from({ length: 100 }, () => pick(keys))),
    isComplete: (values: unknown[]) => values.filter(isDefined).length === 100,
  },
  'map-10': mapOf(10),
  'map-10000': mapOf(10_000),
  'put-ttl': {
    title: '`put` with `ttl`',
    call: ({ json }, { keys, values }) => json!.putWithTtl(pick(keys), pick(values)),
  },
  update: { title: '`update`', call: ({ json }, { keys, values }) => json!.update(pick(keys), () => pick(values)) },
  atomically: { title: '`atomically` on two keys', call: ({ json }, { keys }) => json!.swap(pick(keys), pick(keys)) },
  'put-all': {
    title: '`putAll` of 1,000 keys',
    size: 1_000,
    call(store, { keys, texts }) {
      const start = pickBlock(keys, 1_000);
      return store.putAll(keys.slice(start, start + 1_000).map((key) => [key, pick(texts)]));
    },
  },
};

export const operationNames = Object.keys(operations) as Operation[];

/** One caller of single keys makes too few calls to fill the read cache, or for V8 to optimize the write path. */
export function warmUpCallers(operation: Operation): number {
  return Math.ceil(100 / (operations[operation].size ?? 1));
}

/** Values vary, because SQLite neither writes nor syncs a row that is unchanged. */
export function createData(keyCount: number, valueBytes: number): Data {
  const keys = Array.from({ length: keyCount }, (_, i) => String(i).padStart(8, '0'));
  const texts = Array.from({ length: 1_000 }, (_, id) => {
    const user = { id, name: `user ${id}`, isActive: true, note: '' };
    const padding = valueBytes - JSON.stringify(user).length;
    return padding < 0 ? String(id).padEnd(valueBytes) : JSON.stringify({ ...user, note: 'v'.repeat(padding) });
  });
  return { keys, texts, values: texts.map((text) => JSON.parse(text)) };
}

/** Returns the keys in a random order that is the same in every process. */
export function shuffled(keys: readonly string[]): string[] {
  const random = new SeededRandom(1);
  const result = [...keys];
  for (let i = result.length - 1; i > 0; i--) {
    const other = random.below(i + 1);
    [result[i], result[other]] = [result[other]!, result[i]!];
  }
  return result;
}

export function pick<Item>(items: readonly Item[]): Item {
  return items[Math.floor(Math.random() * items.length)]!;
}

/** `size` is a power of ten. */
function mapOf(size: number): Definition {
  return {
    title: `\`map\` of ${size.toLocaleString('en-US')} keys`,
    size,
    call: ({ json }, { keys }) => json!.map(keys[pickBlock(keys, size)]!.slice(0, -Math.log10(size))),
    isComplete: (map: Map<string, unknown>) => map.size === size,
  };
}

/** Returns the first index of a random, aligned block of `size` keys. */
function pickBlock(keys: readonly string[], size: number): number {
  if (keys.length < size) throw new Error(`this operation needs --keys of at least ${size}`);
  return size * Math.floor(Math.random() * Math.floor(keys.length / size));
}

function isDefined(value: unknown): boolean {
  return value !== undefined;
}
