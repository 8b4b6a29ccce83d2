/**
 * Runs random calls of the typed API against a store and a sorted map, and compares the results.
 * Keys are Latin-1 strings here, with one character per byte, so that they sort like the store's.
 */
import { deepStrictEqual, rejects } from 'node:assert';
import { testSeed } from '@quorate/base/testing';
import fc from 'fast-check';
import {
  type AtomicTransaction,
  atomically,
  type Bytes,
  type Client,
  type Namespace,
  op,
  type Space,
  type Values,
} from '../index.ts';

type Store = Space & Pick<Namespace, 'text' | 'json' | 'bytes' | 'namespace'>;

/** A `--max-txn-ops` for the store under test, which many `getMany` calls exceed. */
export const modelTxnOps = 12;

/** All that the user of {@link addPrefixReader} may read. */
const readablePrefix = 'a';

/** Includes the extreme bytes, and two characters whose order in UTF-16 differs from that in UTF-8. */
const fragment = fc.oneof(
  fc.constantFrom('a', 'b', '\0', '\xff'),
  fc.constantFrom('a', 'é', '～', '😀').map((text) => Buffer.from(text).toString('latin1')),
);
const fragments = (minLength: number, maxLength: number) => fc.string({ unit: fragment, minLength, maxLength });
const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined, freq: 2 });
/** A number picks one of the existing keys. */
const keyChoice = fc.oneof(fc.nat(50), fragments(1, 2));
/** An existing key, the prefix with a suffix, or any key. */
const boundChoice = optional(fc.oneof(fc.nat(50), fc.record({ suffix: fragments(0, 2) }), fragments(0, 2)));

const step = fc.record({
  method: fc.oneof(
    { weight: 4, arbitrary: fc.constantFrom('scan', 'map', 'pages', 'keys', 'count', 'getMany', 'deletePrefix') },
    { weight: 1, arbitrary: fc.constantFrom('transaction', 'readOnly') },
    { weight: 1, arbitrary: fc.constantFrom('get', 'put', 'putAll', 'create', 'save', 'update', 'delete', 'touch') },
  ),
  format: fc.constantFrom('text', 'json', 'bytes'),
  depth: fc.nat(2),
  prefix: fragments(0, 1),
  start: boundChoice,
  end: boundChoice,
  after: boundChoice,
  reverse: fc.boolean(),
  limit: optional(fc.nat(5)),
  pageKeys: fc.constantFrom(1, 2, 3, 1_000),
  key: keyChoice,
  keys: fc.array(keyChoice, { maxLength: 3 * modelTxnOps, size: 'max' }),
});
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

const scenario = fc.record({
  namespaces: fc.tuple(fragment, fragment),
  initial: fc.array(fc.tuple(fc.nat(2), fragments(1, 2)), { maxLength: 4 * modelTxnOps, size: 'max' }),
  steps: fc.array(step, { maxLength: 40, size: 'max' }),
});

/** Deletes all keys of `db`. If there is a `reader`, it makes the reads that its permission covers. */
export async function checkValuesModel(db: Store, numRuns: number, reader: Store = db): Promise<void> {
  const property = fc.asyncProperty(scenario, async ({ namespaces, initial, steps }) => {
    const stored = new Map(initial.map(([depth, key], i) => [namespaces.slice(0, depth).join('') + key, i]));
    await db.kv.delete('', { prefix: true });
    const puts = [...stored].map(([key, value]) => op.put(argumentOf(key), String(value)));
    while (puts.length > 0) await db.kv.txn({ success: puts.splice(0, modelTxnOps) });
    for (const [i, one] of steps.entries())
      await new StepCheck({ db, reader, stored }, namespaces.slice(0, one.depth), one).run(100 + i);
    const { kvs } = await db.kv.get('', { prefix: true });
    deepStrictEqual(new Map(kvs.map(({ key, value }) => [key.toString('latin1'), Number(value)])), stored);
  });
  await fc.assert(property, { numRuns, seed: testSeed(), unbiased: true });
}

/** Enables authentication for `root` and `reader`, whose password is `secret`. `reader` may read only one prefix. */
export async function addPrefixReader({ auth }: Pick<Client, 'auth'>, reader: Store): Promise<void> {
  for (const name of ['root', 'reader']) {
    await auth.userAdd(name, 'secret');
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
  }
  await auth.roleGrantPermission('reader', 'READ', readablePrefix, { prefix: true });
  await auth.enable();
  // Random steps rarely combine this user with an empty range outside a namespace.
  for (const bounds of [{ start: 'b' }, { end: 'a' }, { start: 'a2', end: 'a1' }])
    deepStrictEqual(await reader.text.count(readablePrefix, bounds), 0);
  await rejects(reader.text.count(''), { code: 'permissionDenied' });
  await rejects(reader.text.getMany([readablePrefix, 'other']), { code: 'permissionDenied' });
  await rejects(reader.text.deletePrefix(readablePrefix), { code: 'permissionDenied' });
}

interface World {
  readonly db: Store;
  readonly reader: Store;
  /** The model. Its keys include their namespaces. */
  readonly stored: Map<string, number>;
}

