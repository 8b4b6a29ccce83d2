/** Metrics of a runner and of its group. */
import type { Counter, Meter } from '@quorate/base';
import type { StandbyChange } from '../member-options.ts';
import type { StandbyCondition, StandbyStatus } from '../status.ts';

interface ObservedMember {
  readonly group: string;
  readonly name: string;
  readonly status: StandbyStatus | undefined;
}

/** A record instead of an array, so that omitting a condition is a compile error. */
const conditions: Readonly<Record<StandbyCondition, true>> = {
  active: true,
  standby: true,
  draining: true,
  drained: true,
  blocked: true,
  failing: true,
  'other realm': true,
  'cannot write': true,
  stopped: true,
  unavailable: true,
};

export class RunnerMetrics {
  readonly #changes: Counter;
  readonly #failures: Counter;
  readonly #restarts: Counter;
  #isActive = false;
  #token = 0;

  constructor(meter: Meter, member: ObservedMember) {
    const labels = { group: member.group, member: member.name };
    const count = (name: string, help: string): Counter => meter.counter({ name, help, labels });
    const observe = (name: string, help: string, read: () => number): void =>
      meter.observedGauge({ name, help, labels }, read);
    this.#changes = count(
      'standby_role_changes_total',
      'Number of times this member became active or stopped being active.',
    );
    this.#failures = count(
      'standby_program_failures_total',
      'Number of times the program exited or failed its health check.',
    );
    this.#restarts = count('standby_restarts_total', 'Number of local step restarts.');
    observe('standby_active', 'Whether this member is active.', () => Number(this.#isActive));
    observe('standby_token', 'Fencing token of the current or most recent role.', () => this.#token);
    observe('standby_free_roles', 'Number of vacant roles in the group.', () => freeRoles(member.status));
    for (const condition of Object.keys(conditions)) {
      const help = 'Number of group members by condition.';
      meter.observedGauge({ name: 'standby_members', help, labels: { ...labels, condition } }, () =>
        countOf(member.status, condition),
      );
    }
  }

  changed({ role, token }: StandbyChange): void {
    const isActive = role === 'active';
    if (isActive !== this.#isActive) this.#changes.add();
    this.#isActive = isActive;
    this.#token = token ?? this.#token;
  }

  failed(): void {
    this.#failures.add();
  }

  restarted(): void {
    this.#restarts.add();
  }
}

function freeRoles(status: StandbyStatus | undefined): number {
  return status?.slots.filter(({ active }) => active === undefined).length ?? 0;
}

function countOf(status: StandbyStatus | undefined, condition: string): number {
  return status?.members.filter((member) => member.condition === condition).length ?? 0;
}
