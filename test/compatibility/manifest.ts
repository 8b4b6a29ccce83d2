/** What a release read from its own data when that was frozen. Later versions must read the same. */
import { createHash } from 'node:crypto';
import type { KeyValue, Quorate } from '@quorate/quorate';

/** The file `manifest.json` of an archive. A part is absent if the release lacked its feature. */
export interface Manifest {
  readonly frozenAtMs: number;
  readonly store: Contents;
  readonly backup?: FrozenBackup;
  readonly cluster: FrozenCluster;
  readonly fleet?: FrozenCluster;
  /** The due times that the schedule has run, in Unix seconds. */
  readonly runs?: readonly number[];
}

export interface FrozenBackup {
  /** The output of `kvctl backup list -w json`. */
  readonly list: string;
  /** The digest of the file that `kvctl backup export` writes for this revision. */
  readonly exported: { readonly revision: number; readonly digest: string };
}

export interface FrozenCluster extends Contents {
  /** The peer URL of each replica, by the name of its directory. */
  readonly urls: Readonly<Record<string, string>>;
}

export interface Contents {
  readonly clusterId: string;
  readonly members: readonly { readonly id: string; readonly name: string; readonly peerURLs: readonly string[] }[];
  /** Everything that a restore preserves. */
  readonly data: {
    readonly revision: number;
    readonly compactRevision: number;
    readonly historyHash: number;
    readonly keys: readonly string[];
    readonly oldestKeys: readonly string[];
    readonly leases: readonly string[];
    readonly users: readonly string[];
    readonly roles: readonly string[];
  };
}

/** Reads everything that a client can see, including the history. */
export async function contentsOf({ rpc }: Pick<Quorate, 'rpc'>): Promise<Contents> {
  const all = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
  const { header, kvs } = await rpc.kv.range(all);
  const { hash, compactRevision } = await rpc.maintenance.hashKV({ revision: header!.revision });
  const oldest = await rpc.kv.range({ ...all, revision: Math.max(compactRevision, 1) });
  const leases = (await rpc.lease.leaseLeases({})).leases.map(async ({ id }) => {
    const { grantedTTL, keys } = await rpc.lease.leaseTimeToLive({ id, keys: true });
    return `${id} ${grantedTTL} ${keys.map(String).sort()}`;
  });
  const users = (await rpc.auth.userList({})).users.map(
    async (name) => `${name} ${(await rpc.auth.userGet({ name })).roles}`,
  );
  const roles = (await rpc.auth.roleList({})).roles.map(async (role) => {
    const { perm } = await rpc.auth.roleGet({ role });
    return `${role} ${perm.map(({ permType, key, rangeEnd }) => `${permType} ${key} ${rangeEnd}`)}`;
  });
  const { members } = await rpc.cluster.memberList({ linearizable: true });
  return {
    clusterId: String(header!.clusterId),
    members: members.map(({ id, name, peerURLs }) => ({ id: String(id), name, peerURLs })),
    data: {
      revision: header!.revision,
      compactRevision,
      historyHash: hash,
      keys: kvs.map(describeKey),
      oldestKeys: oldest.kvs.map(describeKey),
      leases: (await Promise.all(leases)).sort(),
      users: await Promise.all(users),
      roles: await Promise.all(roles),
    },
  };
}

export function digestOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex').slice(0, 16);
}

function describeKey({ key, createRevision, modRevision, version, lease, value }: KeyValue): string {
  return `${key} ${createRevision} ${modRevision} ${version} ${lease} ${digestOf(value)}`;
}
