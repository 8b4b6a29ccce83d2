/** Checks the effects and results of an operator's calls against the stored state of a group. */
import { isDeepStrictEqual } from 'node:util';
import type { StandbyGroupSummary, StandbyStatus } from '@quorate/standby';
import { conditionOf } from './rules.ts';
import type { StoredGroup, StoredSettings, Term } from './stored-group.ts';

/** Lists the settings as facts, such as `actives=2`, `drained a` and `resumed b`. */
export function factsOf({ drained, ...settings }: Partial<StoredSettings>, hosts: readonly string[] = []): string[] {
  return [
    ...Object.entries(settings).map(([name, value]) => `${name}=${value}`),
    ...hosts.map((host) => `${drained?.includes(host) ? 'drained' : 'resumed'} ${host}`),
  ];
}

/** Every change of the settings must come from a call that is pending or has an unknown outcome. */
export function checkSettings(
  group: StoredGroup,
  before: StoredSettings,
  requested: readonly string[],
): string | undefined {
  const hosts = [...group.options.keys()];
  const known = [...factsOf(before, hosts), ...requested];
  const unexpected = factsOf(group.settings, hosts).find((fact) => !known.includes(fact));
  return unexpected && `the settings change to ${unexpected}, which was not requested`;
}

export function checkStatus(group: StoredGroup, { slots, members }: StandbyStatus): string | undefined {
  const reported = {
    slots: slots.map(({ slot, active, token, address }) => [slot, active, token, address]),
    members: members.map(({ name, condition }) => [name, condition]),
  };
  const expected = {
    slots: slotsOf(group).map(({ slot, holder }) => [slot, holder?.name, holder?.token, holder && `${holder.name}:80`]),
    members: namesOf(group).map((name) => [name, conditionOf(group, name)]),
  };
  if (isDeepStrictEqual(reported, expected)) return undefined;
  return `the status is ${JSON.stringify(reported)} instead of ${JSON.stringify(expected)}`;
}

export function checkSummary(group: StoredGroup, { level }: Pick<StandbyGroupSummary, 'level'>): string | undefined {
  const names = namesOf(group);
  const conditions = names.map((name) => conditionOf(group, name));
  const hasProblem =
    !conditions.includes('standby') ||
    conditions.some((condition) => ['failing', 'cannot write', 'unavailable'].includes(condition)) ||
    // While a member is present, a late heartbeat can leave its last record out of date.
    names.some((name, i) => conditions[i] === 'stopped' && group.lastBlocked.has(name)) ||
    group.holders.some(({ name }) => !group.writers.has(name));
  const hasVacancy = slotsOf(group).some(({ holder }) => holder === undefined);
  const expected = hasVacancy || conditions.includes('blocked') ? 'critical' : hasProblem ? 'warning' : 'ok';
  return names.length === 0 || level === expected ? undefined : `the overview shows ${level} instead of ${expected}`;
}

/** Checks that a group without faults has kept all members and their heartbeats since `sinceMs`. */
export function checkIdle({ options, members, writers }: StoredGroup, sinceMs: number): string | undefined {
  const lost = [...options.keys()].find(
    (name) => !writers.has(name) || (members.get(name)?.joinedMs ?? Number.POSITIVE_INFINITY) > sinceMs,
  );
  return lost && `${lost} loses its registration or its heartbeat without a fault`;
}

/** Checks whether a member held a role at some time since `sinceMs`. */
export function wasActive({ terms }: StoredGroup, name: string, sinceMs: number): boolean {
  return [...terms.values()].some((term) => term.name === name && (term.endedMs ?? sinceMs) >= sinceMs);
}

/** Checks whether a member has held the same role ever since `sinceMs`. */
export function stayedActive(group: StoredGroup, name: string, sinceMs: number): boolean {
  return (group.termOf(name)?.acquiredMs ?? sinceMs) < sinceMs;
}

function slotsOf({ slots, settings }: StoredGroup): { slot: number; holder: Term | undefined }[] {
  return slots.flatMap(({ holder }, slot) => (slot < settings.actives || holder ? [{ slot, holder }] : []));
}

function namesOf({ members, hasLeft }: StoredGroup): string[] {
  return [...new Set([...members.keys(), ...hasLeft.keys()])].sort();
}
