/**
 * Checks everything that the clients of a cluster observed in a run: calls, watches, locks and
 * leases.
 */
import { type CompletedOperation, type History, isSerializable, type Operation, wrote } from './calls.ts';
import { checkHistory, checkRealTime, type Finding } from './check-calls.ts';
import { checkLeases, checkLocks, type LeaseHistory, type LockHold } from './locks-and-leases.ts';
import { ObservedHistory, writesOf } from './observed-history.ts';
import { type FinalState, type WatchLog, watchProblems } from './watches.ts';
import { KnownWrites } from './writes.ts';

export interface Run {
  readonly calls: History;
  /** The first revision after the one at which the run's keys were known to be absent. */
  readonly firstRevision: number;
  readonly watches: readonly WatchLog[];
  readonly holds: readonly LockHold[];
  readonly leases: readonly LeaseHistory[];
  readonly end: FinalState;
}

/**
 * Returns all consistency violations, root causes and those with the fewest operations first. For
 * example, two clusters behind one name make everything else look wrong too.
 */
export function checkRun({ calls, firstRevision, watches, holds, leases, end }: Run): Finding[] {
  const completed = calls.completed();
  const writes = writesOf(calls, firstRevision);
  // Other clients may compact at any time.
  writes.compactedMax = Number.POSITIVE_INFINITY;
  const known = new KnownWrites(writes, watches, end.lastRevision);
  const seen = [...known.problems, ...watchProblems(writes, { truth: known, logs: watches, end })];
  return [
    checkClusters(completed),
    checkMembers(completed),
    checkKeys(completed),
    shortestFirst(checkHistory(calls, new ObservedHistory(known, completed))),
    [...checkLocks(holds), ...checkLeases(leases), ...seen].map((text) => ({ text, operations: [] })),
  ].flat();
}

function shortestFirst(findings: readonly Finding[]): Finding[] {
  return [...findings].sort((a, b) => a.operations.length - b.operations.length);
}

/** Checks that all responses come from one cluster. */
export function checkClusters(completed: readonly CompletedOperation[]): Finding[] {
  const first = completed.find(({ from }) => from !== undefined && from.clusterId !== 0n);
  const other = completed.find(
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

/** Checks monotonic reads: a member may serve stale data, but never older than it served before. */
function checkMembers(completed: readonly CompletedOperation[]): Finding[] {
  const byMember = grouped(completed, ({ from }) => from?.memberId || undefined);
  return [...byMember].flatMap(([id, own]) =>
    checkRealTime(own).map(({ text, operations }) => ({
      text: `member ${id.toString(16)} went back in time: ${text}`,
      operations,
    })),
  );
}

/**
 * Checks that a linearizable read sees every earlier acknowledged write to its key. The global
 * order implies this, but two calls on one key make a clearer counterexample.
 */
function checkKeys(completed: readonly CompletedOperation[]): Finding[] {
  const isOfKey = ({ call }: Operation): boolean => ['put', 'swap', 'delete', 'get'].includes(call.kind);
  const byKey = grouped(completed, ({ operation }) =>
    isOfKey(operation) && !isSerializable(operation) ? operation.call.key : undefined,
  );
  return [...byKey.values()]
    .flatMap((own) => checkRealTime(own, ({ result }) => wrote(result)))
    .filter(({ operations }) => operations.at(-1)!.call.kind === 'get')
    .map(({ text, operations }) => ({ text: `a read missed a write: ${text}`, operations }));
}

/** Groups operations by name, dropping those without one. */
function grouped<Name>(
  completed: readonly CompletedOperation[],
  nameOf: (one: CompletedOperation) => Name | undefined,
): Map<Name, CompletedOperation[]> {
  const groups = new Map<Name, CompletedOperation[]>();
  for (const one of completed) {
    const name = nameOf(one);
    if (name === undefined) continue;
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [one]);
    else group.push(one);
  }
  return groups;
}
