/** What a replica does while its data must not serve, and what it tells the operator. */
import { CorruptionError, sleep, unlessAborted } from '@quorate/base';
import { currentMembers, type FoundReplica, type KnownCluster, PeerSearch } from '@quorate/formation';
import { BootstrapPeer } from '@quorate/proto';
import {
  chooseProcedure,
  corruptStoreName,
  type DataFault,
  diagnose,
  isStoreCorruption,
  type Runtime,
  StartError,
  storeName,
  withAdvice,
} from '@quorate/server';

/** How long a replica waits for its member to stop, and then for a quorum, before it fails. */
export const quarantineTimeoutMs = 20_000;

const healingAdvice =
  'nothing was changed, because no quorum of the other voters has confirmed that this data is not needed. Start them, ' +
  'and then this replica. If that is impossible, keep the data directory and see "When a replica cannot heal" in docs/fleet.md';

const searchPauseMs = 500;

/**
 * Whether the replica rebuilds its store from the log instead of giving up its seat. A rebuild keeps
 * the corrupt store, and that file prevents another one, also in a later process.
 */
export async function mayReplay({ error }: DataFault, runtime: Runtime): Promise<boolean> {
  const { backends } = runtime;
  if (!isStoreCorruption(error) || !(await backends.exists(storeName))) return false;
  if (await backends.exists(corruptStoreName)) return false;
  return chooseProcedure(await diagnose(error, runtime), 'an embedded member of a cluster') === 'Replay the WAL';
}

/** Passes on the running members of `cluster` after each search, until `stop` rejects this. */
export async function searchUntilStopped(
  { clock, peers, findPeers }: Runtime,
  cluster: KnownCluster,
  stop: AbortSignal,
  found: (members: readonly FoundReplica[]) => void,
): Promise<never> {
  const search = new PeerSearch({ own: BootstrapPeer.create(), peers: peers.discovery!, findPeers });
  for (;;) {
    const { running } = await unlessAborted(search.look(cluster.members), stop);
    const own = running.filter(({ clusterId }) => clusterId === cluster.clusterId);
    found(currentMembers(own, cluster.epoch));
    await sleep(clock, searchPauseMs, stop);
    stop.throwIfAborted();
  }
}

/** Returns the error of a replica that cannot heal. */
export function unhealedError({ error }: DataFault): Error {
  if (error instanceof CorruptionError) return withAdvice(error, healingAdvice);
  return new StartError(`${error.message}; ${healingAdvice}`);
}
