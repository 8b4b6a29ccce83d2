/**
 * Plans what a tool must add to its writes of raw keys, so that the indexes of collections stay right. It
 * works on plain data, for any transport. Keys are byte strings, because a namespace can be any bytes.
 *
 * Invariants, if the writes and their plan are one commit that checks `unchanged`:
 * - A record changes together with its entries in every live index, and they have its lease.
 * - No other key of a collection changes, unless the commit deletes the schema, which ends all indexes.
 * - Writes of keys without `collection/NAME/` cause no read, and get an empty plan.
 */
import { errorOf } from './errors.ts';
import { decodeRow, isLive, Keys, parseSchema, type Schema } from './format.ts';

export interface StoredKey {
  readonly value: Uint8Array;
  readonly modRevision: number;
  readonly lease: bigint;
}

/** Reads the current state of keys, in their order. A missing one is undefined. */
export type ReadKeys = (keys: readonly string[]) => Promise<readonly (StoredKey | undefined)[]>;

/** A put without `value` or `lease` keeps the stored one. `end` is etcd's exclusive `range_end`. */
export type KeyWrite =
  | { readonly type: 'put'; readonly key: string; readonly value?: Uint8Array; readonly lease?: bigint }
  | { readonly type: 'delete'; readonly key: string; readonly end?: string };

export interface WritePlan {
  /** The mod revision that each key must still have, or 0 if it must not exist. */
  readonly unchanged: ReadonlyMap<string, number>;
  /** The writes of entries. */
  readonly writes: readonly KeyWrite[];
}

/** Returns each prefix of `key` that ends with `collection/NAME/`. It is a collection's if it has a schema. */
export function rootsOf(key: string): string[] {
  return Array.from(key.matchAll(/(?=(collection\/[^/]+\/))/g), (match) => key.slice(0, match.index) + match[1]);
}

/** Returns the roots whose collections a write could corrupt. A range that neither starts nor ends in one has all or none of it. */
export function rootsAffectedBy(write: KeyWrite): string[] {
  const roots = [...rootsOf(write.key), ...rootsOf((write.type === 'delete' && write.end) || '')];
  return roots.filter((root) =>
    covers(write, `${root}schema`)
      ? write.type === 'put'
      : overlaps(write, `${root}records/`) || overlaps(write, `${root}index/`),
  );
}

/** Returns true for a schema of any version, as opposed to an application's own value under such a key. */
export function isSchema(value: Uint8Array | undefined): value is Uint8Array {
  const row = value && decodeRow(value);
  return typeof row?.['version'] === 'number' && Array.isArray(row['indexes']);
}

/** Throws TypeError for a version that this release cannot maintain. */
export function schemaOf(root: string, value: Uint8Array): Schema {
  try {
    return parseSchema(decodeRow(value));
  } catch (cause) {
    throw new TypeError(`cannot use ${textOf(root)}schema: ${(cause as Error).message}`, { cause });
  }
}

/** Plans the writes of one commit. Rejects with DuplicateError, or with a TypeError that says what to do instead. */
export async function planWrites(readKeys: ReadKeys, writes: readonly KeyWrite[]): Promise<WritePlan> {
  const seen = new Map<string, StoredKey | undefined>();
  const read: ReadKeys = async (keys) => {
    const unread = [...new Set(keys)].filter((key) => !seen.has(key));
    if (unread.length > 0) for (const [i, stored] of (await readKeys(unread)).entries()) seen.set(unread[i]!, stored);
    return keys.map((key) => seen.get(key));
  };
  const planned: KeyWrite[] = [];
  for (const root of new Set(writes.flatMap(rootsAffectedBy))) planned.push(...(await planRoot(read, root, writes)));
  return { unchanged: new Map(Array.from(seen, ([key, stored]) => [key, stored?.modRevision ?? 0])), writes: planned };
}

