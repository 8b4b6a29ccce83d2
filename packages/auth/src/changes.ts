/**
 * Validates auth requests and computes their effect on users and roles, as pure functions of the
 * current state. The checks, their order and their errors match etcd 3.7 (server/auth/store.go).
 */
import {
  type AuthDisableRequest,
  type AuthEnableRequest,
  type AuthRoleAddRequest,
  type AuthRoleDeleteRequest,
  type AuthRoleGrantPermissionRequest,
  type AuthRoleRevokePermissionRequest,
  type AuthUserAddRequest,
  type AuthUserChangePasswordRequest,
  type AuthUserDeleteRequest,
  type AuthUserGrantRoleRequest,
  type AuthUserRevokeRoleRequest,
  emptyBytes,
  KvError,
  Role,
  User,
} from '@quorate/proto';
import { rootName } from './rights.ts';

/** Users and roles by name. */
export interface AuthTables {
  readonly enabled: boolean;
  readonly users: ReadonlyMap<string, User>;
  readonly roles: ReadonlyMap<string, Role>;
}

/** The effect of a request on users, roles and authentication. */
export interface AuthChange {
  /** Enables or disables authentication. */
  readonly enabled?: boolean;
  /** New values of changed users; undefined for a deleted user. */
  readonly users?: ReadonlyMap<string, User | undefined>;
  /** New values of changed roles; undefined for a deleted role. */
  readonly roles?: ReadonlyMap<string, Role | undefined>;
  /** The user whose tokens are invalidated. */
  readonly logsOut?: string;
  /** Whether any user may lose a permission. */
  readonly narrows?: boolean;
}

/** The result of a request that succeeds without effect. */
export const noChange: AuthChange = {};

/** Maximum length of a user or role name in bytes. Names are used as backend keys. */
export const nameBytesMax = 1024;

/** The requests that change users and roles, keyed by their log entry field. */
export interface AuthRequests {
  readonly authEnable: AuthEnableRequest;
  readonly authDisable: AuthDisableRequest;
  readonly authUserAdd: AuthUserAddRequest;
  readonly authUserDelete: AuthUserDeleteRequest;
  readonly authUserChangePassword: AuthUserChangePasswordRequest;
  readonly authUserGrantRole: AuthUserGrantRoleRequest;
  readonly authUserRevokeRole: AuthUserRevokeRoleRequest;
  readonly authRoleAdd: AuthRoleAddRequest;
  readonly authRoleDelete: AuthRoleDeleteRequest;
  readonly authRoleGrantPermission: AuthRoleGrantPermissionRequest;
  readonly authRoleRevokePermission: AuthRoleRevokePermissionRequest;
}

type Rules = {
  readonly [Name in keyof AuthRequests]: (tables: AuthTables, request: AuthRequests[Name]) => AuthChange;
};

const rules: Rules = {
  authEnable: enable,
  authDisable: ({ enabled }) => (enabled ? { enabled: false } : noChange),
  authUserAdd: addUser,
  authUserDelete: deleteUser,
  authUserChangePassword: changePassword,
  authUserGrantRole: grantRole,
  authUserRevokeRole: revokeRole,
  authRoleAdd: addRole,
  authRoleDelete: deleteRole,
  authRoleGrantPermission: grantPermission,
  authRoleRevokePermission: revokePermission,
};

/** Log entry field names of all auth requests. */
export const authRequestNames = Object.keys(rules) as readonly (keyof AuthRequests)[];

/**
 * Validates a request against `tables` and returns its effect. Throws KvError if it is rejected.
 */
export function changeOf<Name extends keyof AuthRequests>(
  tables: AuthTables,
  name: Name,
  request: AuthRequests[Name],
): AuthChange {
  return rules[name](tables, request);
}

function enable({ enabled, users }: AuthTables): AuthChange {
  if (enabled) return noChange;
  const root = users.get(rootName);
  if (root === undefined) throw new KvError('rootUserNotExist');
  if (!root.roles.includes(rootName)) throw new KvError('rootRoleNotExist');
  return { enabled: true, narrows: true };
}

/** Adds a user. The password is already hashed, because plaintext must not reach the log. */
function addUser({ users }: AuthTables, { name, options, hashedPassword }: AuthUserAddRequest): AuthChange {
  if (name === '') throw new KvError('userEmpty');
  assertStorable(name);
  if (users.has(name)) throw new KvError('userAlreadyExist');
  const password = options?.noPassword === true ? emptyBytes : Buffer.from(hashedPassword, 'base64');
  return toUser(name, { name: Buffer.from(name), password, roles: [], options });
}

function deleteUser({ enabled, users }: AuthTables, { name }: AuthUserDeleteRequest): AuthChange {
  if (enabled && name === rootName) throw new KvError('invalidAuthManagement');
  getOrThrow(users, name, 'userNotFound');
  return { users: new Map([[name, undefined]]), logsOut: name, narrows: true };
}

