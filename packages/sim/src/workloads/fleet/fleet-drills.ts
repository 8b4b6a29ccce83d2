/**
 * Takes a healthy fleet through the transitions that the manual describes, often with a crash in the
 * middle. A fault stays in place until the fleet has dealt with it, so its end cannot hide a replica
 * that is stuck.
 */
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import { assertNoViolations } from '../../cluster/sim-cluster.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import type { MarkReached } from '../../cluster/sometimes.ts';
import { ServiceCheck, serviceMsMax } from '../topology/service-check.ts';
import type { WorkloadContext } from '../workload.ts';
import type { ReplicaHost } from './replica-host.ts';
import { checkSpares, expectStatus, unsettled } from './settled-fleet.ts';
import type { HostOptions, SimFleet } from './sim-fleet.ts';

/** The transitions, each with the percentage of the seeds that run it. */
const shares = {
  'a voter restarts': 35,
  'a voter returns with an empty disk': 20,
  'a voter is away until it is replaced': 90,
  'a replica misses the replacement of all voters': 35,
  'new replicas start while the quorum is down': 70,
  'the processes of a host restart after leave()': 60,
};

export type FleetDrill = keyof typeof shares;

/** Longer than any drill, which ends its conditions itself. */
const foreverMs = 3_600_000;
/** Empty replicas bootstrap after listening for 1.5 s, and a few rounds of up to 2 s. */
const bootstrapMs = 6_000;

export class FleetDrills {
  readonly #context: WorkloadContext;
  readonly #fleet: SimFleet;
  readonly #service: ServiceCheck;
  readonly #reached = new Map<string, MarkReached>();
  /** Time limit for moving one seat. A crash of the leader can restart the grace period. */
  readonly #handoverMsMax: number;

  constructor(context: WorkloadContext, fleet: SimFleet) {
    const { cluster } = context;
    this.#context = context;
    this.#fleet = fleet;
    this.#service = new ServiceCheck(cluster);
    this.#handoverMsMax = 2 * fleet.settings.graceMs + serviceMsMax;
    for (const [name, percent] of Object.entries({ ...shares, 'a drill is interrupted by a crash': 30 }))
      this.#reached.set(name, cluster.sometimes.declare(`fleet: ${name}`, Math.floor(percent / 3)));
  }

  /** Runs `drills`, by default a random choice. */
  async run(drills: readonly FleetDrill[] = this.#draw()): Promise<void> {
    const { injector, trace } = this.#context;
    const fleet = this.#fleet;
    const actions: Record<FleetDrill, () => Promise<void>> = {
      'a voter restarts': () => this.#restartVoter(),
      'a voter returns with an empty disk': () => this.#loseDisk(),
      'a voter is away until it is replaced': () => this.#replaceVoter(),
      'a replica misses the replacement of all voters': () => this.#replaceAllVoters(),
      'new replicas start while the quorum is down': () => this.#startDuringOutage(),
      'the processes of a host restart after leave()': () => this.#restartAfterLeave(),
    };
    await this.#settle('before the drills');
    for (const drill of drills) {
      trace.addFault(`drill: ${drill}`);
      await actions[drill]();
      fleet.onStep = undefined;
      fleet.listed = undefined;
      injector.heal();
      await this.#settle(`after ${drill}`);
      assertNoViolations([...(await fleet.site.check()), ...(await checkSpares(fleet))]);
      this.#reached.get(drill)!();
    }
    this.#service.close();
  }

