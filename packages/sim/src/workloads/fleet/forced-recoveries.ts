/**
 * Runs `--force-new-cluster`: on the survivor of an outage, whose other voters return later, and on
 * a copy of a voter, which must have no effect on the fleet.
 */

import { standalonePeerUrl, startMember } from '@quorate/formation';
import type { Change } from '@quorate/mvcc';
import { standaloneTransport } from 'quorate/internal';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import { assertNoViolations, type SimCluster } from '../../cluster/sim-cluster.ts';
import type { Program, ProgramHost } from '../../cluster/sim-member.ts';
import { type Endpoint, type Newcomer, SimNetwork } from '../../cluster/sim-network.ts';
import type { Volume } from '../../cluster/volume.ts';
import type { Fleet } from './fleet.ts';
import type { FleetChecks } from './fleet-checks.ts';
import type { Operation } from './operation.ts';
import { Replica } from './replica.ts';
import { checkSettled, settled } from './settled.ts';

export const forcedRecoveries: readonly Operation[] = [
  { name: 'a recovery from one voter', weight: 4, needsHealth: true, run: recoverFromOneVoter },
  { name: 'a forced copy in staging', weight: 1, needsHealth: true, run: forceCopy },
];

/** Follows the manual, except that the operator cannot keep the lost hosts from returning. */
async function recoverFromOneVoter(fleet: Fleet): Promise<void> {
  const { cluster, random, options, checks, site } = fleet;
  const { scheduler, network } = cluster;
  const [survivor, ...lostVoters] = shuffled(random, fleet.voters);
  const lost = [...lostVoters, ...fleet.spares.filter(() => chance(random, 30))];
  const repair = fleet.takeAway(lost, chance(random, 60) ? 'are cut off' : 'lose power');
  for (const replica of lost) replica.isStale = true;
  // Several seats move in a row, and a watch is not promised to survive.
  fleet.isHealthy = false;
  fleet.cancelWatches();
  await scheduler.sleep(logUniform(random, 500, 2 * options.voterGraceMs));

  await fleet.stop(survivor!, { leaves: false });
  await forceNewCluster(cluster, survivor!.spec.volume, (member, replayed) => checks.recovered(member, replayed));
  site.rolledBack();
  fleet.create(survivor!.spec);
  if (chance(random, 75)) {
    while (fleet.replicas.length < options.voters) fleet.create();
    await settled(fleet);
  }
  await fleet.expectService('after a forced recovery');

  const stopped = chance(random, 40) ? shuffled(random, fleet.replicas) : [];
  const restarts = stopped.map((replica) => fleet.takeAway([replica], 'lose power'));
  repair();
  for (const restart of restarts) {
    await scheduler.sleep(logUniform(random, 200, 6_000));
    restart();
  }
  await fleet.waitFor(() => {
    const stale = lost.find(({ db, sim }) => !db || network.branches.isSuperseded(sim.running?.identity.memberId));
    return stale && `${stale.name} to leave the superseded cluster`;
  });
  assertNoViolations(await checkSettled(fleet));
  for (const replica of lost) replica.isStale = false;
  await fleet.expectService('after the lost hosts have returned');
}

/** The copy has the options of production, so its `join` leads there, but not the other way. */
async function forceCopy(fleet: Fleet): Promise<void> {
  const { cluster, random, options, code } = fleet;
  const original = pick(random, fleet.voters);
  // While the original is down, nothing tells the copy that it is one.
  const { snapshot: volume } = await fleet.snapshot(original, chance(random, 50) ? logUniform(random, 100, 4_000) : 0);
  await forceNewCluster(cluster, volume, () => {});
  const network = new OutsideNetwork(cluster);
  const copy = new Replica(fleet, { address: 'staging', volume, cluster: options, isScript: true, network });
  cluster.trace.addFault(`a forced copy of ${original.name} starts in staging`);
  copy.resume();
  await cluster.scheduler.sleep(logUniform(random, 1_000, 12_000));
  await fleet.expectService('next to a forced copy');
  await copy.terminate({ ...code, leaves: false });
}

/** Runs kvd with its default settings on `volume`, and stops it once it is ready. */
async function forceNewCluster(cluster: SimCluster, volume: Volume, onReady: FleetChecks['recovered']): Promise<void> {
  const config = { ...cluster.configOf('default', standalonePeerUrl), forceNewCluster: true };
  const run = async (host: ProgramHost): Promise<void> => {
    const replayed = new Map<number, readonly Change[]>();
    const member = await startMember(config, {
      ...host.runtime(),
      peers: standaloneTransport(),
      onChanges: (revision, changes) => void replayed.set(revision, [...changes]),
    });
    await member.published();
    onReady(member, replayed);
    await member.stop();
    sim.crash('process');
  };
  const program = (host: ProgramHost): Program => {
    cluster.spawn(run(host));
    return { stop: () => Promise.resolve() };
  };
  const sim = cluster.createMember(config, { program });
  sim.volume = volume;
  cluster.trace.addFault('kvd runs with --force-new-cluster');
  sim.start();
  await cluster.waitFor(() => (sim.alive ? 'kvd to force a new cluster' : undefined));
}

/** A network for a member that reuses an ID of the cluster. Its requests reach the cluster's hosts. */
class OutsideNetwork extends SimNetwork {
  readonly #inside: SimNetwork;

  constructor(cluster: SimCluster) {
    const { scheduler, random, trace, ids, config, network } = cluster;
    super(scheduler, random, trace, { initialVoters: ids, preVote: config.preVote });
    this.#inside = network;
  }

  override liveEndpoints(): Endpoint[] {
    return [...this.#inside.liveEndpoints(), ...super.liveEndpoints()];
  }

  override newcomerAt(url: string): Newcomer | undefined {
    return super.newcomerAt(url) ?? this.#inside.newcomerAt(url);
  }
}
