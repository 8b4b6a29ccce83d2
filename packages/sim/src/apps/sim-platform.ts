/**
 * The platform on which a simulated process runs the production `open()`. Only the data directory,
 * DNS and the connections between peer ports are simulated.
 */
import type { Clock, Random } from '@quorate/base';
import { Http2Channel, parseEndpoint } from '@quorate/client/internal';
import {
  type FleetHost,
  fleetKeepalive,
  Member,
  type MemberConfig,
  memberDefaults,
  type Runtime,
} from '@quorate/server';
import { type Platform, type Storage, standaloneTransport } from 'quorate/internal';
import type { SimProcess } from '../cluster/process.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { ProgramHost, SimMember } from '../cluster/sim-member.ts';
import { originOf } from '../cluster/sim-network.ts';
import { ClientPort } from './client-port.ts';
import { type Link, SimConnection } from './sim-connection.ts';

export interface SimPlatformOptions {
  readonly cluster: SimCluster;
  readonly sim: SimMember;
  readonly process: SimProcess;
  readonly clock: Clock;
  readonly random: Random;
  /** Returns the host of the member. It is called only while the process holds the lock. */
  readonly host: () => ProgramHost;
  /** The peer ports of all hosts, by URL. */
  readonly ports: Map<string, ClientPort>;
  /** Returns the host names behind a name in `join`. */
  readonly resolve: () => readonly string[];
  /** Returns a link with the process's own faults, to which those of the network are added. */
  readonly linkTo?: (hostname: string) => Link;
  /**
   * Called when a member has started. Without it, the member is not part of the checked cluster.
   */
  readonly onMember?: ((member: Member) => void) | undefined;
}

/** Returns a platform whose process already holds the lock of its data directory. */
export function simPlatform(options: SimPlatformOptions): Platform {
  const { sim, clock, random, resolve } = options;
  const done = (): Promise<void> => Promise.resolve();
  return {
    clock,
    random,
    hostname: () => new URL(sim.url).hostname,
    // A name with a single address is dialed by name, which the simulated network cannot do.
    lookup: () => Promise.resolve([...resolve(), ...resolve()]),
    openStorage: () => Promise.resolve({ ...simStorage(options), release: done, abandon: done }),
    shareStorage: () => Promise.reject(new Error('this platform has no shared directories')),
    peerChannels:
      () =>
      ({ url }) => {
        const link = peerLink(originOf(url), options);
        return new Http2Channel(parseEndpoint(url), {
          clock,
          keepalive: fleetKeepalive,
          connect: (events) => new SimConnection(link, events),
          explain: (reason) => reason,
        });
      },
    startMember: (config, runtime, fleet) => startMember(config, runtime, fleet, options),
  };
}

/** Returns the data directory for the process that holds its lock. */
export function simStorage(options: SimPlatformOptions): Storage {
  const { sim, ports, onMember } = options;
  const host = options.host();
  return {
    paths: [],
    createRuntime: (given, { logs, peerMethods = [], ...environment }) => {
      const { onChanges, ...base } = host.runtime();
      if (given.cluster !== undefined && host.process.alive && ports.get(sim.url)?.process !== host.process) {
        ports.set(sim.url, new ClientPort(sim, [...peerMethods]));
      }
      const peers = given.cluster === undefined ? standaloneTransport() : base.peers;
      const observer = onMember && onChanges && { onChanges };
      return Promise.resolve({ ...base, ...environment, ...observer, peers, logger: logs.logger });
    },
  };
}

async function startMember(
  config: MemberConfig,
  runtime: Runtime,
  fleet: FleetHost | undefined,
  options: SimPlatformOptions,
): Promise<Member> {
  const { cluster, onMember } = options;
  const host = options.host();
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
  const member = await Member.start({ ...config, ...Object.fromEntries(drawn) }, runtime, fleet);
  if (onMember === undefined || !host.process.alive) return member;
  onMember(member);
  host.setMember(member);
  return member;
}

function peerLink(url: string, { cluster, sim, process, clock, ports, linkTo }: SimPlatformOptions): Link {
  const { scheduler, network, random } = cluster;
  const own = sim.url;
  const base = linkTo?.(new URL(url).hostname);
  const delayMs = (): number => network.faults.delayMinMs + (random.below(100) / 100) * network.faults.delayMaxMs;
  return {
    ...(base ?? { scheduler, random, process, clock, connections: new Set() }),
    peer: own,
    up: { scheduler, delayMs, isCut: () => !network.connects(own, url) || base?.up.isCut() === true },
    down: { scheduler, delayMs, isCut: () => !network.connects(url, own) || base?.down.isCut() === true },
    port: () => (ports.get(url)?.process.alive === true ? ports.get(url) : undefined),
    isFlaky: () => random.below(10_000) < network.faults.lossPerMille || base?.isFlaky() === true,
  };
}
