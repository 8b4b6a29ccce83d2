/** Reads standby groups and derives their status with the same code as `kvctl standby status`. */
import {
  GroupKeys,
  type GroupState,
  GroupView,
  groupIn,
  groupsPrefix,
  type NeighborRole,
  neighborsIn,
  statusOf,
} from '@quorate/standby/browser';
import { rangeReader } from '../api/gateway.ts';
import { session } from '../api/session.ts';
import { fromText, toBase64, toLossyText, toText } from '../text/bytes.ts';
import { childrenOf, type RangeReader } from './children.ts';
import { versionOf } from './version.ts';

const groupsMax = 500;

export async function standbyGroups(signal: AbortSignal): Promise<readonly GroupState[]> {
  const readRange = rangeReader(signal);
  const { list } = await childrenOf({ prefix: groupsPrefix, separator: '/' }, groupsMax, readRange);
  const names = list.flatMap(({ path }) => groupIn(toText(path) ?? '') ?? []);
  const views = new Map(
    await Promise.all(names.map(async (name) => [name, await readGroup(name, readRange)] as const)),
  );
  const logins = { isAuthEnabled: session().token !== undefined, rejections: new Map<string, string>() };
  return [...views].map(([name, view]) => {
    const neighbors = view.settings === undefined ? [] : neighborsIn(view.settings);
    view.neighbors = new Map(neighbors.map((group) => [group, rolesOf(views.get(group))]));
    const status = statusOf(name, { view, wallMs: Date.now(), logins });
    return { status, settingsProblem: view.settingsProblem?.message };
  });
}

async function readGroup(name: string, readRange: RangeReader): Promise<GroupView> {
  const keys = new GroupKeys(name);
  const range = { key: toBase64(fromText(keys.prefix)), range_end: toBase64(fromText(keys.end)) };
  // Without a quorum, the stored holders have lost their roles, so a serializable read would mislead.
  const { kvs = [] } = await readRange(range);
  const view = new GroupView(keys);
  // The view's clock only times failovers, which a single read does not observe.
  view.begin(0);
  for (const { key, value, lease, created, revision } of kvs.map(versionOf)) {
    const revisions = { createRevision: created, modRevision: revision };
    view.put({ key: toLossyText(key), value: toLossyText(value), lease: BigInt(lease), ...revisions }, 0);
  }
  return view;
}

function rolesOf(view: GroupView | undefined): readonly NeighborRole[] {
  const holders = view?.held.flatMap((slot) => view.slot(slot).holder ?? []) ?? [];
  return holders.map(({ name, phase }) => ({ machine: name, phase }));
}
