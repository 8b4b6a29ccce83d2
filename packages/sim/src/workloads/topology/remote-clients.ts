/** The topology in which each application has its own process and a `Client` for all members. */
import { describeMessageFaults, drawMessageFaults, jitter, type MessageFaults } from '../../apps/message-faults.ts';
import type { SimApp } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { chance, pick } from '../../cluster/random.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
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
   * Also makes the members outside the quorum unreachable, so that clients must fail over. A watch
   * on a reachable member without a leader waits, as documented. Short delays continue: a race
   * that leaves a client stuck now is not hidden by a later fault.
   */
  healed(members: readonly SimMember[]): void {
    const { cluster, random } = this.#context;
    const others = cluster.members.filter((member) => !members.includes(member)).map(({ name }) => name);
    this.isHealthy = others.length === 0;
    for (const app of this.#apps) {
      app.heal();
      if (app.isTarget) app.messageFaults = jitter;
      app.cut(Number.POSITIVE_INFINITY, others);
      if (others.length > 0 && chance(random, 85)) app.resetConnections();
    }
  }

  stop(): void {
    for (const app of this.#apps) app.heal();
  }
}
