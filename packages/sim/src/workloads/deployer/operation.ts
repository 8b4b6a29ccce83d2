/** Something that an operator does to a running application, or that happens to it. */
import type { Random } from '@quorate/base';
import type { Volume } from '../../cluster/volume.ts';
import type { ShutdownCode } from './container.ts';
import type { Orchestrator } from './orchestrator.ts';
import type { Traffic } from './traffic.ts';

export interface OperationContext {
  readonly site: Orchestrator;
  readonly traffic: Traffic;
  readonly random: Random;
  /** The application's shutdown code. */
  readonly code: ShutdownCode;
  /** A snapshot of a volume from when it held the only member, if the fleet grew from one. */
  readonly beforeGrowth: { readonly of: Volume; readonly snapshot: Volume } | undefined;
}

export interface Operation {
  readonly name: string;
  /** Relative frequency, which is higher for the common and the cheap ones. Default: 1. */
  readonly weight?: number;
  /** Whether it adds a replica before it stops any, so that it may follow another immediately. */
  readonly startsWithSurge?: boolean;
  /** Whether the manual allows it only in a healthy fleet, so that no faults may accompany it. */
  readonly needsHealth?: boolean;
  run(context: OperationContext): Promise<void>;
}
