/**
 * Tells the status of all standby groups at once, and drains or resumes a machine in all its
 * groups: a machine is the member of the same name in each.
 */
import type { Limits, Space } from '@quorate/client';
import { within } from '@quorate/client/internal';
import { GroupAccess } from './group-access.ts';
import { GroupKeys, groupIn, groupsPrefix } from './keys.ts';
import { absenceText, StandbyOrderError } from './orders.ts';
import { overviewOf, type StandbyOverview } from './overview.ts';
import { candidatesOf } from './ranking.ts';
import { standbyDefaults } from './settings.ts';
import { statusOf } from './status.ts';
import type { GroupView } from './view.ts';

/**
 * What became of a machine in one group. `moved`: another one is active in its place · `drained`:
 * it was not active · `stays`: it is still active, because no other could take over · `resumed`: it
 * may be active again.
 */
export interface StandbyMove {
  readonly group: string;
  readonly machine: string;
  readonly outcome: 'moved' | 'drained' | 'stays' | 'resumed';
  /** The machine that took over. */
  readonly to: string | undefined;
  /** Why it stays. */
  readonly reason: string | undefined;
}

/** All standby groups of a cluster. The client must be allowed to read `standby/`. */
export class StandbyFleet {
  readonly #space: Space;

  constructor(space: Space) {
    this.#space = space;
  }

  /** The names of all groups that have a member or a setting. */
  async groups(limits: Limits = {}): Promise<string[]> {
    const { kvs } = await this.#space.kv.get(groupsPrefix, { prefix: true, keysOnly: true }, limits);
    return [...new Set(kvs.flatMap(({ key }) => groupIn(key.toString()) ?? []))].sort();
  }

  /** Who is active where, which roles are free, and what fails. */
  async overview(limits: Limits = {}): Promise<StandbyOverview> {
    const groups = await this.#look(limits);
    const wallMs = this.#space.clock.wallMs();
    return overviewOf(
      groups.map(({ keys: { group }, view }) => ({
        status: statusOf(group, { view, wallMs }),
        settingsProblem: view.settingsProblem?.message,
      })),
    );
  }

  /**
   * Takes a machine out of all its groups until {@link resume}: first where it is not active, so
   * that nothing moves to it, then one group after the other, each when the last one is active
   * elsewhere. A group that no other machine could take over stays. `onMove` is told of each.
   * Rejects with StandbyOrderError when no group has the machine.
   */
  async drain(
    machine: string,
    { onMove, ...limits }: { readonly onMove?: (move: StandbyMove) => void } & Limits = {},
  ): Promise<readonly StandbyMove[]> {
    const own = await this.#groupsOf(machine, limits);
    return within(this.#space, limits, async (signal) => {
      const isActive = ({ view }: GroupNow): boolean => view.slotHeldBy(machine) !== undefined;
      const active = leadersFirst(own.filter(isActive));
      const moves: StandbyMove[] = [];
      for (const group of [...own.filter((one) => !isActive(one)), ...active]) {
        const obstacle = companyObstacle(group, { active, moves, machine });
        const move = await drainGroup(group, { machine, obstacle, signal });
        moves.push(move);
        onMove?.(move);
      }
      return moves;
    });
  }

  /** Lets a machine be active again in all its groups. Resolves to those it was taken out of. */
  async resume(machine: string, limits: Limits = {}): Promise<readonly StandbyMove[]> {
    const own = await this.#groupsOf(machine, limits);
    const drained = own.filter(({ view }) => view.settings?.drained.includes(machine));
    for (const { access } of drained) await resumeIn(access, machine, limits);
    return drained.map(({ keys: { group } }) => moveOf(group, machine, 'resumed'));
  }

  async #groupsOf(machine: string, limits: Limits): Promise<GroupNow[]> {
    const all = await this.#look(limits);
    const own = all.filter(({ view }) => view.has(machine));
    if (own.length > 0) return own;
    const names = new Set(all.flatMap(({ view }) => view.names));
    throw new StandbyOrderError(`no standby group has a machine ${machine}; there are ${[...names].sort().join(', ')}`);
  }

  async #look(limits: Limits): Promise<GroupNow[]> {
    const groups = await this.groups(limits);
    const found: GroupNow[] = [];
    // One after the other: a thousand groups are no burden to the store.
    for (const group of groups) {
      const keys = new GroupKeys(group);
      const access = new GroupAccess(this.#space, keys);
      found.push({ keys, access, view: await access.lookAround(limits) });
    }
    return found;
  }
}

