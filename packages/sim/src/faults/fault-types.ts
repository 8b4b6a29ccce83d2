/** The table of all fault types, from which each seed draws a subset. */
import { compoundFaults } from './compound-faults.ts';
import { diskFaults } from './disk-faults.ts';
import type { FaultType } from './injector.ts';
import { cloggedLinks, networkFaults } from './network-faults.ts';
import { operatorActions } from './operator-actions.ts';
import { processFaults } from './process-faults.ts';

/** The faults of hosts and links, for workloads that inject more than planned. */
export const genericFaults: readonly FaultType[] = [...processFaults, ...networkFaults];

export const faultTypes: readonly FaultType[] = [
  ...genericFaults,
  cloggedLinks,
  ...diskFaults,
  ...operatorActions,
  ...compoundFaults,
];
