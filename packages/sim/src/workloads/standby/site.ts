/** The state that the members, the operator and the faults of the standby workload share. */
import type { Random } from '@quorate/base';
import type { Change } from '@quorate/mvcc';
import { KeyValue } from '@quorate/proto';
import type { StandbyMemberOptions } from '@quorate/standby';
import type { WorkloadContext } from '../workload.ts';
import { DeadlineChecks } from './checks/deadline-checks.ts';
import type { PolicyChecks } from './checks/policy-checks.ts';
import { SafetyChecks } from './checks/safety-checks.ts';
import { StoredGroup } from './checks/stored-group.ts';

/** A group with its checks. */
export interface Group {
  readonly stored: StoredGroup;
  readonly safety: SafetyChecks;
  readonly deadlines: DeadlineChecks;
  /** Set while the cluster is known to be healthy. */
  policy?: PolicyChecks | undefined;
  /** Reports the result of a check, unless that is undefined. */
  readonly fail: (violation: string | undefined) => void;
}

/** The rare paths, each with a lower bound on the percentage of the seeds that reach it. */
const rarePaths = {
  'a role is acquired after a lease expired': 20,
  'a role moves by switchover': 10,
  'a role moves by drain': 10,
  'a role fails back': 5,
  'a spare steps down': 2,
  'a role moves for a placement rule': 10,
  'a role moves after a program failure': 20,
  'a target waits for a colocated group': 2,
  'a step is restarted locally': 10,
  'a monitor fails': 10,
  'a step is killed after its stop timeout': 10,
  'a guard stops a program whose lease is expiring': 20,
  'a guard outlives its runner while active': 10,
  'a guard dies while active': 10,
  "the dead man's switch undoes a step": 5,
  'a failed undo command is retried': 10,
  'a host keeps its role for an undo command': 5,
  'an undo command is given up': 2,
  'a host keeps state that it could not save': 2,
  'a watchdog resets a host': 2,
  'a state is restored': 20,
  'a stale token is fenced off': 2,
  'a live lease is revoked': 10,
  'a member leaves gracefully while active': 10,
  'a host is drained from all groups': 5,
  'a role moves to another lease': 10,
  'a transaction arrives late': 10,
  'a heartbeat is revoked': 10,
};

export type RarePath = keyof typeof rarePaths;

export class Site {
  readonly context: WorkloadContext;
  readonly random: Random;
  readonly groups: Map<string, Group> = new Map();
  readonly stored: Map<string, StoredGroup> = new Map();
  /**
   * In `faults`, anything may fail. In `recovery`, nothing does. In `calm`, the cluster is healthy
   * and only hosts have faults. In `idle`, nothing happens for a long time.
   */
  phase: 'faults' | 'recovery' | 'calm' | 'idle' | 'over' = 'faults';
  /** When the hosts' faults end, which is shortly before the end of `calm`. */
  faultsEndMs: number = Number.POSITIVE_INFINITY;
  /** Called at each step of a role change on a host, which is a good moment for a fault. */
  onTransition: ((group: string, host: string) => void) | undefined;
  /** Called when the key of one of a group's roles has been written or deleted. */
  onRoleChange: ((group: string) => void) | undefined;
  /** Called with the previous settings when those of a group have been written. */
  onSettings: ((group: Group, before: StoredGroup['settings']) => void) | undefined;
  readonly #paths = new Map<string, () => void>();

  constructor(context: WorkloadContext) {
    this.context = context;
    this.random = context.random;
    for (const [path, percent] of Object.entries(rarePaths))
      this.#paths.set(path, context.cluster.sometimes.declare(`standby: ${path}`, percent));
    context.cluster.truth.onRecorded((changes) => this.#recorded(changes));
  }

  get nowMs(): number {
    return this.context.scheduler.nowMs;
  }

  /** Whether programs may misbehave and hosts may fail. */
  get hasFaults(): boolean {
    return this.phase === 'faults' || (this.phase === 'calm' && this.nowMs < this.faultsEndMs);
  }

  addGroup(name: string, members: readonly StandbyMemberOptions[]): Group {
    const stored = new StoredGroup(name, members);
    const fail: Group['fail'] = (violation) =>
      this.context.scheduler.report(violation && `standby: in ${name}, ${violation}`);
    const safety = new SafetyChecks(stored, fail);
    const group = { stored, safety, deadlines: new DeadlineChecks(stored, safety, fail), fail };
    this.groups.set(name, group);
    this.stored.set(name, stored);
    return group;
  }

  reached(path: RarePath): void {
    this.#paths.get(path)!();
  }

  check(): void {
    for (const { safety, deadlines, policy } of this.groups.values()) {
      safety.check();
      deadlines.check(this.nowMs, (lease) => this.#leaseLeftMs(lease));
      policy?.check(this.nowMs);
    }
  }

  #leaseLeftMs(lease: bigint): number | undefined {
    const { cluster } = this.context;
    const leases = cluster.leader()?.serving?.state.leases;
    if (leases?.has(lease) !== true) return undefined;
    // A deposed leader does not see renewals, and the remaining time is rounded down.
    const isCurrent = cluster.members.length === 1 || this.phase === 'calm';
    return 1_000 * Math.min(leases.ttlOf(lease), isCurrent ? leases.remainingOf(lease) + 1 : Number.POSITIVE_INFINITY);
  }

  #recorded(changes: readonly Change[]): void {
    let isRelevant = false;
    for (const { type, key: fullKey, record } of changes) {
      const [prefix, name = '', ...rest] = fullKey.split('/');
      const group = prefix === 'standby' ? this.groups.get(name) : undefined;
      if (group === undefined) continue;
      const change = { key: rest.join('/'), record: type === 'put' ? KeyValue.decode(record) : undefined };
      const { settings } = group.stored;
      const slot = rest[0] === 'active' ? group.stored.slots[Number(rest[1])] : undefined;
      const previous = slot?.latest;
      const previousLease = previous?.lease;
      group.safety.changing(change);
      group.stored.apply(change, this.nowMs);
      isRelevant = true;
      if (rest[0] !== 'known') this.context.trace.add(`${name}/${change.key} ${describe(change.record)}`);
      if (change.key === 'settings') this.onSettings?.(group, settings);
      if (slot !== undefined) this.onRoleChange?.(name);
      const hasMoved = previous?.lease !== previousLease;
      if (hasMoved) this.reached('a role moves to another lease');
      // The holders are about to react, or are in the middle of it.
      if (hasMoved || (type === 'put' && ['settings', 'orders'].includes(rest[0]!)))
        for (const holder of group.stored.holders) this.onTransition?.(name, holder.name);
      if (slot?.holder === undefined || slot.holder === previous) continue;
      this.context.tally('standby roles acquired');
      if (previous !== undefined && previous.releasedMs === undefined)
        this.reached('a role is acquired after a lease expired');
      this.onTransition?.(name, slot.holder.name);
    }
    if (isRelevant) this.check();
  }
}

/** Omits the fields that never change or only tell the time. */
function describe(record: KeyValue | undefined): string {
  if (record === undefined) return 'is deleted';
  const noise = /"(address|since|at|servesBelow)":("[^"]*"|\w+),?|"/g;
  return `= ${record.value.toString().replace(noise, '')} (created at ${record.createRevision})`;
}
