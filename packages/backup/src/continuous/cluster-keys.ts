/** Reads the keys of a running cluster, one page at a time. */
import { endOfPrefix } from '@quorate/client/internal';
import type { KeyValue } from '@quorate/proto';
import type { SourceCluster } from './source-cluster.ts';
import type { KeyRecords } from './state-diff.ts';
import { recordOf } from './version.ts';

const pageKeys = 1_000;

export interface ClusterKeysOptions {
  readonly prefix: Buffer;
  /** 0 reads all pages at the revision of the first. */
  readonly revision: number;
  readonly signal?: AbortSignal | undefined;
}

/** Yields the keys in sorted order. */
export async function* clusterKeys(
  { kv }: Pick<SourceCluster, 'kv'>,
  { prefix, revision, signal }: ClusterKeysOptions,
): AsyncGenerator<readonly KeyValue[], void, undefined> {
  let from: Buffer | undefined;
  for (let at = revision; ; ) {
    const range = from === undefined ? { prefix: true } : { end: endOfPrefix(prefix) };
    const { kvs, more, header } = await kv.get(from ?? prefix, { limit: pageKeys, revision: at, ...range }, { signal });
    yield kvs;
    const last = kvs.at(-1);
    if (!more || last === undefined) return;
    if (at === 0) at = header.revision;
    from = Buffer.concat([last.key, Buffer.alloc(1)]);
  }
}

/** The complete state of the cluster at `revision`, for a comparison with a backup. */
export async function* clusterState(cluster: SourceCluster, revision: number, signal?: AbortSignal): KeyRecords {
  for await (const kvs of clusterKeys(cluster, { prefix: Buffer.alloc(0), revision, signal })) yield kvs.map(recordOf);
}
