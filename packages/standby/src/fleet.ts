/**
 * Operations across all standby groups: the overview, and draining or resuming a host. Members with
 * the same name in different groups count as one host.
 */
import type { Limits, Space } from '@quorate/client';
import { limitNames, parseCallOptions, parseOptions, within } from '@quorate/client/internal';
import { GroupAccess } from './group-access.ts';
import { GroupKeys, groupIn, groupsPrefix } from './keys.ts';
import { overviewOf, type StandbyOverview } from './overview.ts';
import { candidatesOf } from './ranking.ts';
import { defaultSettings } from './settings.ts';
import { statusOf } from './status.ts';
import { absenceText, blockedText, StandbyOperationError } from './switchover.ts';
import type { GroupView } from './view.ts';

/**
 * The result of draining or resuming a host in one group.
 *
 * - `moved`: another host took over.
 * - `drained`: the host was not active.
 * - `stays`: the host is still active, because no other host could take over or it is blocked.
 * - `resumed`: the host is eligible again.
 */
export interface StandbyMove {
  readonly group: string;
  readonly machine: string;
  readonly outcome: 'moved' | 'drained' | 'stays' | 'resumed';
  /** The host that took over. */
  readonly to: string | undefined;
  /** Why the host is still active. */
  readonly reason: string | undefined;
}

/** Administers all standby groups of a cluster. The client needs read access to `standby/`. */
export class StandbyFleet {
  readonly #space: Space;

  constructor(space: Space) {
    this.#space = space;
  }

  /** Lists the groups that have a member or a setting. */
  async groups(limits: Limits = {}): Promise<string[]> {
    const { kvs } = await this.#space.kv.get(groupsPrefix, { prefix: true, keysOnly: true }, limits);
    return [...new Set(kvs.flatMap(({ key }) => groupIn(key.toString()) ?? []))].sort();
  }

  /** Summarizes the active hosts, vacant roles and problems of all groups. */
  async overview(limits: Limits = {}): Promise<StandbyOverview> {
    const groups = await this.#read(parseCallOptions(limits));
    const wallMs = this.#space.clock.wallMs();
    return overviewOf(
      groups.map(({ keys: { group }, view }) => ({
        status: statusOf(group, { view, wallMs }),
        settingsProblem: view.settingsProblem?.message,
      })),
    );
  }

  /**
   * Drains a host from all of its groups until {@link resume}. Groups in which it is not active
   * come first, so that nothing fails over to it. The others move one at a time, each after the
   * previous one is active elsewhere. A group that no other host can take over stays. Calls
   * `onMove` for each group. Rejects with StandbyOperationError if the host belongs to no group.
   */
  async drain(
    machine: string,
    options: { readonly onMove?: (move: StandbyMove) => void } & Limits = {},
  ): Promise<readonly StandbyMove[]> {
    const { onMove, ...limits } = parseOptions('drain', options, { ...limitNames, onMove: 'callback' });
    const own = await this.#groupsOf(machine, limits);
    return within(this.#space, limits, async (signal) => {
      const isActive = ({ view }: CurrentGroup): boolean => view.slotHeldBy(machine) !== undefined;
      const active = targetsFirst(own.filter(isActive));
      const moves: StandbyMove[] = [];
      for (const group of [...own.filter((one) => !isActive(one)), ...active]) {
        const obstacle = isActive(group) ? colocationObstacle(group, { active, moves, machine }) : undefined;
        const move = await drainGroup(group, { machine, obstacle, signal });
        moves.push(move);
        onMove?.(move);
      }
      return moves;
    });
  }

  /** Makes a host eligible again. Resolves to the groups from which it had been drained. */
  async resume(machine: string, limits: Limits = {}): Promise<readonly StandbyMove[]> {
    const call = parseCallOptions(limits);
    const own = await this.#groupsOf(machine, call);
    const drained = own.filter(({ view }) => view.settings?.drained.includes(machine));
    for (const { access } of drained) await resumeIn(access, machine, call);
    return drained.map(({ keys: { group } }) => moveOf(group, machine, 'resumed'));
  }

  async #groupsOf(machine: string, limits: Limits): Promise<CurrentGroup[]> {
    const all = await this.#read(limits);
    const own = all.filter(({ view }) => view.has(machine));
    if (own.length > 0) return own;
    const names = new Set(all.flatMap(({ view }) => view.names));
    throw new StandbyOperationError(
      `no standby group has a host named ${machine}; known hosts: ${[...names].sort().join(', ')}`,
    );
  }

  async #read(limits: Limits): Promise<CurrentGroup[]> {
    const groups = await this.groups(limits);
    const found: CurrentGroup[] = [];
    // Sequential reads keep a thousand groups from overloading the cluster.
    for (const group of groups) {
      const keys = new GroupKeys(group);
      const access = new GroupAccess(this.#space, keys);
      found.push({ keys, access, view: await access.readWithNeighbors(limits) });
    }
    return found;
  }
}

