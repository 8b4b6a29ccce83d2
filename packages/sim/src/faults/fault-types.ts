/** The table of all fault types, from which each seed draws a subset. */
import { compoundFaults } from './compound-faults.ts';
import { diskFaults } from './disk-faults.ts';
import type { FaultType } from './injector.ts';
import { cloggedLinks, networkFaults } from './network-faults.ts';
import { operatorActions } from './operator-actions.ts';
import { processFaults } from './process-faults.ts';

/** The faults of hosts and links with their weights, for workloads that inject more than planned. */
export const genericFaults: readonly (readonly [FaultType, number])[] = [...processFaults, ...networkFaults].map(
  (type) => [type, type.weight],
);

export const faultTypes: readonly FaultType[] = [
  ...processFaults,
  ...networkFaults,
  cloggedLinks,
  ...diskFaults,
  ...operatorActions,
  ...compoundFaults,
];
