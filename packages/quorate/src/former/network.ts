/** The network code that a running process of 0.15.0 or older imports, under several names, after an in-place upgrade. */
import type { Replica } from '@quorate/fleet';
import { MemberServer } from '@quorate/runtime/serving';
import { peerChannelsOf } from '../node-cluster.ts';
import type { OpenOptions } from '../options.ts';
import type { ReplicaContext } from '../replicas/platform.ts';
import { startReplica } from '../replicas/start-replica.ts';

export { http2Channel } from '@quorate/client/internal';
export { serveH2 } from '@quorate/rpc';
export { Gateway } from '@quorate/rpc/gateway';
export { clientTrust, perTrustPeriod } from '@quorate/rpc/tls';
export { listenForPeers } from '../node-cluster.ts';
export { MemberServer };

/** The name under which the ES modules of 0.14.0 and older expect the exports of `serving.js`. */
export const t: { readonly MemberServer: typeof MemberServer } = { MemberServer };

/** The platform of 0.15.0 has no `peerChannels`. */
export function startClusterReplica(options: OpenOptions, context: ReplicaContext): Promise<Replica> {
  return startReplica(options, { ...context, platform: { ...context.platform, peerChannels: peerChannelsOf } });
}
