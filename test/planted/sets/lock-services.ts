/** Planted bugs in the Lock and Election services. They were written together with their workload. */
import { fromMutant, type PlantedBug } from '../planted-bug.ts';

export const bugs: readonly PlantedBug[] = [
  fromMutant('retried-lock-call-has-two-holders', 'safety', 'the Lock service of 0.11.0'),
  fromMutant('late-lock-call-deletes-returned-key', 'safety', 'the Lock service of 0.11.0'),
  fromMutant('canceled-lock-call-keeps-its-key', 'liveness', 'the cleanup of the Lock service'),
];
