/**
 * The platform on which a simulated process runs the production `open()`. Only the data directory,
 * DNS and the connections between peer ports are simulated.
 */
import type { Clock, Random } from '@quorate/base';
import { parseEndpoint } from '@quorate/client/internal';
import { fleetKeepalive, type OpenPeerChannel } from '@quorate/fleet';
import { type MemberSetup, type Platform, type Storage, standaloneTransport } from '@quorate/quorate/internal';
import { type Member, memberDefaults } from '@quorate/server';
import type { SimProcess } from '../cluster/process.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { originOf } from '../cluster/sim-network.ts';
import { ClientPort } from './client-port.ts';
import { type Link, simChannel } from './sim-connection.ts';
import type { SimDirectory } from './sim-directory.ts';

/** What the applications on one host have in common. */
export interface Host {
  readonly cluster: SimCluster;
  readonly random: Random;
  readonly directory: SimDirectory;
  /** The peer ports of all hosts, by URL. */
  readonly ports: Map<string, ClientPort>;
  /** Returns the host names behind the name in `join`. */
  resolve(): readonly string[];
  /** Called when a member has started. Without it, the member is not part of the checked cluster. */
  readonly started: ((member: Member, isClosing: () => boolean) => void) | undefined;
}

export interface SimPlatformOptions {
  readonly host: Host;
  readonly process: SimProcess;
  readonly clock: Clock;
  /** Returns a link with the process's own faults, to which those of the network are added. */
  readonly linkTo: (hostname: string) => Link;
  readonly isClosing: () => boolean;
}

/** Returns all of a platform except the lock of its data directory. */
export function simPlatform(options: SimPlatformOptions): Omit<Platform, 'openStorage'> {
  const { host, clock } = options;
  const openChannel: OpenPeerChannel = (peer) =>
    simChannel(parseEndpoint(peer.url), clock, () => peerLink(originOf(peer.url), options), fleetKeepalive);
  return {
    clock,
    random: host.random,
    hostname: () => new URL(host.directory.sim.url).hostname,
    // A name with a single address is dialed by name, which the simulated network cannot do.
    lookup: () => Promise.resolve([...host.resolve(), ...host.resolve()]),
    shareStorage: () => Promise.reject(new Error('this platform has no shared directories')),
    peerChannels: () => openChannel,
    adaptMember: (setup) => adaptMember(setup, host),
    onMemberStarted: (member) => registerMember(member, options),
  };
}

/** Returns the data directory for the process that holds its lock. */
export function simStorage(options: SimPlatformOptions): Storage {
  const { directory, ports, started } = options.host;
  const { sim, host } = directory;
  return {
    paths: [],
    tableSource: directory.tables,
    createRuntime: (given, { logs, peerMethods = [], ...environment }) => {
      const { onChanges, ...base } = host.runtime();
      if (given.cluster !== undefined && host.process.alive && ports.get(sim.url)?.process !== host.process) {
        ports.set(sim.url, new ClientPort(sim, [...peerMethods]));
      }
      const peers = given.cluster === undefined ? standaloneTransport() : base.peers;
      const observer = started && onChanges && { onChanges };
      // A crash point throws, but a killed process reports nothing to its application.
      const onFatal = (error: unknown): void => void (host.process.alive && environment.onFatal(error));
      return Promise.resolve({ ...base, ...environment, onFatal, ...observer, peers, logger: logs.logger });
    },
  };
}

function adaptMember({ config, runtime }: MemberSetup, { cluster, directory }: Host): MemberSetup {
  const { host } = directory;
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
  return { config: { ...config, ...Object.fromEntries(drawn) }, runtime };
}

function registerMember(member: Member, { host: { directory, started }, isClosing }: SimPlatformOptions): void {
  if (started === undefined || !directory.host.process.alive) return;
  started(member, isClosing);
  directory.host.setMember(member);
}

function peerLink(url: string, { host: { cluster, directory, ports }, linkTo }: SimPlatformOptions): Link {
  const { scheduler, network, random } = cluster;
  const own = directory.sim.url;
  const base = linkTo(new URL(url).hostname);
  const delayMs = (): number => network.faults.delayMinMs + (random.below(100) / 100) * network.faults.delayMaxMs;
  return {
    ...base,
    peer: own,
    up: { scheduler, delayMs, isCut: () => !network.connects(own, url) || base.up.isCut() },
    down: { scheduler, delayMs, isCut: () => !network.connects(url, own) || base.down.isCut() },
    port: () => (ports.get(url)?.process.alive === true ? ports.get(url) : undefined),
    isFlaky: () => random.below(10_000) < network.faults.lossPerMille || base.isFlaky(),
  };
}
