/** Selects the kind of replica that the options of `open` describe. */
import { type ScopedMeter, scopedMeter, silentMeter } from '@quorate/base';
import { FleetReplica, type Replica } from '@quorate/fleet';
import type { FleetSettings } from '@quorate/formation';
import { type HostLookup, PromMeter, peerFinder } from '@quorate/runtime';
import type { Runtime } from '@quorate/server';
import { type ClusterOptions, discoverySettingsOf } from '../cluster-options.ts';
import { memberConfigOf, type OpenOptions } from '../options.ts';
import { hasPorts } from '../ports.ts';
import { EmbeddedHost, EmbeddedMember } from './embedded-member.ts';
import type { ReplicaContext } from './platform.ts';

/** Starts the replica of a locked directory. */
export function startReplica(options: OpenOptions, given: ReplicaContext): Promise<Replica> {
  const context = { ...given, findPeers: findPeersOf(options.cluster, given.platform.lookup) };
  const fleet = discoverySettingsOf(options.cluster)?.fleet;
  return fleet === undefined ? EmbeddedMember.start(options, context) : startFleetReplica(options, fleet, context);
}

async function startFleetReplica(
  options: OpenOptions,
  settings: FleetSettings,
  context: ReplicaContext,
): Promise<Replica> {
  const { platform, logs, broken, isLeaving, onWait, onFatal } = context;
  // The replica's successive members share one meter, which collects the process metrics once.
  const { meter = hasPorts(options) ? new PromMeter({ processMetrics: true }) : silentMeter } = options;
  let memberMeter: ScopedMeter | undefined;
  const replica = await FleetReplica.start(
    {
      config: memberConfigOf(options),
      settings,
      clock: platform.clock,
      random: platform.random,
      logger: logs.logger,
      notices: logs.notices,
      meter,
      isLeaving,
      onWait,
      openChannel: platform.peerChannels(options, logs),
      openHost: (fleet) => {
        memberMeter?.close();
        memberMeter = scopedMeter(meter);
        const { stop, onRejected, onFatal } = fleet;
        const own = { fleet, stop, onRejected, onFatal, meter: memberMeter };
        return EmbeddedHost.open({ ...options, meter }, { ...context, ...own });
      },
      onFatal,
    },
    context.stop,
  );
  logs.opened();
  broken.addEventListener('abort', () => void replica.close());
  return replica;
}

/** Returns the function that lists candidate peer URLs, if discovery is enabled. */
function findPeersOf(cluster: ClusterOptions | undefined, lookup?: HostLookup): Runtime['findPeers'] {
  const { join, members = {}, listenPeerUrls = [] } = cluster ?? {};
  if (discoverySettingsOf(cluster) === undefined) return undefined;
  const scheme = listenPeerUrls[0]?.startsWith('https:') === true ? 'https' : 'http';
  if (join !== undefined) return peerFinder(join, scheme, lookup);
  return () => Promise.resolve(Object.values(members).flat());
}
