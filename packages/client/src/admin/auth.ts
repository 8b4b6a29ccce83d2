/** The Auth service: users, roles and key permissions. */
import {
  type AuthDisableResponse,
  type AuthEnableResponse,
  type AuthRoleAddResponse,
  type AuthRoleDeleteResponse,
  type AuthRoleGetResponse,
  type AuthRoleGrantPermissionResponse,
  type AuthRoleListResponse,
  type AuthRoleRevokePermissionResponse,
  type AuthStatusResponse,
  type AuthUserAddResponse,
  type AuthUserChangePasswordResponse,
  type AuthUserDeleteResponse,
  type AuthUserGetResponse,
  type AuthUserGrantRoleResponse,
  type AuthUserListResponse,
  type AuthUserRevokeRoleResponse,
  PermissionType,
  services,
} from '@quorate/proto';
import { invoke, type ResponseWithHeader } from '../calls/api.ts';
import type { CallOptions } from '../calls/call-options.ts';
import type { Caller } from '../calls/caller.ts';
import type { Bytes } from '../common/bytes.ts';
import { parseOptions } from '../common/check-options.ts';
import { type KeyRange, keyRange, numberOf, rangeNames } from '../kv/ranges.ts';

const { methods } = services.auth;

/** The access that a permission grants: READ, WRITE or READWRITE. */
export type Access = keyof typeof PermissionType;

/**
 * Manages users, roles and key permissions. While authentication is enabled, changes require the
 * `root` role; any user may read their own account.
 *
 * @example
 * ```ts
 * await client.auth.roleAdd('reader');
 * await client.auth.roleGrantPermission('reader', 'READ', 'config/', { prefix: true });
 * await client.auth.userAdd('ann', 'secret');
 * await client.auth.userGrantRole('ann', 'reader');
 * ```
 */
export class Auth {
  readonly #caller: Caller;

  /** @internal */
  constructor(caller: Caller) {
    this.#caller = caller;
  }

  /** Enables authentication. Requires a user `root` with the role `root`. */
  enable(call?: CallOptions): Promise<ResponseWithHeader<AuthEnableResponse>> {
    return invoke(this.#caller, methods.authEnable, {}, call);
  }

  /** Disables authentication, which gives every client full access. */
  disable(call?: CallOptions): Promise<ResponseWithHeader<AuthDisableResponse>> {
    return invoke(this.#caller, methods.authDisable, {}, call);
  }

  /** Returns whether authentication is enabled, and the auth revision. */
  status(call?: CallOptions): Promise<ResponseWithHeader<AuthStatusResponse>> {
    return invoke(this.#caller, methods.authStatus, {}, call);
  }

  /**
   * Adds a user with no roles. A user without a password can authenticate only with a client
   * certificate whose common name is the user name. kvd rejects an empty password.
   */
  userAdd(name: string, password?: string, call?: CallOptions): Promise<ResponseWithHeader<AuthUserAddResponse>> {
    const options = { noPassword: password === undefined };
    return invoke(this.#caller, methods.userAdd, { name, password: password ?? '', options }, call);
  }

  /** Deletes a user. */
  userDelete(name: string, call?: CallOptions): Promise<ResponseWithHeader<AuthUserDeleteResponse>> {
    return invoke(this.#caller, methods.userDelete, { name }, call);
  }

  /** Lists the roles of a user. */
  userGet(name: string, call?: CallOptions): Promise<ResponseWithHeader<AuthUserGetResponse>> {
    return invoke(this.#caller, methods.userGet, { name }, call);
  }

  /** Lists the names of all users. */
  userList(call?: CallOptions): Promise<ResponseWithHeader<AuthUserListResponse>> {
    return invoke(this.#caller, methods.userList, {}, call);
  }

  /** Changes a user's password. The user has to log in again. kvd rejects an empty password. */
  userChangePassword(
    name: string,
    password: string,
    call?: CallOptions,
  ): Promise<ResponseWithHeader<AuthUserChangePasswordResponse>> {
    return invoke(this.#caller, methods.userChangePassword, { name, password }, call);
  }

  /** Grants a role to a user. */
  userGrantRole(
    user: string,
    role: string,
    call?: CallOptions,
  ): Promise<ResponseWithHeader<AuthUserGrantRoleResponse>> {
    return invoke(this.#caller, methods.userGrantRole, { user, role }, call);
  }

  /** Revokes a role from a user. */
  userRevokeRole(
    name: string,
    role: string,
    call?: CallOptions,
  ): Promise<ResponseWithHeader<AuthUserRevokeRoleResponse>> {
    return invoke(this.#caller, methods.userRevokeRole, { name, role }, call);
  }

  /** Adds a role with no permissions. */
  roleAdd(name: string, call?: CallOptions): Promise<ResponseWithHeader<AuthRoleAddResponse>> {
    return invoke(this.#caller, methods.roleAdd, { name }, call);
  }

  /** Deletes a role and revokes it from all users. */
  roleDelete(role: string, call?: CallOptions): Promise<ResponseWithHeader<AuthRoleDeleteResponse>> {
    return invoke(this.#caller, methods.roleDelete, { role }, call);
  }

  /** Lists the permissions of a role. */
  roleGet(role: string, call?: CallOptions): Promise<ResponseWithHeader<AuthRoleGetResponse>> {
    return invoke(this.#caller, methods.roleGet, { role }, call);
  }

  /** Lists the names of all roles. */
  roleList(call?: CallOptions): Promise<ResponseWithHeader<AuthRoleListResponse>> {
    return invoke(this.#caller, methods.roleList, {}, call);
  }

  /**
   * Grants a role access to a key or a range, such as `{ prefix: true }`. Replaces any permission
   * that the role has on exactly this key or range.
   */
  async roleGrantPermission(
    name: string,
    access: Access,
    key: Bytes,
    range: KeyRange = {},
    call?: CallOptions,
  ): Promise<ResponseWithHeader<AuthRoleGrantPermissionResponse>> {
    const keys = keyRange(key, parseOptions('roleGrantPermission', range, rangeNames));
    const perm = { permType: numberOf('access', access, PermissionType), rangeEnd: noEnd, ...keys };
    return invoke(this.#caller, methods.roleGrantPermission, { name, perm }, call);
  }

  /** Revokes a role's permission on exactly this key or range. */
  async roleRevokePermission(
    role: string,
    key: Bytes,
    range: KeyRange = {},
    call?: CallOptions,
  ): Promise<ResponseWithHeader<AuthRoleRevokePermissionResponse>> {
    const keys = keyRange(key, parseOptions('roleRevokePermission', range, rangeNames));
    return invoke(this.#caller, methods.roleRevokePermission, { role, ...keys }, call);
  }
}

const noEnd = Buffer.alloc(0);
