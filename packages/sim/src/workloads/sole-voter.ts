/**
 * Grows one member to three and shrinks it back, while all members read densely. A sole voter reads
 * locally, so it must stop doing that before another member can lead without it.
 */
import { logUniform, pick } from '../cluster/random.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import { leaderFaults } from '../faults/compound-faults.ts';
import { holderFaults } from '../faults/read-lease-faults.ts';
import { LocalReaders } from './local-reads.ts';
import { Operator } from './membership.ts';
import type { Workload, WorkloadContext, WorkloadType } from './workload.ts';

export const soleVoterWorkload: WorkloadType = {
  name: 'sole-voter',
  percent: 8,
  changesMembers: true,
  sizes: [1],
  // It runs the readers of `local-reads` itself, and some seeds give the members read leases.
  excludes: ['local-reads', 'clock-jump'],
  faults: [...leaderFaults, ...holderFaults],
  // The strict check would delay each addition by five seconds.
  settings: () => ({ strictReconfigCheck: false, maxLearners: 2 }),
  start: (context) => new GrowAndShrink(context),
};

class GrowAndShrink implements Workload {
  readonly #context: WorkloadContext;
  readonly #readers: LocalReaders;
  readonly #operator: Operator;
  readonly #readLocally: MarkReached;

  constructor(context: WorkloadContext) {
    const { sometimes } = context.cluster;
    this.#context = context;
    this.#readLocally = sometimes.declare('sole voter: a read is local after growing to three and shrinking back', 40);
    this.#readers = new LocalReaders(context);
    this.#operator = new Operator(context, () => this.#run());
  }

  healed(): void {
    this.#operator.healed();
  }

  waitingFor(): string | undefined {
    return this.#operator.waitingFor();
  }

  stop(): void {
    this.#readers.stop();
  }

  probe(): Promise<void> {
    return this.#readers.probe();
  }

  check(): Promise<string[]> {
    return this.#operator.check();
  }

  async #run(): Promise<void> {
    const { cluster, scheduler, random } = this.#context;
    const { members } = cluster;
    const restMs = logUniform(random, 50, 1_000);
    const rest = () => scheduler.sleep(random.below(restMs));
    await rest();
    const removable = () => members.filter((member) => this.#operator.isRemovable(member));
    do {
      for (; members.length < 3; await rest()) await this.#operator.add();
      for (; removable().length > 0; await rest()) await this.#operator.remove(pick(random, removable()));
      this.#readLocally(members.length === 1 && this.#readers.readsLocally(members[0]!));
      await rest();
    } while (!this.#operator.isHealed);
    this.#readers.stop();
  }
}