interface GroupNow {
  readonly keys: GroupKeys;
  readonly access: GroupAccess;
  readonly view: GroupView;
}

/** Groups beside which others run come before these: they take them along. */
function leadersFirst(groups: readonly GroupNow[]): GroupNow[] {
  const seen = new Set<GroupNow>();
  const ordered: GroupNow[] = [];
  const add = (group: GroupNow): void => {
    if (seen.has(group)) return;
    seen.add(group);
    groups.filter((one) => runsBeside(group, one)).forEach(add);
    ordered.push(group);
  };
  groups.forEach(add);
  return ordered;
}

function runsBeside({ view }: GroupNow, { keys }: GroupNow): boolean {
  return view.settings?.beside.includes(keys.group) === true;
}

/** Why a group stays because of those beside which it runs, or that run beside it. */
function companyObstacle(
  group: GroupNow,
  {
    active,
    moves,
    machine,
  }: { readonly active: readonly GroupNow[]; readonly moves: readonly StandbyMove[]; readonly machine: string },
): string | undefined {
  const stays = ({ keys }: GroupNow): boolean =>
    moves.some((move) => move.group === keys.group && move.outcome === 'stays');
  const leader = active.find((one) => runsBeside(group, one) && stays(one));
  if (leader !== undefined) return `it runs beside ${leader.keys.group}`;
  const company = [group];
  for (const one of company) company.push(...active.filter((next) => runsBeside(next, one) && !company.includes(next)));
  const stuck = company.slice(1).find(({ view }) => !hasSuccessor(view, machine));
  if (stuck === undefined) return undefined;
  const { group: name } = stuck.keys;
  return `${name} runs beside it: ${absenceText(stuck.view, name, machine)}`;
}

async function drainGroup(
  { access, view: before }: GroupNow,
  {
    machine,
    obstacle,
    signal,
  }: { readonly machine: string; readonly obstacle: string | undefined; readonly signal: AbortSignal },
): Promise<StandbyMove> {
  const { group } = access.keys;
  const slot = before.slotHeldBy(machine);
  const stays = (reason: string): StandbyMove => moveOf(group, machine, 'stays', { reason });
  if (obstacle !== undefined) return stays(obstacle);
  const view = await access.lookAround({ signal });
  const isStuck = slot !== undefined && view.slotHeldBy(machine) === slot && !hasSuccessor(view, machine);
  if (isStuck) return stays(absenceText(view, group, machine));
  await access.change(({ drained }) => ({ drained: [...new Set([...drained, machine])] }), { signal });
  if (slot === undefined) return moveOf(group, machine, 'drained');
  let last = view;
  await access.until(signal, (now) => {
    last = now;
    const { holder } = now.slot(slot);
    return holder === undefined ? !hasSuccessor(now, machine) : holder.name !== machine;
  });
  const to = last.slot(slot).holder?.name;
  if (to !== undefined) return moveOf(group, machine, 'moved', { to });
  // Whoever was to take over has failed meanwhile.
  await resumeIn(access, machine, { signal });
  return stays(absenceText(last, group, machine));
}

function moveOf(
  group: string,
  machine: string,
  outcome: StandbyMove['outcome'],
  more: Partial<StandbyMove> = {},
): StandbyMove {
  return { group, machine, outcome, to: undefined, reason: undefined, ...more };
}

async function resumeIn(access: GroupAccess, machine: string, limits: Limits): Promise<void> {
  await access.change(({ drained }) => ({ drained: drained.filter((one) => one !== machine) }), limits);
}

/**
 * Whether another could take over once `machine` is drained: its spares can only then, and groups
 * beside which this one runs come along.
 */
function hasSuccessor(view: GroupView, machine: string): boolean {
  const settings = view.settings ?? standbyDefaults;
  return candidatesOf(view, { ...settings, beside: [], drained: [...settings.drained, machine] }).length > 0;
}