class StepCheck {
  readonly #world: World;
  readonly #namespaces: readonly string[];
  readonly #base: string;
  readonly #step: Step;
  /** The sorted keys of the namespace, and of the step's prefix in it. */
  readonly #visible: readonly string[];
  readonly #underPrefix: readonly string[];

  constructor(world: World, namespaces: readonly string[], one: Step) {
    const base = namespaces.join('');
    this.#world = world;
    this.#namespaces = namespaces;
    this.#base = base;
    this.#step = one;
    const own = [...world.stored.keys()].filter((key) => key.startsWith(base) && key !== base);
    this.#visible = own.map((key) => key.slice(base.length)).sort();
    this.#underPrefix = this.#visible.filter((key) => key.startsWith(one.prefix));
  }

  /** A write stores `fresh`. */
  async run(fresh: number): Promise<void> {
    const { method, prefix } = this.#step;
    const { db, stored } = this.#world;
    const values = this.#valuesOf(db);
    const key = this.#key(this.#step.key);
    const keys = this.#step.keys.map((choice) => this.#key(choice));
    const [argument, old, value] = [argumentOf(key), this.#valueAt(key), this.#typed(fresh)];
    const store = (one: string): void => void stored.set(this.#base + one, fresh);
    switch (method) {
      case 'get':
        return deepStrictEqual(await this.#readerOf([key]).get(argument), old);
      case 'getMany': {
        const expected = keys.map((one) => this.#valueAt(one));
        return deepStrictEqual(await this.#readerOf(keys).getMany(keys.map(argumentOf)), expected);
      }
      case 'put':
        store(key);
        return values.put(argument, value);
      case 'putAll': {
        const unique = [...new Set(keys.slice(0, 4))];
        unique.forEach(store);
        return values.putAll(unique.map((one) => [argumentOf(one), value]));
      }
      case 'create':
        if (old === undefined) store(key);
        return deepStrictEqual(await values.create(argument, value), old === undefined);
      case 'save': {
        store(key);
        const revision = await values.save(argument, value, { ifRevision: (await values.entry(argument)).revision });
        return deepStrictEqual(await values.entry(argument), { value, revision });
      }
      case 'update': {
        store(key);
        const change = (current: unknown): unknown => {
          deepStrictEqual(current, old);
          return value;
        };
        return deepStrictEqual(await values.update(argument, change), value);
      }
      case 'delete':
        stored.delete(this.#base + key);
        return deepStrictEqual(await values.delete(argument), old !== undefined);
      case 'touch':
        deepStrictEqual(await values.touch(argument, { ttl: 3_600 }), old !== undefined);
        return deepStrictEqual(Number.isFinite(await values.ttl(argument)), old !== undefined);
      case 'count': {
        const { bounds, selected, isValid } = this.#range(false);
        const counted = this.#readerOf([prefix]).count(argumentOf(prefix), bounds);
        return isValid ? deepStrictEqual(await counted, selected.length) : rejects(counted, TypeError);
      }
      case 'deletePrefix':
        return this.#deletePrefix(values);
      case 'transaction':
        return this.#transaction(keys.slice(0, 4), fresh);
      case 'readOnly':
        return this.#readOnly(keys);
      default:
        return this.#list(method);
    }
  }

  /** Deletes the first key, writes the second, and reads all of them before and after. */
  async #transaction(keys: readonly string[], fresh: number): Promise<void> {
    const { db, stored } = this.#world;
    const [deleted = 'a', written = 'b'] = keys;
    const before = keys.map((key) => this.#valueAt(key));
    stored.delete(this.#base + deleted);
    stored.set(this.#base + written, fresh);
    const seen = await atomically(this.#spaceOf(db), async ({ json }) => {
      const old = await json.getMany(keys.map(argumentOf));
      json.delete(argumentOf(deleted));
      json.put(argumentOf(written), fresh);
      return [...old, ...(await json.getMany(keys.map(argumentOf)))];
    });
    const typed = seen.map((value) => (value === undefined ? undefined : this.#typed(value as number)));
    deepStrictEqual(typed, [...before, ...keys.map((key) => this.#valueAt(key))]);
  }

  /** Reads more keys than a commit could check, and changes one of them after the first read. */
  async #readOnly(keys: readonly string[]): Promise<void> {
    const { prefix, reverse, limit, key: choice } = this.#step;
    const { db, stored } = this.#world;
    const numberAt = (key: string): number | undefined => stored.get(this.#base + key);
    const { bounds, selected, isValid } = this.#range(reverse);
    const listed = (reverse ? selected.reverse() : selected).slice(0, limit || undefined);
    // The other steps cover invalid bounds, and keys that are not UTF-8.
    const lists = isValid && !listed.some((key) => key.includes('\xff'));
    const changed = this.#key(choice);
    const entries = lists ? listed.map((key) => [textOf(key), numberAt(key)]) : [];
    const expected = [numberAt(changed), keys.map(numberAt), entries];
    const space = this.#spaceOf(db);
    const read = async ({ json }: AtomicTransaction): Promise<unknown[]> => {
      const first = await json.get(argumentOf(changed));
      await space.json.delete(argumentOf(changed));
      const map = lists ? await json.map(argumentOf(prefix), { ...bounds, reverse, limit }) : [];
      return [first, await json.getMany(keys.map(argumentOf)), [...map]];
    };
    const prefetch = keys.slice(keys.length / 2).map(argumentOf);
    deepStrictEqual(await atomically(space, read, { readOnly: true, prefetch }), expected);
    stored.delete(this.#base + changed);
  }

  async #deletePrefix(values: Values<unknown>): Promise<void> {
    const { prefix } = this.#step;
    const { bounds, selected, start, isValid } = this.#range(false);
    const deleted = values.deletePrefix(argumentOf(prefix), bounds);
    if (prefix === '' || start === '' || !isValid) return rejects(deleted, TypeError);
    deepStrictEqual(await deleted, selected.length);
    for (const key of selected) this.#world.stored.delete(this.#base + key);
  }

  async #list(method: 'scan' | 'map' | 'pages' | 'keys'): Promise<void> {
    const { prefix, reverse, limit = 0, pageKeys } = this.#step;
    const { bounds, selected, isValid } = this.#range(reverse);
    const after = this.#bound(this.#step.after) ?? '';
    const size = method === 'pages' ? { limit: pageKeys } : { limit, pageKeys };
    const skipped: unknown[] = [];
    const onInvalid = (error: unknown): void => void skipped.push(error);
    const options = { ...bounds, ...size, reverse, after: argumentOf(after), onInvalid };
    const listed = collect(this.#readerOf([prefix])[method](argumentOf(prefix), options));
    if (!isValid || (after !== '' && !this.#isBound(after))) return rejects(listed, TypeError);

    const keys = selected.filter((key) => after === '' || (reverse ? key < after : key > after));
    const read = (reverse ? keys.reverse() : keys).slice(0, (method !== 'pages' && limit) || undefined);
    const scan = read.filter((key) => !key.includes('\xff')).map((key) => [textOf(key), this.#valueAt(key)] as const);
    const expected = { scan, map: scan, keys: scan.map(([key]) => key), pages: paged(scan, pageKeys) };
    deepStrictEqual([await listed, skipped.length], [expected[method], read.length - scan.length]);
  }

  #range(reverse: boolean) {
    const [start, end] = [this.#bound(this.#step.start), this.#bound(this.#step.end)];
    const isSwapped = reverse && start !== undefined && end !== undefined && start > end;
    const isValid = (!start || this.#isBound(start)) && (end === undefined || this.#isBound(end)) && !isSwapped;
    const bounds = {
      ...(start !== undefined && { start: argumentOf(start) }),
      ...(end !== undefined && { end: argumentOf(end) }),
    };
    const selected = this.#underPrefix.filter((key) => key >= (start ?? '') && (end === undefined || key < end));
    return { start, bounds, selected, isValid };
  }

  /** Returns true for a key of the prefix, and for the first key after them. */
  #isBound(key: string): boolean {
    const { prefix } = this.#step;
    const successor = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
    return key.startsWith(prefix) || key === successor;
  }

  #bound(choice: Step['start']): string | undefined {
    if (typeof choice === 'number') return this.#underPrefix[choice % this.#underPrefix.length];
    return typeof choice === 'object' ? this.#step.prefix + choice.suffix : choice;
  }

  #key(choice: Step['key']): string {
    return typeof choice === 'string' ? choice : (this.#visible[choice % this.#visible.length] ?? 'a');
  }

  #valueAt(key: string): unknown {
    const value = this.#world.stored.get(this.#base + key);
    return value === undefined ? undefined : this.#typed(value);
  }

  #typed(value: number): unknown {
    return { json: value, text: String(value), bytes: Buffer.from(String(value)) }[this.#step.format];
  }

  #readerOf(keys: readonly string[]): Values<unknown> {
    const { db, reader } = this.#world;
    return this.#valuesOf(keys.every((key) => (this.#base + key).startsWith(readablePrefix)) ? reader : db);
  }

  #valuesOf(root: Store): Values<unknown> {
    return this.#spaceOf(root)[this.#step.format] as Values<unknown>;
  }

  #spaceOf(root: Store): Store {
    return this.#namespaces.reduce<Store>((outer, prefix) => outer.namespace(argumentOf(prefix)), root);
  }
}

/** Returns a key as an application would pass it: as a string if it is valid UTF-8. */
function argumentOf(key: string): Bytes {
  return key.includes('\xff') ? new Uint8Array(Buffer.from(key, 'latin1')) : textOf(key);
}

function textOf(key: string): string {
  return Buffer.from(key, 'latin1').toString();
}

/** Turns Maps into arrays, whose order is compared. */
async function collect(items: AsyncIterable<unknown> | Promise<Iterable<unknown>>): Promise<unknown[]> {
  const all: unknown[] = [];
  for await (const item of await items) all.push(item instanceof Map ? [...item] : item);
  return all;
}

function paged<Item>(items: readonly Item[], size: number): Item[][] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, i) => items.slice(i * size, (i + 1) * size));
}
