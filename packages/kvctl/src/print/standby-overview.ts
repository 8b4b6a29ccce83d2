/** Formats the overview of all standby groups and hosts. */
import type {
  StandbyGroupSummary,
  StandbyMachineSummary,
  StandbyMove,
  StandbyOverview,
  StandbyProblem,
} from '@quorate/standby';
import { printable } from '../text/bytes.ts';
import type { Rows } from './columns.ts';
import { age } from './standby.ts';

/** Returns one table of groups and one of hosts. */
export function overviewTables({ groups, machines }: StandbyOverview, nowMs: number): Rows[] {
  const groupRow = (group: StandbyGroupSummary): string[] => {
    const { active, since, standby, maintenance, problems, level } = group;
    const notes = maintenance ? ['maintenance'] : [];
    const state = { ok: 'ok', warning: 'WARNING', critical: 'CRITICAL' }[level];
    const names = active.map((name) => name ?? '-').join(' ');
    return [
      group.group,
      state,
      names,
      age(since, nowMs),
      standby.join(' '),
      details(notes, problems, nowMs, 'machine'),
    ];
  };
  const machineRow = ({ machine, active, standby, drained, problems }: StandbyMachineSummary): string[] => {
    const notes = drained.length === 0 ? [] : [`drained in ${drained.join(' ')}`];
    return [machine, active.join(' '), standby.join(' '), details(notes, problems, nowMs, 'group')];
  };
  return [
    { header: ['group', 'state', 'active', 'since', 'standby', 'details'], rows: groups.map(groupRow).map(cells) },
    { header: ['host', 'active in', 'standby in', 'details'], rows: machines.map(machineRow).map(cells) },
  ];
}

export function moveText({ group, machine, outcome, to, reason }: StandbyMove): string {
  const texts: Readonly<Record<StandbyMove['outcome'], string>> = {
    moved: `${to} is active`,
    drained: `${machine} was not active`,
    stays: `${machine} stays active: ${reason}`,
    resumed: `${machine} is eligible again`,
  };
  return `${group}: ${texts[outcome]}`;
}

function cells(row: readonly string[]): string[] {
  return row.map(printable);
}

/**
 * Lists each distinct problem once, with where it occurs: `b c: unavailable: down or unreachable
 * (2m)`.
 */
function details(
  notes: readonly string[],
  problems: readonly StandbyProblem[],
  nowMs: number,
  place: 'machine' | 'group',
): string {
  const places = new Map<string, string[]>();
  for (const problem of problems) {
    const since = problem.since === undefined ? '' : ` (${age(problem.since, nowMs)})`;
    const text = `${problem.text}${since}`;
    places.set(text, [...(places.get(text) ?? []), ...(problem[place] === undefined ? [] : [problem[place]])]);
  }
  const texts = [...places].map(([text, where]) => (where.length === 0 ? text : `${where.join(' ')}: ${text}`));
  return [...notes, ...texts].join('; ');
}
