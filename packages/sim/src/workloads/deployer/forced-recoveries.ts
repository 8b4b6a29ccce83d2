/**
 * Runs `--force-new-cluster`: on the survivor of an outage, whose other voters return later, and on
 * a copy of a voter, which must have no effect on the fleet.
 */
import type { Change } from '@quorate/mvcc';
import { Member, standalonePeerUrl, storeName } from '@quorate/server';
import { standaloneTransport } from 'quorate/internal';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { Program, ProgramHost } from '../../cluster/sim-member.ts';
import { type Endpoint, type Newcomer, SimNetwork } from '../../cluster/sim-network.ts';
import type { Volume } from '../../cluster/volume.ts';
import { Container } from './container.ts';
import type { DeploymentChecks } from './deployment-checks.ts';
import type { Operation, OperationContext } from './operation.ts';
import { settled, sparesOf, votersOf } from './settled.ts';

export const forcedRecoveries: readonly Operation[] = [
  { name: 'a recovery from one voter', weight: 4, needsHealth: true, run: recoverFromOneVoter },
  { name: 'a forced copy in staging', needsHealth: true, run: forceCopy },
];

/** Follows the manual, except that the operator cannot keep the lost hosts from returning. */
async function recoverFromOneVoter(context: OperationContext): Promise<void> {
  const { site, traffic, random, code } = context;
  const { cluster, fleet } = site;
  const { scheduler, trace, network } = cluster;
  const [survivor, ...lostVoters] = shuffled(random, votersOf(site));
  const lost = [...lostVoters, ...sparesOf(site).filter(() => chance(random, 30))];
  const recovered = (): Container[] => site.containers.filter((container) => !lost.includes(container));
  const isPartition = chance(random, 60);
  trace.addFault(`${lost.map(({ sim }) => sim.name).join(', ')} ${isPartition ? 'are cut off' : 'lose power'}`);
  const repair = isPartition ? site.partition(lost) : site.powerOff(lost);
  for (const container of lost) traffic.stale.add(container);
  await scheduler.sleep(logUniform(random, 500, 2 * fleet.voterGraceMs!));

  await site.stop(survivor!, { ...code, leaves: false });
  await forceNewCluster(cluster, survivor!.spec.volume, (member, replayed) => site.checks.recovered(member, replayed));
  site.create(survivor!.spec);
  if (chance(random, 75)) {
    while (recovered().length < fleet.voters!) site.create();
    await settled(site, recovered());
  }
  await traffic.expectService(recovered());
  await haveReported(cluster, recovered());

  const stopped = chance(random, 40) ? shuffled(random, recovered()) : [];
  const restarts = stopped.map((container) => site.powerOff([container]));
  trace.addFault(`the lost hosts return${stopped.length > 0 ? ', and the others restart one by one' : ''}`);
  repair();
  for (const restart of restarts) {
    await scheduler.sleep(logUniform(random, 200, 6_000));
    restart();
  }
  await site.ready(recovered());
  await cluster.waitFor(() => {
    const stale = lost.find(({ db, sim }) => !db || network.branches.isSuperseded(sim.running?.identity.memberId));
    return stale && `${stale.sim.name} to leave the superseded cluster`;
  });
  await settled(site);
  traffic.stale.clear();
  await traffic.expectService(site.containers);
  for (const { sim } of lostVoters) {
    const kept = await Promise.all(
      ['superseded', 'replaced'].map((kind) => sim.backends.exists(`${storeName}.${kind}`)),
    );
    if (!kept.includes(true)) throw new Error(`${sim.name} has not kept its data`);
  }
  await settled(site);
  for (const spare of sparesOf(site).slice(1)) await site.destroy(spare, code);
}

/** A spare learns of a recovery from the response to its report, which can come after its first calls. */
async function haveReported(cluster: SimCluster, replicas: readonly Container[]): Promise<void> {
  await cluster.retry('the reports of the recovered replicas', async () => {
    const status = await replicas[0]!.db?.cluster.fleetStatus().catch(() => undefined);
    const isListed = ({ sim }: Container): boolean =>
      status?.replicas.some(({ peerURLs }) => peerURLs.includes(sim.url)) === true;
    return replicas.every(isListed) ? { response: status } : { error: 'timeout' };
  });
  // Time to record the response on the slowest disk.
  await cluster.scheduler.sleep(1_000);
}

/** The copy has the options of production, so its `join` leads there, but not the other way. */
async function forceCopy({ site, traffic, random, code }: OperationContext): Promise<void> {
  const { cluster, fleet } = site;
  const original = pick(random, votersOf(site));
  await site.stop(original, { ...code, leaves: false });
  const volume = await original.spec.volume.clone();
  await forceNewCluster(cluster, volume, () => {});
  // While the original is down, nothing tells the copy that it is one.
  site.create(original.spec, chance(random, 50) ? logUniform(random, 100, 4_000) : 0);
  const network = new OutsideNetwork(cluster);
  const copy = new Container({ address: 'staging', volume, cluster: fleet, isScript: true, network }, site);
  cluster.trace.addFault(`a forced copy of ${original.sim.name} starts in staging`);
  for (let starts = 1 + random.below(3); starts > 0; starts--) {
    copy.start();
    await cluster.scheduler.sleep(logUniform(random, 1_000, 6_000));
  }
  await traffic.expectService(site.containers);
  await copy.terminate({ ...code, leaves: false });
}

/** Runs kvd with its default settings on `volume`, and stops it once it is ready. */
async function forceNewCluster(
  cluster: SimCluster,
  volume: Volume,
  onReady: DeploymentChecks['recovered'],
): Promise<void> {
  const config = { ...cluster.configOf('default', standalonePeerUrl), forceNewCluster: true };
  const run = async (host: ProgramHost): Promise<void> => {
    const replayed = new Map<number, readonly Change[]>();
    const member = await Member.start(config, {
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
