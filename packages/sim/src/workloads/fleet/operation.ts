/** Something that an operator does to a running fleet, or that happens to it. */
import type { Fleet } from './fleet.ts';

export interface Operation {
  readonly name: string;
  /** Relative frequency, which is higher for the common and the cheap ones. */
  readonly weight: number;
  /** Whether it adds a replica before it stops any, so that it may follow another immediately. */
  readonly startsWithSurge?: boolean;
  /** Whether the manual allows it only in a healthy fleet, so that no faults may accompany it. */
  readonly needsHealth?: boolean;
  /** Whether faults may add replicas and remove them for good while it runs. They always may afterward. */
  readonly allowsResizing?: boolean;
  /** Starts with a settled fleet. After it resolves, the fleet must settle again without intervention. */
  run(fleet: Fleet): Promise<void>;
}

/** Runs an operation, which may be a step of another. */
export async function perform(fleet: Fleet, operation: Operation): Promise<void> {
  fleet.cluster.trace.addFault(`next: ${operation.name}`);
  fleet.mayResize = operation.allowsResizing === true;
  await operation.run(fleet);
  fleet.mayResize = true;
  fleet.context.tally('operations of the deployer');
}
