/**
 * Plays the operator of an application that embeds a fleet. It installs the application, or grows
 * it from a single member, and goes through a few operations and incidents under writes.
 */
import { chance, logUniform, pick, pickByWeight, pickWeighted, shuffled } from '../../cluster/random.ts';
import { genericFaults } from '../../faults/fault-types.ts';
import type { WorkloadContext, WorkloadType } from '../workload.ts';
import type { ShutdownCode } from './container.ts';
import { DeploymentChecks } from './deployment-checks.ts';
import type { Operation, OperationContext } from './operation.ts';
import { operations, routineOperations } from './operations.ts';
import { Orchestrator } from './orchestrator.ts';
import { expectZoneStatus, settled } from './settled.ts';
import { Traffic } from './traffic.ts';

/** Faults must end, because voters that keep restarting never see a grace period expire. */
const faultsPerOperationMs = 120_000;

export const deployerWorkload: WorkloadType = {
  name: 'deployer',
  testsClient: true,
  changesMembers: true,
  sizes: [3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5],
  start(context) {
    const { traffic, finished } = new Deployer(context);
    return Object.assign(traffic, { finished });
  },
};

class Deployer {
  readonly finished: Promise<void>;
  readonly #context: WorkloadContext;
  readonly #site: Orchestrator;
  readonly #code: ShutdownCode;
  readonly traffic: Traffic;
  #beforeGrowth: OperationContext['beforeGrowth'];

  constructor(context: WorkloadContext) {
    const { cluster, random } = context;
    const fleet = {
      join: ['peers'],
      voters: cluster.members.length,
      voterGraceMs: logUniform(random, 2_000, 8_000),
      listenPeerUrls: ['http://0.0.0.0:2380'],
    };
    this.#context = context;
    this.#code = { leaves: chance(random, 60), drainMs: logUniform(random, 1, 2_000), graceMs: 30_000 };
    this.#site = new Orchestrator(context, fleet, new DeploymentChecks(cluster));
    this.traffic = new Traffic(context, this.#site);
    if (chance(random, 60)) this.#injectLater(logUniform(random, 2_000, 20_000));
    this.finished = this.#operate();
    cluster.spawn(this.finished);
  }

  async #operate(): Promise<void> {
    const { scheduler, random, injector, trace, tally } = this.#context;
    const site = this.#site;
    await (chance(random, 25) ? this.#grow() : this.#install());
    const weighted = operations.map((operation) => [operation, operation.weight ?? 1] as const);
    const drawn = Array.from({ length: pick(random, [1, 1, 2, 2, 3]) }, () => pickWeighted(random, weighted));
    drawn.push(...routineOperations.filter(() => chance(random, 80)));
    const rankOf = ({ needsHealth = false }: Operation): number => Number(needsHealth);
    for (const operation of shuffled(random, drawn).sort((a, b) => rankOf(a) - rankOf(b))) {
      if (operation.needsHealth === true) injector.heal();
      if (operation.startsWithSurge !== true || chance(random, 50)) await settled(site);
      trace.addFault(`next: ${operation.name}`);
      const healing = scheduler.after(faultsPerOperationMs, () => injector.isInjecting && injector.heal());
      await operation.run({ site, random, traffic: this.traffic, code: this.#code, beforeGrowth: this.#beforeGrowth });
      healing.cancel();
      tally('operations of the deployer');
    }
    injector.heal();
    await settled(site);
    if (site.zones.length > 0) await expectZoneStatus(site, pick(random, site.containers));
    site.exposeVoters();
  }

  async #install(): Promise<void> {
    const site = this.#site;
    const count = site.fleet.voters! + pick(this.#context.random, [0, 1, 1, 2]);
    await site.ready(Array.from({ length: count }, () => site.create()));
  }

  /** Starts with a standalone member, and then follows the manual: all replicas get `cluster`. */
  async #grow(): Promise<void> {
    const { scheduler, random } = this.#context;
    const site = this.#site;
    const single = site.create({ cluster: undefined });
    await site.ready([single]);
    await scheduler.sleep(random.below(2_000));
    await site.stop(single, this.#code);
    const { volume, zone } = single.spec;
    this.#beforeGrowth = { of: volume, snapshot: await volume.clone() };
    const first = site.create({ volume, zone });
    const others = [];
    for (let count = site.fleet.voters! + random.below(2); count > 1; count--) {
      if (chance(random, 30)) await site.ready([first, ...others]);
      others.push(site.create());
    }
    await site.ready([first, ...others]);
  }

  /** The planned faults end long before the operations do, so more follow at a lower rate. */
  #injectLater(gapMs: number): void {
    const { random, injector } = this.#context;
    injector.after(random.below(2 * gapMs), () => {
      injector.inject({ type: pickByWeight(random, genericFaults), seed: random.below(2 ** 30) });
      this.#injectLater(gapMs);
    });
  }
}
