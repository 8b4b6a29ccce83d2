/** What a replica does while its data must not serve, and what it tells the operator. */
import { CorruptionError, sleep, unlessAborted } from '@quorate/base';
import { currentMembers, type KnownCluster, PeerSearch } from '@quorate/formation';
import { BootstrapPeer, PeerSeatRequest, type PeerSeatResponse } from '@quorate/proto';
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
import type { LeaderFinder } from './leader-finder.ts';

/** How long a replica waits for its member to stop, and then for a quorum, before it fails. */
export const quarantineTimeoutMs = 20_000;

const healingAdvice =
  'nothing was changed, because no quorum of the other voters has confirmed that this data is not needed. Start them, ' +
  'and then this replica. If that is impossible, keep the data directory and see "When a replica cannot heal" in docs/recovery.md';

const retryPauseMs = 250;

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

/**
 * Sends seat reports on behalf of a stopped member, and resolves once a leader confirms one. A
 * confirmation needs a quorum, so it shows that the cluster can do without this member. Rejects
 * with the reason of `stop`.
 */
export async function awaitRelease(
  { clock, peers, findPeers }: Runtime,
  finder: LeaderFinder,
  { clusterId, epoch, members, fault }: KnownCluster & Pick<PeerSeatRequest, 'fault'>,
  stop: AbortSignal,
): Promise<PeerSeatResponse> {
  const search = new PeerSearch({ own: BootstrapPeer.create(), peers: peers.discovery!, findPeers });
  const request = PeerSeatRequest.create({ knownMembers: [...members], epoch, fault });
  for (;;) {
    const response = await finder.report(request, clusterId, undefined, stop);
    stop.throwIfAborted();
    if (typeof response !== 'string') return response;
    const { running } = await unlessAborted(search.look([], [{ peerUrls: finder.memberUrls }]), stop);
    const own = running.filter((member) => member.clusterId === clusterId);
    finder.addSearchResults(currentMembers(own, epoch));
    await sleep(clock, retryPauseMs, stop);
  }
}

/** Returns the error of a replica that cannot heal. */
export function unhealedError({ error }: DataFault): Error {
  if (error instanceof CorruptionError) return withAdvice(error, healingAdvice);
  return new StartError(`${error.message}; ${healingAdvice}`);
}
