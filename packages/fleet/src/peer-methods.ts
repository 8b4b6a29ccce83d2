/** The methods that a replica of a fleet adds to its peer port. */
import { formatId } from '@quorate/base';
import type { Channel } from '@quorate/client/internal';
import { type PeerSeatRequest, type PeerSeatResponse, Status, services } from '@quorate/proto';
import { type Reply, type ServerCall, type ServiceMethod, StatusError, serviceHandlers } from '@quorate/rpc';
import { Forwarder, isEarlierEpoch, unknownEpoch } from '@quorate/server';
import { clusterIdHeader, epochHeader } from './peer-target.ts';

export interface ServedReplica {
  /** Serves the calls of other replicas, which are never passed on to a third. */
  readonly channel: Channel;
  clusterId(): bigint;
  epoch(): number;
  /** Handles another replica's report. Returns undefined if this replica runs no member. */
  report(request: PeerSeatRequest): Promise<PeerSeatResponse> | undefined;
}

export function peerMethodsOf(replica: ServedReplica): ServiceMethod[] {
  const seat = serviceHandlers(services.peer, {
    seat: (request, _call, reply) => {
      const response = replica.report(request);
      if (response === undefined)
        return reply.fail(new StatusError(Status.UNAVAILABLE, 'this replica is not a member'));
      response.then(
        (value) => reply.ok(value),
        (error: unknown) => reply.fail(error),
      );
    },
  });
  const calls = new Forwarder(replica.channel).methods.filter(
    ({ path }) => !path.startsWith(`/${services.peer.name}/`),
  );
  return [...seat, ...calls].map((method) => {
    const handler = method.handler as (request: never, call: ServerCall, out: Pick<Reply<unknown>, 'fail'>) => void;
    const checked: typeof handler = (request, call, out) => {
      const rejection = rejectionOf(call, replica);
      if (rejection === undefined) handler(request, call, out);
      else out.fail(new StatusError(Status.UNAVAILABLE, rejection));
    };
    return { ...method, handler: checked } as ServiceMethod;
  });
}

function rejectionOf({ metadata }: ServerCall, replica: ServedReplica): string | undefined {
  if (metadata.get(clusterIdHeader) !== formatId(replica.clusterId()))
    return 'the peer port only serves the replicas of its cluster';
  // After a restart, such a caller could go back to the superseded cluster, and miss its own writes.
  const isOutdated = isEarlierEpoch(Number(metadata.get(epochHeader) ?? unknownEpoch), replica.epoch());
  return isOutdated ? 'the cluster was recovered, and the caller has not recorded that yet' : undefined;
}
