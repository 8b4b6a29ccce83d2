/**
 * Builds the applier chain in etcd's order. From the outside in: metrics, deduplication, alarms,
 * authorization and the backend applier.
 */
import type { Clock, Meter } from '@quorate/base';
import { AlarmGuard } from './alarm-guard.ts';
import { AuthApplier, type AuthApplierOptions } from './auth-applier.ts';
import { BackendApplier, type ReplicatedState } from './backend-applier.ts';
import { Deduplicator, type DeduplicatorOptions } from './deduplicator.ts';
import { MeteredApplier } from './metered-applier.ts';

/**
 * Returns the chain that applies requests to `state`, splitting long ones into steps of about
 * `keysMax` keys. `clock` and `meter` are only used for metrics.
 */
export function buildApplyChain(
  state: ReplicatedState & AuthApplierOptions & DeduplicatorOptions,
  clock: Clock,
  meter: Meter,
  keysMax?: number,
): MeteredApplier {
  const allowed = new AuthApplier(new BackendApplier(state, keysMax), state);
  return new MeteredApplier(new Deduplicator(new AlarmGuard(allowed, state.alarms), state), clock, meter);
}
