/** The table of all fault types, from which each seed draws a subset. */
import { cloggedLinks } from './clogged-links.ts';
import { compoundFaults } from './compound-faults.ts';
import { diskFaults } from './disk-faults.ts';
import type { FaultType } from './injector.ts';
import { networkFaults } from './network-faults.ts';
import { operatorActions } from './operator-actions.ts';
import { processFaults } from './process-faults.ts';

export const faultTypes: readonly FaultType[] = [
  ...processFaults,
  ...networkFaults,
  cloggedLinks,
  ...diskFaults,
  ...operatorActions,
  ...compoundFaults,
];
