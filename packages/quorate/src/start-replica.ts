/** Selects the kind of replica that the options of `open` describe. */
import { PromMeter } from '@quorate/runtime';
import { FleetReplica, type FleetSettings, type Replica } from '@quorate/server';
import { discoverySettingsOf } from './cluster-options.ts';
import { EmbeddedMember, type ReplicaContext } from './embedded-member.ts';
import { memberConfigOf, type OpenOptions } from './options.ts';
import { hasPorts } from './ports.ts';

/**
 * Starts the replica of a locked directory. A handle calls an EmbeddedMember directly, and any
 * other replica through its channel.
 */
export function startReplica(options: OpenOptions, context: ReplicaContext): Promise<Replica> {
  const fleet = discoverySettingsOf(options.cluster)?.fleet;
  return fleet === undefined ? EmbeddedMember.start(options, context) : startFleetReplica(options, fleet, context);
}

async function startFleetReplica(
  given: OpenOptions,
  settings: FleetSettings,
  context: ReplicaContext,
): Promise<Replica> {
  const { platform, logs, broken, onFatal } = context;
  // The replica's successive members share one meter, which collects the process metrics once.
  const needsMeter = hasPorts(given) && given.meter === undefined;
  const options = needsMeter ? { ...given, meter: new PromMeter({ processMetrics: true }) } : given;
  const replica = await FleetReplica.start(
    {
      config: memberConfigOf(options),
      settings,
      clock: platform.clock,
      random: platform.random,
      logger: logs.logger,
      openChannel: platform.peerChannels(options, logs),
      startMember: (member) => EmbeddedMember.start(options, { ...context, ...member }),
      onFatal,
    },
    context.stop,
  );
  logs.opened();
  broken.addEventListener('abort', () => void replica.close());
  return replica;
}
