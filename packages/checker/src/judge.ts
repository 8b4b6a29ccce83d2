/** Judges all that the clients of a cluster saw in a run: calls, watches, locks and leases. */
import { type Answered, type History, isSerializable, type Operation, wrote } from './calls.ts';
import { checkHistory, checkRealTime, type Finding } from './check-calls.ts';
import { checkLeases, checkLocks, type Hold, type LeaseLife } from './recipes.ts';
import { SeenTruth, writesOf } from './seen-truth.ts';
import { type End, type WatchLog, watchProblems } from './watches.ts';
import { KnownWrites } from './writes.ts';

export interface Run {
  readonly calls: History;
  /** The first revision after the keys of the run were known not to exist. */
  readonly firstRevision: number;
  readonly watches: readonly WatchLog[];
  readonly holds: readonly Hold[];
  readonly leases: readonly LeaseLife[];
  readonly end: End;
}

/**
 * What a sound cluster would not have done; the first finding says most with the fewest calls. What
 * makes others follow comes first: of two clusters behind one name, everything looks wrong.
 */
export function judgeRun({ calls, firstRevision, watches, holds, leases, end }: Run): Finding[] {
  const answered = calls.answered();
  const writes = writesOf(calls, firstRevision);
  // Others may compact when they like.
  writes.compactedMax = Number.POSITIVE_INFINITY;
  const known = new KnownWrites(writes, watches, end.lastRevision);
  const seen = [...known.problems, ...watchProblems(writes, { truth: known, logs: watches, end })];
  return [
    checkClusters(answered),
    checkMembers(answered),
    checkKeys(answered),
    shortestFirst(checkHistory(calls, new SeenTruth(known, answered))),
    [...checkLocks(holds), ...checkLeases(leases), ...seen].map((text) => ({ text, operations: [] })),
  ].flat();
}

function shortestFirst(findings: readonly Finding[]): Finding[] {
  return [...findings].sort((a, b) => a.operations.length - b.operations.length);
}

/** All answers come from one cluster. */
function checkClusters(answered: readonly Answered[]): Finding[] {
  const first = answered.find(({ from }) => from !== undefined && from.clusterId !== 0n);
  const other = answered.find(
    ({ from }) => from !== undefined && from.clusterId !== 0n && from.clusterId !== first!.from!.clusterId,
  );
  if (first === undefined || other === undefined) return [];
  const ids = [first, other].map(({ from }) => from!.clusterId.toString(16));
  return [
    {
      text: `the endpoints belong to two clusters, ${ids.join(' and ')}`,
      operations: [first.operation, other.operation],
    },
  ];
}

/** What a member serves may be old, but never older than what it served before. */
function checkMembers(answered: readonly Answered[]): Finding[] {
  const byMember = grouped(answered, ({ from }) => from?.memberId || undefined);
  return [...byMember].flatMap(([id, own]) =>
    checkRealTime(own).map(({ text, operations }) => ({
      text: `member ${id.toString(16)} went back in time: ${text}`,
      operations,
    })),
  );
}

/**
 * A linearizable read sees every write to its key that was acknowledged before it. The order of all
 * calls says the same, but of two calls about one key everybody sees it.
 */
function checkKeys(answered: readonly Answered[]): Finding[] {
  const isOfKey = ({ call }: Operation): boolean => ['put', 'swap', 'delete', 'get'].includes(call.kind);
  const byKey = grouped(answered, ({ operation }) =>
    isOfKey(operation) && !isSerializable(operation) ? operation.call.key : undefined,
  );
  return [...byKey.values()]
    .flatMap((own) => checkRealTime(own, ({ answer }) => wrote(answer)))
    .filter(({ operations }) => operations.at(-1)!.call.kind === 'get')
    .map(({ text, operations }) => ({ text: `a read missed a write: ${text}`, operations }));
}

/** Those of one name together; without those that have none. */
function grouped<Name>(
  answered: readonly Answered[],
  nameOf: (one: Answered) => Name | undefined,
): Map<Name, Answered[]> {
  const groups = new Map<Name, Answered[]>();
  for (const one of answered) {
    const name = nameOf(one);
    if (name === undefined) continue;
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [one]);
    else group.push(one);
  }
  return groups;
}