interface CurrentGroup {
  readonly keys: GroupKeys;
  readonly access: GroupAccess;
  readonly view: GroupView;
}

/**
 * Sorts each group before those that are colocated with it, because they follow it when it moves.
 */
function targetsFirst(groups: readonly CurrentGroup[]): CurrentGroup[] {
  const seen = new Set<CurrentGroup>();
  const ordered: CurrentGroup[] = [];
  const add = (group: CurrentGroup): void => {
    if (seen.has(group)) return;
    seen.add(group);
    groups.filter((one) => isColocatedWith(group, one)).forEach(add);
    ordered.push(group);
  };
  groups.forEach(add);
  return ordered;
}

function isColocatedWith({ view }: CurrentGroup, { keys }: CurrentGroup): boolean {
  return view.settings?.colocation.includes(keys.group) === true;
}

/** Explains why colocation keeps a group on the host; undefined if the group can move. */
function colocationObstacle(
  group: CurrentGroup,
  {
    active,
    moves,
    machine,
  }: { readonly active: readonly CurrentGroup[]; readonly moves: readonly StandbyMove[]; readonly machine: string },
): string | undefined {
  const stays = ({ keys }: CurrentGroup): boolean =>
    moves.some((move) => move.group === keys.group && move.outcome === 'stays');
  const leader = active.find((one) => isColocatedWith(group, one) && stays(one));
  if (leader !== undefined) return `it is colocated with ${leader.keys.group}`;
  const colocated = [group];
  for (const one of colocated)
    colocated.push(...active.filter((next) => isColocatedWith(next, one) && !colocated.includes(next)));
  const stuck = colocated.slice(1).find(({ view }) => !hasSuccessor(view, machine));
  if (stuck === undefined) return undefined;
  const { group: name } = stuck.keys;
  return `${name} is colocated with it: ${absenceText(stuck.view, name, machine)}`;
}

async function drainGroup(
  { access, view: before }: CurrentGroup,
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
  const view = await access.readWithNeighbors({ signal });
  const isStuck = slot !== undefined && view.slotHeldBy(machine) === slot && !hasSuccessor(view, machine);
  if (isStuck) return stays(absenceText(view, group, machine));
  await access.change(({ drained }) => ({ drained: [...new Set([...drained, machine])] }), { signal });
  if (slot === undefined) return moveOf(group, machine, 'drained');
  let last = view;
  await access.until(signal, (now) => {
    last = now;
    const { holder } = now.slot(slot);
    return holder === undefined
      ? !hasSuccessor(now, machine)
      : holder.name !== machine || blockedText(now, slot) !== undefined;
  });
  const to = last.slot(slot).holder?.name;
  // It remains drained, so that the role moves once it is released.
  if (to === machine) return stays(blockedText(last, slot)!);
  if (to !== undefined) return moveOf(group, machine, 'moved', { to });
  // The intended successor failed during the move.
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
 * Checks whether another member could take over once `machine` is drained. Its spares become
 * eligible at that point, and colocation is ignored because those groups move too.
 */
function hasSuccessor(view: GroupView, machine: string): boolean {
  const settings = view.settings ?? defaultSettings;
  return candidatesOf(view, { ...settings, colocation: [], drained: [...settings.drained, machine] }).length > 0;
}