function changePassword({ users }: AuthTables, request: AuthUserChangePasswordRequest): AuthChange {
  const { name, hashedPassword } = request;
  const user = getOrThrow(users, name, 'userNotFound');
  const password = user.options?.noPassword === true ? emptyBytes : Buffer.from(hashedPassword, 'base64');
  return { ...toUser(name, { ...user, password }), logsOut: name };
}

/** Grants a role to a user. The `root` role can be granted without being created. */
function grantRole({ users, roles }: AuthTables, { user: name, role }: AuthUserGrantRoleRequest): AuthChange {
  const user = getOrThrow(users, name, 'userNotFound');
  if (role !== rootName) getOrThrow(roles, role, 'roleNotFound');
  if (user.roles.includes(role)) return noChange;
  return toUser(name, { ...user, roles: [...user.roles, role].sort(byBytes) });
}

function revokeRole({ enabled, users }: AuthTables, { name, role }: AuthUserRevokeRoleRequest): AuthChange {
  if (enabled && name === rootName && role === rootName) throw new KvError('invalidAuthManagement');
  const user = getOrThrow(users, name, 'userNotFound');
  if (!user.roles.includes(role)) throw new KvError('roleNotGranted');
  return { ...toUser(name, withoutRole(user, role)), narrows: true };
}

function addRole({ roles }: AuthTables, { name }: AuthRoleAddRequest): AuthChange {
  if (name === '') throw new KvError('roleEmpty');
  assertStorable(name);
  if (roles.has(name)) throw new KvError('roleAlreadyExist');
  return toRole(name, { name: Buffer.from(name), keyPermission: [] });
}

/** Deletes a role and revokes it from all users. */
function deleteRole({ enabled, users, roles }: AuthTables, { role }: AuthRoleDeleteRequest): AuthChange {
  if (enabled && role === rootName) throw new KvError('invalidAuthManagement');
  getOrThrow(roles, role, 'roleNotFound');
  const holders = [...users].filter(([, user]) => user.roles.includes(role));
  return {
    roles: new Map([[role, undefined]]),
    users: new Map(holders.map(([name, user]) => [name, withoutRole(user, role)])),
    narrows: true,
  };
}

/** Grants a permission, replacing any existing one for the same range. */
function grantPermission({ roles }: AuthTables, { name, perm }: AuthRoleGrantPermissionRequest): AuthChange {
  if (perm === undefined) throw new KvError('permissionNotGiven');
  const { key, rangeEnd } = perm;
  if (!isRange(key, rangeEnd)) throw new KvError('invalidAuthManagement');
  const role = getOrThrow(roles, name, 'roleNotFound');
  const others = role.keyPermission.filter((one) => !isSameRange(one, perm));
  const replaced = role.keyPermission.findIndex((one) => isSameRange(one, perm));
  const granted = { ...perm, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
  // As in etcd, a replaced permission keeps its position among those with the same start key.
  const keyPermission = others
    .toSpliced(replaced === -1 ? others.length : replaced, 0, granted)
    .sort((a, b) => a.key.compare(b.key));
  return { ...toRole(name, { ...role, keyPermission }), narrows: others.length < role.keyPermission.length };
}

function revokePermission({ roles }: AuthTables, request: AuthRoleRevokePermissionRequest): AuthChange {
  const role = getOrThrow(roles, request.role, 'roleNotFound');
  const keyPermission = role.keyPermission.filter((one) => !isSameRange(one, request));
  if (keyPermission.length === role.keyPermission.length) throw new KvError('permissionNotGranted');
  return { ...toRole(request.role, { ...role, keyPermission }), narrows: true };
}

function getOrThrow<Row>(table: ReadonlyMap<string, Row>, name: string, missing: 'userNotFound' | 'roleNotFound'): Row {
  const row = table.get(name);
  if (row === undefined) throw new KvError(missing);
  return row;
}

function assertStorable(name: string): void {
  if (Buffer.byteLength(name) > nameBytesMax) throw new KvError('requestTooLarge');
}

function toUser(name: string, user: User): AuthChange {
  return { users: new Map([[name, User.create(user)]]) };
}

function toRole(name: string, role: Role): AuthChange {
  return { roles: new Map([[name, Role.create(role)]]) };
}

function withoutRole(user: User, role: string): User {
  return User.create({ ...user, roles: user.roles.filter((one) => one !== role) });
}

/**
 * Returns whether a range is nonempty: a single key, an end after the key, or the open end `\0`.
 */
function isRange(key: Buffer, rangeEnd: Buffer): boolean {
  if (key.length === 0) return false;
  return rangeEnd.length === 0 || rangeEnd.compare(key) > 0 || (rangeEnd.length === 1 && rangeEnd[0] === 0);
}

interface Range {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

function isSameRange(a: Range, b: Range): boolean {
  return a.key.equals(b.key) && a.rangeEnd.equals(b.rangeEnd);
}

/** Compares names by their UTF-8 bytes, as Go does. */
export function byBytes(a: string, b: string): number {
  return Buffer.from(a).compare(Buffer.from(b));
}
