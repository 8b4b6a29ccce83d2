/** The base of workloads that send their requests straight to the members. */
import { pick } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import type { Workload, WorkloadContext } from './workload.ts';

export abstract class BaseWorkload implements Workload {
  isHealed = false;
  protected isStopped = false;
  protected readonly context: WorkloadContext;

  constructor(context: WorkloadContext) {
    this.context = context;
  }

  healed(_members: readonly SimMember[]): void {
    this.isHealed = true;
  }

  stop(): void {
    this.isStopped = true;
  }

  /** Declares a rare path that at least `percentMin` of this workload's seeds reach. */
  protected sometimes(name: string, percentMin: number): MarkReached {
    return this.context.cluster.sometimes.declare(name, percentMin);
  }

  protected randomMember(): SimMember {
    return pick(this.context.random, this.context.cluster.members);
  }
}

/** Creates a workload whose `run` method does its work in the background. */
export function launch(
  Type: new (context: WorkloadContext) => Workload & { run(): Promise<void> },
  context: WorkloadContext,
): Workload {
  const workload = new Type(context);
  context.cluster.spawn(workload.run());
  return workload;
}
