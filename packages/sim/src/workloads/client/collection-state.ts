/** Decodes and checks the stored keys of a collection. It shares no code with the product, so that it can find bugs there. */
import type { KeyChange } from './key-history.ts';

export interface User {
  readonly email: string;
  readonly handle: string | null;
  readonly team: string;
  readonly score: number;
  readonly tags: readonly string[];
  /** Identifies the write that stored this version. */
  readonly stamp: string;
}

export interface StoredIndex {
  readonly id: string;
  readonly fields: readonly (Exclude<keyof User, 'tags'> | typeof eachTag)[];
  readonly isUnique: boolean;
  readonly state: 'building' | 'ready' | 'failed' | 'dropped';
}

/** The collection at one revision. */
export interface CollectionState {
  readonly users: ReadonlyMap<string, User>;
  readonly indexes: readonly StoredIndex[];
}

export type StoredKeys = ReadonlyMap<string, Pick<KeyChange, 'value' | 'lease'>>;

export const recordPrefix = 'collection/users/records/';
export const indexPrefix = 'collection/users/index/';
/** The stored name of `each('tags')`. */
export const eachTag = '.each(tags)';
export const schemaKey = 'collection/users/schema';

export function stateOf(keys: StoredKeys): CollectionState {
  const users = new Map<string, User>();
  for (const [key, { value }] of keys)
    if (key.startsWith(recordPrefix)) users.set(key.slice(recordPrefix.length), JSON.parse(value!));
  return { users, indexes: JSON.parse(keys.get(schemaKey)?.value ?? '{}').indexes ?? [] };
}

/** Yields the violations of one revision. An index that is building may lack entries, but may have no stale ones. */
export function* violationsOf(keys: StoredKeys, { users, indexes }: CollectionState): Generator<string> {
  for (const index of indexes) {
    if (index.state !== 'building' && index.state !== 'ready') continue;
    const name = `the ${index.state} index on ${index.fields}`;
    const prefix = `${indexPrefix}${index.id}/entries/`;
    const entryCountOf = (user: User): number => (index.fields.includes(eachTag) ? valuesOf(user, eachTag).length : 1);
    const missingCounts = new Map(Array.from(users, ([id, user]) => [id, entryCountOf(user)]));
    for (const [key, { value: id, lease }] of keys) {
      if (!key.startsWith(prefix)) continue;
      const entry = key.slice(prefix.length);
      if (!isEntryOf(index, entry, id!, users.get(id!))) yield `${name} has the stale entry ${entry} for ${id}`;
      else if (lease !== keys.get(recordPrefix + id)!.lease)
        yield `${name} has an entry that does not expire with ${id}`;
      else missingCounts.set(id!, missingCounts.get(id!)! - 1);
    }
    if (index.state !== 'ready') continue;
    const unindexed = [...missingCounts.keys()].filter((id) => missingCounts.get(id)! > 0);
    if (unindexed.length > 0) yield `${name} is missing the entries of ${unindexed}`;
    const owners = index.isUnique ? duplicateIn(users, index.fields) : undefined;
    if (owners !== undefined) yield `a value of ${name} has two owners, ${owners.join(' and ')}`;
  }
}

/** Returns two records that have the same values, none of which is null. */
export function duplicateIn(users: CollectionState['users'], fields: StoredIndex['fields']): string[] | undefined {
  const owners = new Map<string, string>();
  for (const [id, user] of users) {
    const values = fields.flatMap((field) => valuesOf(user, field));
    if (values.includes(null)) continue;
    const owner = owners.get(JSON.stringify(values));
    if (owner !== undefined) return [owner, id];
    owners.set(JSON.stringify(values), id);
  }
  return undefined;
}

function isEntryOf({ fields, isUnique }: StoredIndex, entry: string, id: string, user: User | undefined): boolean {
  const parts = entry.split(' ');
  const values = parts.slice(0, fields.length).map(decodeValue);
  const suffix = isUnique && !values.includes(null) ? '' : id;
  if (user === undefined || parts.slice(fields.length).join(' ') !== suffix) return false;
  return fields.every((field, i) => valuesOf(user, field).includes(values[i]!));
}

/** Returns the values under which an index has a record. */
function valuesOf(user: User, field: StoredIndex['fields'][number]): (string | number | null)[] {
  if (field !== eachTag) return [user[field]];
  return user.tags.length === 0 ? [null] : [...new Set(user.tags)];
}

function decodeValue(text: string): string | number | null {
  if (text === '-') return null;
  if (text[0] === 's') return text.slice(1).replace(/!(..)/g, (_, hex) => String.fromCharCode(Number(`0x${hex}`)));
  const bytes = Buffer.from(text.slice(1), 'hex');
  return bytes[0]! >= 0x80 ? Math.abs(bytes.readDoubleBE()) : Buffer.from(bytes.map((byte) => ~byte)).readDoubleBE();
}