  #draw(): FleetDrill[] {
    const { random } = this.#context;
    return shuffled(random, Object.keys(shares) as FleetDrill[]).filter((drill) => chance(random, shares[drill]));
  }

  /** The invariants of the fleet report it if the voter loses its seat. */
  async #restartVoter(): Promise<void> {
    const { random, scheduler } = this.#context;
    await this.#prepare(1);
    const host = this.#pickVoter();
    if (chance(random, 50)) host.losePower();
    else for (const app of host.apps) app.close();
    await scheduler.sleep(1_000);
  }

  async #loseDisk(): Promise<void> {
    await this.#prepare(this.#context.random.below(2));
    this.#crashDuringHandover();
    this.#fleet.loseDisk(this.#pickVoter());
    await this.#waitFor(() => unsettled(this.#fleet));
  }

  async #replaceVoter(): Promise<void> {
    const { random } = this.#context;
    await this.#prepare(pick(random, [0, 1, 1, 1, 1, 2]));
    const away = chance(random, 85) ? this.#busiestVoter() : this.#pickVoter();
    this.#takeAway(away);
    const served = this.#expectService(away).then(() => this.#crashDuringHandover());
    await Promise.all([served, this.#expectAtRisk(away), this.#addHostWhileAway(away)]);
    await this.#waitForReplacement(away);
    await this.#expectService(away);
  }

  /** Adds a host as soon as a voter is gone, as an orchestrator does. */
  async #addHostWhileAway(away: ReplicaHost): Promise<void> {
    const added = this.#addHost();
    added.interruptStartup();
    await this.#waitFor(() => (added.hasJoined ? undefined : `${added.sim.name} to open`));
    if (this.#fleet.settings.voters === 3 && this.#fleet.isMember(away))
      throw new Error(`${added.sim.name} opened with an empty disk while the voter ${away.sim.name} was away`);
  }

  async #replaceAllVoters(): Promise<void> {
    const { random } = this.#context;
    const fleet = this.#fleet;
    await this.#prepare(1);
    const old = shuffled(random, fleet.voterHosts);
    const away = chance(random, 40) ? old.pop()! : fleet.hosts.find((host) => !old.includes(host))!;
    this.#takeAway(away);
    await this.#waitForReplacement(away);
    this.#crashDuringHandover();
    for (const batch of chance(random, 50) ? [old] : old.map((host) => [host])) {
      const added = batch.map(() => this.#addHost());
      await this.#waitFor(() => added.find(({ isOpen }) => !isOpen)?.sim.name.concat(' to open'));
      for (const host of batch) host.leave();
      for (let left = batch.length - 1; left >= 0; left--) {
        const leaving = (): ReplicaHost[] => fleet.hosts.filter(({ isLeaving }) => isLeaving);
        await this.#waitFor(() => leaving()[left]?.sim.name.concat(' to leave'));
      }
    }
    await this.#expectService(away);
  }

  /** The name in `join` resolves only to running hosts, of which one belongs to the cluster. */
  async #startDuringOutage(): Promise<void> {
    const { random, scheduler } = this.#context;
    const fleet = this.#fleet;
    await this.#prepare(1);
    const spare = fleet.hosts.find((host) => !fleet.voterHosts.includes(host))!;
    const survivor = chance(random, 80) ? spare : this.#pickVoter();
    for (const host of fleet.hosts.filter((one) => one !== survivor)) this.#keepDown(host);
    if (chance(random, 30)) survivor.losePower();
    // The lowest names become the initial voters, so these hosts would not need the survivor.
    const added = Array.from({ length: fleet.settings.voters }, () => this.#addHost({ sortsFirst: true }));
    fleet.listed = [survivor, ...added];
    await scheduler.sleep(bootstrapMs);
    const opened = added.find(({ hasJoined }) => hasJoined);
    if (opened !== undefined) throw new Error(`${opened.sim.name} opened while the quorum was down`);
    for (const host of added.slice(1)) fleet.removeHost(host);
  }

  /** `leave()` holds for a host for as long as any of its processes runs. */
  async #restartAfterLeave(): Promise<void> {
    const { random, scheduler, trace } = this.#context;
    const fleet = this.#fleet;
    await this.#prepare(0);
    const host = this.#addHost({ processCount: 2 });
    await this.#settle('before leave()');
    const { db, id } = pick(random, host.apps).handle!;
    let hasLeft = false;
    this.#context.cluster.spawn(db.leave().then(() => (hasLeft = true)));
    await this.#waitFor(() => (hasLeft ? undefined : `leave() to resolve on the spare ${id}`));
    for (let round = 0; round < 2; round++) {
      // The other process must have heard of it.
      await scheduler.sleep(500);
      const [owner, other] = [...host.apps].sort((a, b) => Number(b.holdsLock) - Number(a.holdsLock));
      // A restarted process then wins the takeover.
      const pauseMs = chance(random, 70) ? 1_500 : 0;
      trace.addFault(`the owner ${owner!.name} exits, and ${other!.name} pauses for ${pauseMs} ms`);
      other!.pause(pauseMs);
      if (chance(random, 50)) owner!.close();
      else owner!.crash();
      await scheduler.sleep(2_000);
      await this.#settle('after leave()');
      await expectStatus(fleet, random, 1);
    }
    fleet.removeHost(host);
  }

  /** Leaves the fleet settled with `spareCount` spares, and without absences that could cost a seat. */
  async #prepare(spareCount: number): Promise<void> {
    const fleet = this.#fleet;
    const spares = fleet.hosts.filter((host) => !fleet.voterHosts.includes(host));
    for (const host of spares.slice(spareCount)) fleet.removeHost(host);
    for (let count = spares.length; count < spareCount; count++) this.#addHost();
    await this.#settle('before a drill');
    await expectStatus(fleet, this.#context.random);
    await this.#waitFor(() => unsettled(fleet));
    // Members remember a failure for a grace period, which they count in ticks of a clock that may be slow.
    await this.#context.scheduler.sleep(1.5 * fleet.settings.graceMs);
    fleet.forgetAbsences();
  }

  async #settle(when: string): Promise<void> {
    const fleet = this.#fleet;
    await this.#waitFor(() => unsettled(fleet)?.concat(` ${when}`));
    await this.#service.expect(fleet.site.apps, when);
    await this.#waitFor(() => unsettled(fleet)?.concat(` ${when}`));
  }

  #expectService(away: ReplicaHost): Promise<void> {
    const apps = this.#fleet.site.apps.filter(({ host }) => host !== away);
    return this.#service.expect(apps, `while ${away.sim.name} is away`);
  }

  async #expectAtRisk(away: ReplicaHost): Promise<void> {
    const { cluster, random } = this.#context;
    const others = this.#fleet.site.apps.filter(({ host }) => host !== away);
    const { db, id } = pick(random, others).handle!;
    const fetched = db.cluster.fleetStatus().catch(() => undefined);
    const status = await cluster.within(1_000, fetched);
    if (status === undefined || 'error' in status || status.seats > 3 || !status.canLoseVoter) return;
    if (status.replicas.some(({ name, role }) => name === away.sim.name && role === 'voter'))
      throw new Error(`${id} reports that a voter may be stopped while ${away.sim.name} is away`);
  }

  #waitForReplacement(away: ReplicaHost): Promise<void> {
    const fleet = this.#fleet;
    const isReplaced = (): boolean => !fleet.isMember(away) && fleet.voterHosts.length === fleet.settings.voters;
    return this.#waitFor(() => (isReplaced() ? undefined : `a spare to replace ${away.sim.name}`));
  }

  #waitFor(missing: () => string | undefined): Promise<void> {
    const { cluster } = this.#context;
    // A new voter first needs a snapshot, which some seeds send very slowly.
    const { snapshotBytesPerSecond } = cluster.config;
    const sizeBytes = cluster.leader()?.serving?.state.backend.sizeInUseBytes() ?? 0;
    const snapshotMs = snapshotBytesPerSecond > 0 ? Math.ceil((1_000 * sizeBytes) / snapshotBytesPerSecond) : 0;
    return cluster.waitFor(missing, this.#handoverMsMax + snapshotMs);
  }

  /** Stops a host, or partitions it from all others or only from the present voters. */
  #takeAway(host: ReplicaHost): void {
    const { cluster, injector, random, trace } = this.#context;
    const { hosts, voterHosts } = this.#fleet;
    if (chance(random, 20)) return void this.#keepDown(host);
    // Without pre-vote, a voter that still reaches a learner can depose each leader.
    const isPartial = voterHosts.includes(host) && cluster.config.preVote && chance(random, 85);
    trace.addFault(`${host.sim.name} is partitioned from ${isPartial ? 'the voters' : 'all hosts'}`);
    const others = (): SimMember[] => (isPartial ? voterHosts : hosts).map(({ sim }) => sim);
    injector.hold({ members: [], apply: () => cluster.network.partition([host.sim], others()) }, foreverMs);
  }

  #keepDown(host: ReplicaHost): void {
    const { injector, trace } = this.#context;
    trace.addFault(`${host.sim.name} loses power and stays down`);
    host.losePower();
    injector.impose(host.sim, { isDown: true }, foreverMs);
  }

  #addHost(options?: HostOptions): ReplicaHost {
    const host = this.#fleet.addHost(options);
    // Any new condition makes the injector extend the partitions to the new host.
    this.#context.injector.hold({ members: [] }, 0);
    return host;
  }

  /** In half of the drills, crashes the leader or another host soon after a step of a handover. */
  #crashDuringHandover(): void {
    const { cluster, random, scheduler, trace } = this.#context;
    const fleet = this.#fleet;
    let stepsLeft = chance(random, 50) ? random.below(4) : -1;
    const crash = (): void => {
      if (fleet.onStep !== onStep) return;
      const victim = (chance(random, 60) ? cluster.leader() : undefined) ?? pick(random, fleet.hosts).sim;
      trace.addFault(`${victim.name} crashes`);
      victim.crash('process');
      this.#reached.get('a drill is interrupted by a crash')!();
    };
    const onStep = (): void => {
      if (stepsLeft-- === 0) scheduler.after(logUniform(random, 1, 100), crash);
    };
    fleet.onStep = onStep;
  }

  /** Returns the voter with the most connections of spares, not counting each replica's reports to the leader. */
  #busiestVoter(): ReplicaHost {
    const { cluster, hosts, voterHosts, site } = this.#fleet;
    const loadOf = ({ sim }: ReplicaHost): number =>
      (site.ports.get(sim.url)?.connectionCount ?? 0) - (sim === cluster.leader() ? hosts.length - 1 : 0);
    return shuffled(this.#context.random, voterHosts).sort((a, b) => loadOf(b) - loadOf(a))[0]!;
  }

  #pickVoter(): ReplicaHost {
    return pick(this.#context.random, this.#fleet.voterHosts);
  }
}
