/**
 * Standby groups as their members wrote them to the store, below `standby/GROUP/`; the rules are in
 * package standby. Records are read leniently, as there.
 */
import { call } from '../api/gateway.ts';
import type { RangeResponse } from '../api/messages.ts';
import { toBase64, toText } from '../text/bytes.ts';
import { childrenOf } from './children.ts';
import { type Version, versionOf } from './version.ts';

export interface StandbyMember {
  readonly name: string;
  readonly state: 'active' | 'standby' | 'drained' | 'failing' | 'stopped' | 'not reachable';
  readonly address: string;
  /** Why its program rests. */
  readonly reason: string | undefined;
  readonly since: Date | undefined;
  readonly priority: number;
}

export interface StandbyGroup {
  readonly name: string;
  /** How many are to be active. */
  readonly actives: number;
  readonly members: readonly StandbyMember[];
  /** Roles change hands by order only. */
  readonly isInMaintenance: boolean;
}

type Fields = Readonly<Record<string, unknown>>;

const root = 'standby/';

export async function standbyGroups(signal: AbortSignal): Promise<readonly StandbyGroup[]> {
  const readRange = (request: object): Promise<RangeResponse> => call<RangeResponse>('kv/range', request, { signal });
  const { list } = await childrenOf({ prefix: root, separator: '/' }, 500, readRange);
  const folders = list.filter(({ isFolder }) => isFolder);
  return Promise.all(
    folders.map(async ({ path }) => {
      // Behind that is the state that programs save, which may be large.
      const request = { key: toBase64(path), range_end: toBase64(`${path}state/`), serializable: true };
      const { kvs = [] } = await readRange(request);
      return groupOf(toText(path.slice(root.length, -1)) ?? path, kvs.map(versionOf), path.length);
    }),
  );
}

function groupOf(name: string, versions: readonly Version[], prefixLength: number): StandbyGroup {
  const kinds = new Map<string, Map<string, Version>>();
  for (const version of versions) {
    const [kind = '', ...rest] = version.key.slice(prefixLength).split('/');
    const ofKind = kinds.get(kind) ?? new Map<string, Version>();
    kinds.set(kind, ofKind.set(toText(rest.join('/')) ?? '', version));
  }
  const of = (kind: string): ReadonlyMap<string, Version> => kinds.get(kind) ?? new Map<string, Version>();
  const settings = fieldsOf(of('settings').get(''));
  const drained = Array.isArray(settings['drained']) ? settings['drained'] : [];
  // A role is bound to the lease of the member that has it.
  const active = new Set([...of('active').values()].map(({ lease }) => lease));
  const names = new Set([...of('members').keys(), ...of('known').keys()]);
  const memberOf = (member: string): StandbyMember => {
    const present = of('members').get(member);
    const fields = fieldsOf(present ?? of('known').get(member));
    const failing = textOf(fields['failing']);
    const stateOf = (): StandbyMember['state'] => {
      if (present === undefined) return fields['ended'] === true ? 'stopped' : 'not reachable';
      if (active.has(present.lease)) return 'active';
      if (drained.includes(member)) return 'drained';
      return failing === undefined ? 'standby' : 'failing';
    };
    const since = new Date(textOf(fields[present === undefined ? 'seenAt' : 'since']) ?? '');
    return {
      name: member,
      state: stateOf(),
      address: textOf(fields['address']) ?? '',
      reason: failing,
      since: Number.isNaN(since.getTime()) ? undefined : since,
      priority: Number(fields['priority'] ?? 0),
    };
  };
  return {
    name,
    actives: Number(settings['actives'] ?? 1),
    isInMaintenance: settings['maintenance'] === true,
    members: [...names].toSorted().map(memberOf),
  };
}

function fieldsOf(version: Version | undefined): Fields {
  try {
    const value: unknown = JSON.parse(toText(version?.value ?? '') ?? '');
    return typeof value === 'object' && value !== null ? (value as Fields) : {};
  } catch {
    return {};
  }
}

function textOf(value: unknown): string | undefined {
  return typeof value === 'string' ? value : undefined;
}
