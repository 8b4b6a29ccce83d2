/** The manual's rules for eligibility, ranking and placement, applied to the stored state. */
import type { StandbyCondition } from '@quorate/standby';
import type { StoredGroup, Term } from './stored-group.ts';

export type Groups = ReadonlyMap<string, StoredGroup>;

export function servesRealm({ options, settings }: StoredGroup, name: string): boolean {
  const { realm = '', servesSubrealms = false } = options.get(name)!;
  return realm === settings.realm || (servesSubrealms && (realm === '' || settings.realm.startsWith(`${realm}/`)));
}

/** Checks colocation, anti-affinity and start order for a host. */
export function isPlaceable(groups: Groups, group: StoredGroup, name: string): boolean {
  const { beside, apart, after } = group.settings;
  const isActive = group.termOf(name) !== undefined;
  const isUp = (term: Term | undefined): boolean =>
    term !== undefined && (term.phase === undefined || (isActive && term.phase === 'starting'));
  return (
    beside.every((other) => isUp(groups.get(other)!.termOf(name))) &&
    apart.every((other) => groups.get(other)!.termOf(name) === undefined) &&
    (isActive || after.every((other) => groups.get(other)!.holders.some(isUp)))
  );
}

export function isAvailable(groups: Groups, group: StoredGroup, name: string | undefined): boolean {
  const member = name === undefined ? undefined : group.members.get(name);
  return (
    member !== undefined &&
    member.failing === undefined &&
    !group.settings.drained.includes(member.name) &&
    servesRealm(group, member.name) &&
    isPlaceable(groups, group, member.name) &&
    (group.writers.has(member.name) || group.termOf(member.name) !== undefined)
  );
}

/** Lists the members that may acquire a role. */
export function candidatesOf(groups: Groups, group: StoredGroup): string[] {
  return [...group.members.keys()].filter(
    (name) =>
      group.termOf(name) === undefined &&
      isAvailable(groups, group, name) &&
      !isAvailable(groups, group, group.options.get(name)!.spareFor),
  );
}

/** Scores the configured preference: the closest realm, then spares, then priority. */
export function preferenceOf({ options }: StoredGroup, name: string): number {
  const { realm = '', spareFor, priority = 0 } = options.get(name)!;
  return 100 * realm.length + (spareFor === undefined ? 0 : 10) + priority;
}

/** Scores a candidate: the fewest failures, then preference, then spread. */
export function rankOf(groups: Groups, group: StoredGroup, name: string): number {
  const load = group.settings.fewest.filter((other) => groups.get(other)!.termOf(name) !== undefined).length;
  return -100_000 * group.members.get(name)!.failures + 10 * preferenceOf(group, name) - load;
}

export function conditionOf(group: StoredGroup, name: string): StandbyCondition {
  const member = group.members.get(name);
  const isDrained = group.settings.drained.includes(name);
  if (member === undefined) return group.hasLeft.get(name) ? 'stopped' : 'unavailable';
  if (member.blocked !== undefined) return 'blocked';
  if (group.termOf(name) !== undefined) return isDrained ? 'draining' : 'active';
  if (!group.writers.has(name)) return 'cannot write';
  if (isDrained) return 'drained';
  if (member.failing !== undefined) return 'failing';
  return servesRealm(group, name) ? 'standby' : 'other realm';
}
