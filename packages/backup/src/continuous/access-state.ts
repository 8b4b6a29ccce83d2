/** The access state of a cluster: its users and roles, and whether authentication is enabled. */
import type { Key } from '@quorate/base';
import { type CallOptions, RpcError } from '@quorate/client';
import { KvError, Status } from '@quorate/proto';
import type { FullBackup } from './full-backup.ts';
import type { SourceCluster } from './source-cluster.ts';

/** The rows of the auth buckets: values in base64, by `bucket/key`. */
export type AccessState = ReadonlyMap<string, string>;

export const accessBuckets: readonly Key[] = ['auth', 'authRoles', 'authUsers'];

export async function accessStateOf(full: FullBackup): Promise<AccessState> {
  const state = new Map<string, string>();
  for (const bucket of accessBuckets) {
    for await (const rows of full.rows(bucket)) {
      for (const { key, value } of rows) state.set(`${bucket}/${key}`, value.toString('base64'));
    }
  }
  return state;
}

/** Returns the rows of one bucket, by key. */
export function accessRows(state: AccessState, bucket: Key): Map<Key, Buffer> {
  const prefix = `${bucket}/`;
  const own = [...state].filter(([key]) => key.startsWith(prefix));
  return new Map(own.map(([key, value]) => [key.slice(prefix.length), Buffer.from(value, 'base64')]));
}

export function isAuthEnabled(state: AccessState): boolean {
  return Buffer.from(state.get('auth/authEnabled') ?? '', 'base64')[0] === 1;
}

/** Returns a number that every change of the access state increases. */
export function accessVersionOf(state: AccessState): number {
  const revision = Buffer.from(state.get('auth/authRevision') ?? '', 'base64');
  return versionOf(revision.length === 8 ? Number(revision.readBigUInt64BE()) : 1, isAuthEnabled(state));
}

/**
 * Resolves to the {@link accessVersionOf} the cluster's state, and the revision at that time.
 * Undefined if the server has no `AuthStatus`, like etcd 3.4.
 */
export async function fetchAccessVersion(
  { auth }: SourceCluster,
  call?: CallOptions,
): Promise<{ readonly version: number; readonly isAuthEnabled: boolean; readonly revision: number } | undefined> {
  try {
    const { header, authRevision, enabled } = await auth.status(call);
    return { version: versionOf(Number(authRevision), enabled), isAuthEnabled: enabled, revision: header.revision };
  } catch (error) {
    const isCallError = error instanceof KvError || error instanceof RpcError;
    if (isCallError && error.status === Status.UNIMPLEMENTED) return undefined;
    throw error;
  }
}

/** Enabling authentication is the only change that keeps the auth revision. */
function versionOf(authRevision: number, isEnabled: boolean): number {
  return 2 * authRevision + Number(isEnabled);
}