async function planRoot(read: ReadKeys, root: string, writes: readonly KeyWrite[]): Promise<KeyWrite[]> {
  const keys = new Keys(textOf(root.split('/').at(-2)!));
  const [schemaKey, records] = [`${root}schema`, `${root}records/`];
  const reject = (problem: string, advice: string): never => {
    throw new TypeError(`${problem} of collection ${JSON.stringify(keys.name)}; ${advice}`);
  };
  if (writes.some((write) => write.type === 'delete' && covers(write, schemaKey))) return [];
  const [stored] = await read([schemaKey]);
  const schemaPut = writes.filter((write) => write.type === 'put').find(({ key }) => key === schemaKey);
  if (schemaPut !== undefined && (isSchema(stored?.value) || isSchema(schemaPut.value)))
    reject('cannot write the schema', 'declare or drop indexes in the application, or copy it with dump and load');
  if (!isSchema(stored?.value)) return [];

  const indexes = schemaOf(root, stored.value).indexes.filter(isLive);
  const changes = new Map<string, KeyWrite>();
  let deletesAllRecords = false;
  for (const write of writes) {
    if (overlaps(write, `${root}index/`))
      reject('cannot change the index keys', `write its records, call dropIndex, or delete all of ${textOf(root)}`);
    if (indexes.length === 0 || !overlaps(write, records)) continue;
    if (write.type === 'put' || write.end === undefined) changes.set(write.key, write);
    else if (write.key <= records && write.end >= endOf(records)) deletesAllRecords = true;
    else reject('cannot delete a range of the records', `delete them one by one, or all of ${textOf(records)}`);
  }
  const rawKey = (key: string): string => root + bytesOf(key.slice(keys.prefix.length));
  if (deletesAllRecords)
    return indexes.map((index) => rawKey(keys.entries(index))).map((key) => ({ type: 'delete', key, end: endOf(key) }));

  const previous = await read([...changes.keys()]);
  const moves = [...changes.values()].flatMap((write, i) => {
    const [id, old] = [textOf(write.key.slice(records.length)), previous[i]];
    const next = write.type === 'put' ? { ...old, ...write } : undefined;
    if (next !== undefined && (id === '' || records + bytesOf(id) !== write.key))
      reject('an empty or binary id cannot name a record', 'use UTF-8 text');
    const [oldRow, nextRow] = [old && decodeRow(old.value), next?.value && decodeRow(next.value)];
    return indexes.map((index) => ({
      index,
      id,
      lease: next?.lease ?? 0n,
      from: old && keys.place(index, id, oldRow),
      to: next?.value && keys.place(index, id, nextRow),
    }));
  });
  const exclusive = moves.flatMap(({ from, to }) => [from, to].flatMap((at) => (at?.isExclusive ? at.keys : [])));
  const entries = await read(exclusive.map(rawKey));
  const owners = new Map(exclusive.map((key, i) => [key, entries[i] && decoder.decode(entries[i].value)]));

  // All deletes come first, so that records can exchange unique values.
  const planned = new Map<string, KeyWrite>();
  for (const { id, from } of moves)
    for (const key of from?.keys ?? []) {
      if (from!.isExclusive && owners.get(key) !== id) continue;
      planned.set(key, { type: 'delete', key: rawKey(key) });
      owners.delete(key);
    }
  for (const { index, id, lease, to } of moves) {
    if (to?.reason !== undefined) throw errorOf(keys.name, index.fields, { kind: 'invalid', id, reason: to.reason });
    for (const key of to?.keys ?? []) {
      const owner = owners.get(key);
      if (owner !== undefined && owner !== id) {
        // An entry that another client's raw write has made stale does not reserve its values.
        const [record] = await read([records + bytesOf(owner)]);
        if (planned.has(key) || (record && keys.place(index, owner, decodeRow(record.value)).keys.includes(key)))
          throw errorOf(keys.name, index.fields, { kind: 'duplicate', ids: [owner, id] });
      }
      planned.set(key, { type: 'put', key: rawKey(key), value: encoder.encode(id), lease });
      owners.set(key, id);
    }
  }
  return [...planned.values()];
}

function covers(write: KeyWrite, key: string): boolean {
  if (write.type === 'put' || write.end === undefined) return write.key === key;
  return write.key <= key && (write.end === '\0' || key < write.end);
}

function overlaps(write: KeyWrite, prefix: string): boolean {
  return covers(write, write.key.startsWith(prefix) ? write.key : prefix);
}

/** Returns the end of the range of a prefix that ends with a slash. */
function endOf(prefix: string): string {
  return `${prefix.slice(0, -1)}0`;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

function bytesOf(text: string): string {
  return Array.from(encoder.encode(text), (byte) => String.fromCharCode(byte)).join('');
}

function textOf(bytes: string): string {
  return decoder.decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
}
