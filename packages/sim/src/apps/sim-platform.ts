/**
 * The platform on which a simulated process runs the production `open()`. Only the data directory,
 * DNS and the connections between peer ports are simulated.
 */
import type { Clock } from '@quorate/base';
import { type Channel, Http2Channel, parseEndpoint } from '@quorate/client/internal';
import { fleetKeepalive, Member, type MemberConfig, memberDefaults, type Runtime } from '@quorate/server';
import { type ExclusiveStorage, type Platform, standaloneTransport } from 'quorate/internal';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { ProgramHost, SimMember } from '../cluster/sim-member.ts';
import { originOf } from '../cluster/sim-network.ts';
import { ClientPort } from './client-port.ts';
import { nodeLikeClock } from './sim-app.ts';
import { type Link, SimConnection } from './sim-connection.ts';

export interface SimPlatformOptions {
  readonly cluster: SimCluster;
  readonly sim: SimMember;
  readonly host: ProgramHost;
  /** The peer ports of all hosts, by URL. */
  readonly ports: Map<string, ClientPort>;
  /** Returns the host names behind a name in `join`. */
  readonly resolve: () => readonly string[];
  /**
   * Called when a member has started. Without it, the member is not part of the checked cluster.
   */
  readonly onMember?: ((member: Member) => void) | undefined;
}

export function simPlatform(options: SimPlatformOptions): Platform {
  const { cluster, sim, host, ports, resolve, onMember } = options;
  const clock = nodeLikeClock(cluster.scheduler, host.process);
  const storage: ExclusiveStorage = {
    paths: [],
    createRuntime: (given, { logs, peerMethods = [], ...environment }) => {
      const { onChanges, ...base } = host.runtime();
      if (given.cluster !== undefined && ports.get(sim.url)?.process !== host.process) {
        ports.set(sim.url, new ClientPort(sim, [...peerMethods]));
      }
      const peers = given.cluster === undefined ? standaloneTransport() : base.peers;
      const observer = onMember && onChanges && { onChanges };
      return Promise.resolve({ ...base, ...environment, ...observer, peers, logger: logs.logger });
    },
    release: () => Promise.resolve(),
    abandon: () => Promise.resolve(),
  };
  return {
    clock,
    random: host.runtime().random,
    hostname: () => new URL(sim.url).hostname,
    // A name with a single address is dialed by name, which the simulated network cannot do.
    lookup: () => Promise.resolve([...resolve(), ...resolve()]),
    openStorage: () => Promise.resolve(storage),
    shareStorage: () => Promise.reject(new Error('this platform has no shared directories')),
    peerChannels:
      () =>
      ({ url }) =>
        channelTo(originOf(url), options, clock),
    startMember: (config, runtime) => startMember(config, runtime, options),
  };
}

async function startMember(
  config: MemberConfig,
  runtime: Runtime,
  { cluster, host, onMember }: SimPlatformOptions,
): Promise<Member> {
  // The seed also draws settings for which `open` has no option.
  const drawn = Object.entries(cluster.config).filter(
    ([name, value]) => value !== memberDefaults[name as keyof typeof memberDefaults],
  );
  const { peers } = runtime;
  const disconnect = peers.stop.bind(peers);
  peers.stop = () => {
    host.setMember(undefined);
    return disconnect();
  };
  const member = await Member.start({ ...config, ...Object.fromEntries(drawn) }, runtime);
  if (onMember === undefined || !host.process.alive) return member;
  onMember(member);
  host.setMember(member);
  return member;
}

function channelTo(url: string, { cluster, sim, host, ports }: SimPlatformOptions, clock: Clock): Channel {
  const { scheduler, network, random } = cluster;
  const own = sim.url;
  const delayMs = (): number => network.faults.delayMinMs + (random.below(100) / 100) * network.faults.delayMaxMs;
  const link: Link = {
    scheduler,
    random,
    process: host.process,
    clock,
    peer: own,
    up: { scheduler, delayMs, isCut: () => !network.connects(own, url) },
    down: { scheduler, delayMs, isCut: () => !network.connects(url, own) },
    connections: new Set(),
    port: () => (ports.get(url)?.process.alive === true ? ports.get(url) : undefined),
    isFlaky: () => random.below(10_000) < network.faults.lossPerMille,
  };
  return new Http2Channel(parseEndpoint(url), {
    clock,
    keepalive: fleetKeepalive,
    connect: (events) => new SimConnection(link, events),
    explain: (reason) => reason,
  });
}
