/**
 * Checks whether the users of absent members have lost access. Such a member cannot report that
 * itself, but a client with the root role can infer it from users and roles.
 */
import type { Auth, CallOptions } from '@quorate/client';
import { KvError, type Permission, PermissionType } from '@quorate/proto';
import type { Logins } from './status.ts';

/** Checks whether the users may write keys under `prefix`. Never rejects. */
export async function loginsOf(
  auth: Auth,
  users: ReadonlySet<string>,
  prefix: string,
  call: CallOptions,
): Promise<Logins> {
  // Only etcd before 3.7 rejects this call, and only with authentication enabled.
  const { enabled } = await auth.status(call).catch(() => ({ enabled: true }));
  const rejections = new Map<string, string>();
  for (const user of enabled ? users : []) {
    const rejection = await rejectionOf(auth, user, prefix, call);
    if (rejection !== undefined) rejections.set(user, rejection);
  }
  return { isAuthEnabled: enabled, rejections };
}

/** Returns undefined if the user may write, or if the caller lacks permission to find out. */
async function rejectionOf(auth: Auth, user: string, prefix: string, call: CallOptions): Promise<string | undefined> {
  try {
    const { roles } = await auth.userGet(user, call);
    const responses = await Promise.all(roles.map((role) => auth.roleGet(role, call)));
    const permissions = responses.flatMap(({ perm }) => perm);
    const mayWrite = permissions.some((permission) => allowsWrite(permission, Buffer.from(prefix)));
    return mayWrite ? undefined : `its user ${user} may not write ${prefix}`;
  } catch (error) {
    return error instanceof KvError && error.code === 'userNotFound' ? `its user ${user} does not exist` : undefined;
  }
}

function allowsWrite({ permType, key, rangeEnd }: Permission, asked: Buffer): boolean {
  if (permType === PermissionType.READ) return false;
  if (rangeEnd.length === 0) return key.equals(asked);
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return Buffer.compare(key, asked) <= 0 && (isOpen || Buffer.compare(asked, rangeEnd) < 0);
}
