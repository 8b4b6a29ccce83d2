/** Helpers for the tests of all packages. Not part of the published package. */
export { countFault, type FaultCounts, takeFaultCounts } from './fault-counts.ts';
export { fillThreadPool } from './full-pool.ts';
export { fuzz, fuzzing } from './fuzz.ts';
export { ManualClock, settled } from './manual-clock.ts';
export { applyEdits, type Edit, edits, type MutationOptions, mutated } from './mutations.ts';
export { freePort, freePorts, freeUrl, Ports } from './ports.ts';
export { findProgram, findPrograms, type Needs, needs, optional } from './programs.ts';
export { realClock } from './real-clock.ts';
export { scaled, testScale, testSeed } from './seed-and-scale.ts';
