/** Sends the discovery requests of a member without data, each on its own connection. */
import { Hello, PeerJoinRequest, PeerJoinResponse, services } from '@quorate/proto';
import type { RpcConnection } from '@quorate/rpc';
import { probe } from './fetch-info.ts';
import type { PeerServer } from './peer-server.ts';
import type { DiscoveryPeers } from './peer-transport.ts';
import { connectPeer, type PeerDependencies } from './peer-wire.ts';

interface DiscoveryPeersOptions extends PeerDependencies {
  /** The etcd and kvd versions reported to peers. */
  readonly version: string;
  readonly program: string;
  readonly polls: Set<RpcConnection>;
}

export function discoveryPeers(server: PeerServer, options: DiscoveryPeersOptions): DiscoveryPeers {
  return {
    listen: (party) => server.form(party),
    announce: (member) => server.announce(member),
    probe: (url, own, timeoutMs, includesLookup) =>
      probe(url, { ...options, formingUrls: own, timeoutMs, includesLookup }),
    join: async (url, { clusterId, memberId }, { incarnation, ...query }, timeoutMs) => {
      const connection = connectPeer(url, options, memberId);
      const { version, program } = options;
      const hello = Hello.create({ clusterId, to: memberId, incarnation, version, program });
      try {
        await connection.pendingLookup;
        const request = PeerJoinRequest.encode(PeerJoinRequest.create({ ...query, hello }));
        return PeerJoinResponse.decode(await connection.unary(services.peer.methods.join.path, request, timeoutMs));
      } finally {
        connection.close();
      }
    },
  };
}
