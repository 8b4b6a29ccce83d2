/**
 * Merges the key permissions of a user's roles and checks whether they cover a range. Adjacent and
 * overlapping ranges are merged, so a request may span several grants.
 */
import { binarySearch, type Key, keyFromBytes } from '@quorate/base';
import { type Permission, PermissionType } from '@quorate/proto';

/** Range end that selects all keys from the start key on. */
const openEnd = '\0';

/** A set of keys, stored as sorted, disjoint, half-open ranges. */
export class KeySet {
  readonly #starts: Key[] = [];
  /** Range ends. Undefined means unbounded, which only the last range can be. */
  readonly #ends: (Key | undefined)[] = [];
  /** Whether the set contains every possible key. */
  readonly isEverything: boolean;

  /**
   * Builds the union of the ranges in `permissions`. A permission without an end is a single key.
   */
  constructor(permissions: readonly Permission[]) {
    const ranges = permissions.map(({ key, rangeEnd }) => rangeOf(keyFromBytes(key), keyFromBytes(rangeEnd)));
    ranges.sort((a, b) => (a.start < b.start ? -1 : a.start > b.start ? 1 : 0));
    for (const { start, end } of ranges) this.#append(start, end);
    this.isEverything = this.covers('\0', openEnd);
  }

  /**
   * Returns whether the set contains a whole request range. An empty `end` means a single key, and
   * `\0` means all keys from `start` on. As in etcd, an inverted range requires only its start key.
   */
  covers(start: Key, end: Key): boolean {
    const at = this.#lastFrom(start);
    if (at < 0) return false;
    const last = this.#ends[at];
    if (last === undefined) return true;
    return start < last && (end === '' || (end !== openEnd && end <= last));
  }

  #append(start: Key, end: Key | undefined): void {
    const last = this.#starts.length - 1;
    const lastEnd = this.#ends[last];
    if (last >= 0 && (lastEnd === undefined || start <= lastEnd)) {
      if (lastEnd !== undefined && (end === undefined || end > lastEnd)) this.#ends[last] = end;
      return;
    }
    this.#starts.push(start);
    this.#ends.push(end);
  }

  /** Returns the index of the last range that starts at or before `key`, or -1. */
  #lastFrom(key: Key): number {
    return binarySearch(0, this.#starts.length, (i) => this.#starts[i]! > key) - 1;
  }
}

function rangeOf(start: Key, end: Key): { readonly start: Key; readonly end: Key | undefined } {
  if (end === '') return { start, end: `${start}\0` };
  return { start, end: end === openEnd ? undefined : end };
}

/** The permissions of one user, valid until a user or role changes. */
export interface Rights {
  /** Whether the user has the `root` role, which allows everything. */
  readonly isRoot: boolean;
  readonly roles: readonly string[];
  readonly read: KeySet;
  readonly write: KeySet;
}

/** Merges the permissions of a user's roles, ignoring those of an unknown type. */
export function mergeRights(roles: readonly string[], permissions: readonly Permission[]): Rights {
  const { READ, WRITE, READWRITE } = PermissionType;
  const ofType = (type: number): KeySet =>
    new KeySet(permissions.filter(({ permType }) => permType === type || permType === READWRITE));
  return { isRoot: roles.includes(rootName), roles, read: ofType(READ), write: ofType(WRITE) };
}

/**
 * Name of the user that must exist while auth is enabled, and of the role that allows everything.
 */
export const rootName = 'root';
