/**
 * Deterministic simulation testing: runs your code against a cluster on virtual time, while members
 * and your own processes crash, pause and are partitioned. It also has a factory for the jobs of
 * unit tests.
 *
 * @module testing
 */
export { type MockJob, type MockJobMembers, mockJob } from './mock-job.ts';
export type { FaultKind, Faults, ProcessContext, RunContext, Service, SimulateOptions } from './simulate/options.ts';
export { SimulationError, type SimulationReport, simulate } from './simulate/simulate.ts';
