/** The topology in which each application has its own process and a `Client` for all members or their balancers. */
import { describeMessageFaults, drawMessageFaults, jitter, type MessageFaults } from '../../apps/message-faults.ts';
import type { SimApp } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { chance, pick } from '../../cluster/random.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import { linksBetween } from '../../cluster/sim-network.ts';
import { namesOf } from '../../faults/network-faults.ts';
import type { WorkloadContext } from '../workload.ts';
import { credentialsOf } from './authentication.ts';
import { calmDelays, calmOf } from './calm.ts';
import { ProductTimers } from './product-timers.ts';
import type { Role, Topology } from './topology.ts';

/** The applications of one workload. */
export class RemoteClients implements Topology {
  readonly isRemote = true;
  readonly usesRequestIds = true;
  readonly downtimeMs = 0;
  isHealthy = false;
  readonly #context: WorkloadContext;
  readonly #apps: SimApp[] = [];
  /** These last throughout the fault phase. */
  readonly #messageFaults: MessageFaults;

  constructor(context: WorkloadContext, workload: string) {
    this.#context = context;
    // Dense faults keep a recipe from reaching the states that take many steps to build.
    const hasFaults = calmOf(context.cluster) === undefined && chance(context.random, 70);
    this.#messageFaults = hasFaults ? drawMessageFaults(context.random) : calmDelays;
    context.trace.addFault(`of the messages of ${workload}, ${describeMessageFaults(this.#messageFaults)}`);
  }

  run({ name, isReliable, main }: Role): void {
    const { cluster, random } = this.#context;
    const options = { dialTimeoutMs: pick(random, [500, 2_000]), ...credentialsOf(cluster) };
    const app: SimApp = appsOf(cluster).add({
      name,
      isReliable,
      main: async ({ connect, clock, process: simProcess, id }) => {
        const timers = new ProductTimers(clock);
        const db = connect({ ...options, clock: timers.clock });
        await main({ app, process: simProcess, id, db, clock, timers, isClosing: () => false });
        // The process lives on, so that whatever its client leaks stays visible.
        await new Promise(() => {});
      },
    });
    if (!isReliable) app.messageFaults = this.#messageFaults;
    this.#apps.push(app);
  }

  /**
   * Clients must make progress whether or not they can reach the members outside the quorum. Short
   * delays continue: a race that leaves a client stuck now is not hidden by a later fault.
   */
  healed(members: readonly SimMember[]): void {
    const { cluster, random } = this.#context;
    const others = cluster.members.filter((member) => !members.includes(member));
    this.isHealthy = others.length === 0;
    for (const app of this.#apps) {
      app.heal();
      if (app.isTarget) app.messageFaults = jitter;
    }
    if (this.isHealthy) return;
    // Unlike a real budget, a tiny one can hold up the probe on a client's new connection indefinitely.
    const hasTinyBudget = cluster.onBudget !== undefined;
    if (hasTinyBudget || chance(random, 10)) this.#cutFromClients(others);
    else if (chance(random, 70)) this.#cutFromPeers(others);
  }

  stop(): void {
    for (const app of this.#apps) app.heal();
  }

  #cutFromClients(members: readonly SimMember[]): void {
    const { random, trace } = this.#context;
    const names = members.map(({ name }) => name);
    trace.addFault(`clients can no longer reach ${namesOf(members)}`);
    for (const app of this.#apps) {
      app.cut(Number.POSITIVE_INFINITY, names);
      if (chance(random, 85)) app.resetConnections();
    }
  }

  /** Isolates members, with the calls and streams that they are serving, until all faults end. */
  #cutFromPeers(members: readonly SimMember[]): void {
    const { cluster, injector, trace } = this.#context;
    trace.addFault(`only clients can still reach ${namesOf(members)}`);
    injector.disturb(linksBetween(members, cluster.members), { isCut: true }, Number.POSITIVE_INFINITY);
  }
}
