/**
 * Stores users, roles and whether authentication is enabled. This is replicated state: only log
 * entries change it, in the same backend batch as their other effects.
 *
 * | bucket | key | value |
 * |---|---|---|
 * | auth | `authEnabled` | one byte, 1 or 0 |
 * | auth | `authRevision` | 8 bytes, big-endian |
 * | authUsers | name | authpb.User |
 * | authRoles | name | authpb.Role |
 *
 * The layout matches etcd's. Nothing is stored before the first change.
 */
import { type Backend, type Bucket, buckets } from '@quorate/backend';
import { CorruptionError, type Gauge, type Key, keyFromBytes, type LeaseId, type Meter } from '@quorate/base';
import { type Codec, DecodeError, Role, User } from '@quorate/proto';
import { type AuthChange, type AuthRequests, type AuthTables, byBytes, changeOf } from './changes.ts';
import type { AuthView } from './decide.ts';
import { mergeRights, type Rights } from './rights.ts';

const enabledKey = 'authEnabled';
const revisionKey = 'authRevision';
/** Auth revision of a store that was never changed. */
const firstRevision = 1;

export interface AuthStoreOptions {
  readonly backend: Backend;
  readonly meter: Meter;
  /** Returns the keys attached to a lease, in no particular order. */
  readonly keysOf: (lease: LeaseId) => Iterable<Key>;
}

export class AuthStore implements AuthTables, AuthView {
  readonly keysOf: AuthStoreOptions['keysOf'];
  readonly users: ReadonlyMap<string, User>;
  readonly roles: ReadonlyMap<string, Role>;
  readonly #backend: Backend;
  readonly #users: Map<string, User>;
  readonly #roles: Map<string, Role>;
  /** Cache of merged permissions by user, cleared on every change. */
  readonly #rights = new Map<string, Rights>();
  readonly #gauge: Gauge;
  #enabled: boolean;
  #revision: number;

  private constructor({ backend, meter, keysOf }: AuthStoreOptions) {
    this.#backend = backend;
    this.keysOf = keysOf;
    this.#users = readRows(backend, buckets.authUsers, User);
    this.#roles = readRows(backend, buckets.authRoles, Role);
    this.users = this.#users;
    this.roles = this.#roles;
    this.#enabled = backend.get(buckets.auth, enabledKey)?.[0] === 1;
    this.#revision = Number(backend.get(buckets.auth, revisionKey)?.readBigUInt64BE() ?? firstRevision);
    this.#gauge = meter.gauge({
      name: 'etcd_debugging_auth_revision',
      help: 'The current revision of auth store.',
    });
    this.#gauge.set(this.#revision);
  }

  /** Loads users and roles from the backend. Throws CorruptionError for an invalid row. */
  static open(options: AuthStoreOptions): AuthStore {
    return new AuthStore(options);
  }

  /** Whether authentication is enabled. */
  get enabled(): boolean {
    return this.#enabled;
  }

  /** The auth revision. It starts at 1 and increases with every change except enabling auth. */
  get revision(): number {
    return this.#revision;
  }

  /** Returns a user's merged permissions, or undefined if the user does not exist. */
  rightsOf(name: string): Rights | undefined {
    const known = this.#rights.get(name);
    if (known !== undefined) return known;
    const user = this.#users.get(name);
    if (user === undefined) return undefined;
    const permissions = user.roles.flatMap((role) => this.#roles.get(role)?.keyPermission ?? []);
    const rights = mergeRights(user.roles, permissions);
    this.#rights.set(name, rights);
    return rights;
  }

  /** User names in byte order, as etcd lists them. */
  get userNames(): string[] {
    return [...this.#users.keys()].sort(byBytes);
  }

  get roleNames(): string[] {
    return [...this.#roles.keys()].sort(byBytes);
  }

  /**
   * Applies a committed request and returns the change. If the request is rejected, throws KvError
   * without changing anything.
   */
  apply<Name extends keyof AuthRequests>(name: Name, request: AuthRequests[Name]): AuthChange {
    const change = changeOf(this, name, request);
    const { users, roles, enabled } = change;
    for (const [user, row] of users ?? []) this.#set(this.#users, buckets.authUsers, User, user, row);
    for (const [role, row] of roles ?? []) this.#set(this.#roles, buckets.authRoles, Role, role, row);
    if (enabled !== undefined) {
      this.#enabled = enabled;
      this.#backend.put(buckets.auth, enabledKey, Buffer.from([enabled ? 1 : 0]));
    }
    if (users !== undefined || roles !== undefined || enabled === false) this.#bumpRevision();
    return change;
  }

  #bumpRevision(): void {
    this.#rights.clear();
    this.#revision++;
    this.#gauge.set(this.#revision);
    const bytes = Buffer.alloc(8);
    bytes.writeBigUInt64BE(BigInt(this.#revision));
    this.#backend.put(buckets.auth, revisionKey, bytes);
  }

  #set<Row>(table: Map<string, Row>, bucket: Bucket, codec: Codec<Row>, name: string, row: Row | undefined): void {
    const key = keyFromBytes(Buffer.from(name));
    if (row === undefined) {
      table.delete(name);
      this.#backend.remove(bucket, key);
    } else {
      table.set(name, row);
      this.#backend.put(bucket, key, codec.encode(row));
    }
  }
}

function readRows<Row extends { readonly name: Buffer }>(
  backend: Backend,
  bucket: Bucket,
  codec: Codec<Row>,
): Map<string, Row> {
  const rows = new Map<string, Row>();
  for (const { key, value } of backend.range(bucket, { from: '' })) {
    const row = decodeRow(bucket, codec, key, value);
    rows.set(row.name.toString(), row);
  }
  return rows;
}

function decodeRow<Row>(bucket: Bucket, codec: Codec<Row>, key: Key, value: Buffer): Row {
  try {
    return codec.decode(value);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    throw new CorruptionError('backend', 'invalid user or role record', {
      bucket: bucket.name,
      key,
      reason: error.message,
    });
  }
}
