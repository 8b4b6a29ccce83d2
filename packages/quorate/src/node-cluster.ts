/** Connects a member to its peers on Node.js. Only a member with `cluster` loads this module, and with it the fleet. */
import { peerChannels, type Replica } from '@quorate/fleet';
import type { ByteBudget } from '@quorate/rpc';
import { nodeClock } from '@quorate/runtime';
import { etcdVersion, GrpcPeerTransport, type PeerTransport } from '@quorate/server';
import { advertisedPeerUrlsOf, listenPeerUrlsOf, type OpenOptions, peerSecretOf } from './options.ts';
import { peerTlsOf } from './ports.ts';
import type { MemberEnvironment, ReplicaContext } from './replicas/platform.ts';
import { startReplica } from './replicas/start-replica.ts';

export function startClusterReplica(options: OpenOptions, context: ReplicaContext): Promise<Replica> {
  return startReplica(options, context, () =>
    peerChannels({
      tls: peerTlsOf(options.cluster ?? {}),
      secret: peerSecretOf(options),
      clock: nodeClock,
      logger: context.logs.peers,
    }),
  );
}

/** Binds the member's peer URLs. */
export async function listenForPeers(
  options: OpenOptions,
  { logs, meter, peerMethods }: MemberEnvironment,
  budget: ByteBudget | undefined,
): Promise<PeerTransport> {
  const listenUrls = listenPeerUrlsOf(options);
  const advertiseUrls = advertisedPeerUrlsOf(options);
  const peers = new GrpcPeerTransport({
    listenUrls,
    advertiseUrls,
    // A fleet updates the URLs itself.
    checksListedUrls: options.cluster?.voters === undefined,
    tls: peerTlsOf(options.cluster ?? {}),
    secret: peerSecretOf(options),
    methods: peerMethods,
    budget,
    clientCaFile: options.trustedCaFile,
    clock: nodeClock,
    logger: logs.peers,
    notices: logs.notices,
    meter,
    version: etcdVersion,
  });
  await peers.listen();
  return peers;
}
