/**
 * Checks that client operations, including transactions, are strictly serializable and that no
 * acknowledged write was lost. Every successful response carries a revision, which reveals the
 * order of effects, so one linear pass suffices. Each result is compared with the reference history
 * at its revision.
 */
import {
  type CallResult,
  type CompletedOperation,
  type History,
  isSerializable,
  type Operation,
  wrote,
} from './calls.ts';
import type { ReferenceHistory } from './reference-history.ts';

/** A consistency violation, with the operations that demonstrate it, earliest first. */
export interface Finding {
  readonly text: string;
  readonly operations: readonly Operation[];
}

export function checkHistory(history: History, truth: ReferenceHistory): Finding[] {
  const completed = history.completed();
  return [
    ...checkRealTime(completed.filter(({ operation }) => !isSerializable(operation))),
    ...checkOwnRevisions(completed),
    ...history.operations.flatMap((operation) =>
      checkEffect(operation, truth).map((text) => ({ text, operations: [operation] })),
    ),
  ];
}

/** Checks a single operation against the reference history. */
function checkEffect(operation: Operation, truth: ReferenceHistory): string[] {
  const { call, outcome } = operation;
  const written = 'value' in call ? truth.revisionOf(call.value) : undefined;
  const appliedMs = written === undefined ? undefined : truth.appliedMs(written);
  if (appliedMs !== undefined && appliedMs < operation.invokeMs) {
    return [`took effect at revision ${written} before it was invoked`];
  }
  if (outcome.at === 'refused') {
    return written === undefined ? [] : [`was rejected (${outcome.reason}) but took effect at revision ${written}`];
  }
  if (outcome.at === 'unknown') return [];
  const { result } = outcome;
  if (result.revision > truth.lastRevision) {
    return [`returned revision ${result.revision}, which no member applied`];
  }
  switch (result.kind) {
    case 'put':
      return written === result.revision
        ? []
        : [`was acknowledged at revision ${result.revision}, but applied at ${written}`];
    case 'fill':
      return checkFill(operation, result, truth);
    case 'delete':
      return checkDelete(operation, result, truth);
    case 'get':
      return checkGet(operation, result, truth);
    case 'clear':
      return checkClear(operation, result, truth);
    case 'list':
      return checkList(operation, result, truth);
    case 'swap':
      return checkSwap(operation, result, truth);
  }
}

function checkFill({ call }: Operation, { revision }: CallResult, truth: ReferenceHistory): string[] {
  if (call.kind !== 'fill') return ['got the response of a multi-key write'];
  const elsewhere = call.pairs.find(([, value]) => truth.revisionOf(value) !== revision);
  if (elsewhere === undefined) return [];
  return [
    `was acknowledged at revision ${revision}, but ${elsewhere[0]} was written at ${truth.revisionOf(elsewhere[1])}`,
  ];
}

function checkDelete(operation: Operation, result: CallResult & { kind: 'delete' }, truth: ReferenceHistory): string[] {
  const { key } = operation.call;
  const revision = result.deleted > 0 ? result.revision - 1 : result.revision;
  if (!truth.isSure(key, revision)) return [];
  const before = truth.at(key, revision);
  if (result.deleted === 0) return before === undefined ? [] : ['deleted nothing although the key existed'];
  if (before === undefined) return ['deleted a key that did not exist'];
  const deletes = truth.changesAt(result.revision).filter((change) => change.type === 'delete' && change.key === key);
  return deletes.length === 1 ? [] : [`its delete is not at revision ${result.revision}`];
}

function checkGet(operation: Operation, result: CallResult & { kind: 'get' }, truth: ReferenceHistory): string[] {
  const { key } = operation.call;
  if (!truth.isSure(key, result.revision)) return [];
  const expected = truth.at(key, result.revision);
  const { found } = result;
  const same = expected?.value === found?.value && expected?.modRevision === found?.modRevision;
  if (same) return [];
  return [`read ${named(found)} at revision ${result.revision}, expected ${named(expected)}`];
}

function named(held: { readonly value: string; readonly modRevision: number } | undefined): string {
  return held === undefined ? 'nothing' : `${held.value} of revision ${held.modRevision}`;
}

/** A range delete must remove, in one revision, exactly the keys that existed before it. */
function checkClear({ call }: Operation, result: CallResult & { kind: 'clear' }, truth: ReferenceHistory): string[] {
  const { revision, deleted } = result;
  const before = deleted.length > 0 ? revision - 1 : revision;
  const there = truth.under(call.key, before).map(([key]) => key);
  if (![...there, ...deleted].every((key) => truth.isSure(key, before))) return [];
  if (deleted.join() !== there.join()) return [`deleted ${deleted} at revision ${revision}, expected ${there}`];
  if (deleted.length === 0) return [];
  const changes = truth.changesAt(revision);
  const isWhole =
    changes.length === deleted.length && changes.every(({ type, key }, i) => type === 'delete' && key === deleted[i]);
  return isWhole ? [] : [`its deletes are not at revision ${revision}`];
}

function checkList({ call }: Operation, result: CallResult & { kind: 'list' }, truth: ReferenceHistory): string[] {
  const { revision } = result;
  const isSure = ([key]: readonly [string, string]): boolean => truth.isSure(key, revision);
  const found = JSON.stringify(result.found.filter(isSure));
  const expected = JSON.stringify(truth.under(call.key, revision).filter(isSure));
  return found === expected ? [] : [`read ${found} at revision ${revision}, expected ${expected}`];
}

function checkSwap(operation: Operation, result: CallResult & { kind: 'swap' }, truth: ReferenceHistory): string[] {
  const { call } = operation;
  if (call.kind !== 'swap') return ['got the response of a compare-and-swap'];
  const written = truth.revisionOf(call.value);
  const expected = result.succeeded ? result.revision : undefined;
  if (written !== expected) return [`its value is at revision ${written}, expected ${expected}`];
  const revision = result.succeeded ? result.revision - 1 : result.revision;
  if (!truth.isSure(call.key, revision)) return [];
  const matches = (truth.at(call.key, revision)?.modRevision ?? 0) === call.expectModRevision;
  return matches === result.succeeded ? [] : [`took the wrong branch at revision ${result.revision}`];
}

/** Checks that no two writes share a revision. */
function checkOwnRevisions(completed: readonly CompletedOperation[]): Finding[] {
  const owners = new Map<number, Operation>();
  const findings: Finding[] = [];
  for (const { operation, result } of completed) {
    if (!wrote(result)) continue;
    const owner = owners.get(result.revision);
    if (owner === undefined) owners.set(result.revision, operation);
    else findings.push({ text: `two writes were given revision ${result.revision}`, operations: [owner, operation] });
  }
  return findings;
}

/**
 * Checks real-time order: an operation invoked after another returned has at least its revision,
 * and a higher one if it wrote. Serializable reads guarantee this only per member. `counts` selects
 * the earlier operations to compare against.
 */
export function checkRealTime(
  completed: readonly CompletedOperation[],
  counts: (earlier: CompletedOperation) => boolean = () => true,
): Finding[] {
  const findings: Finding[] = [];
  const byReturn = completed.filter(counts).sort((a, b) => a.operation.returnMs - b.operation.returnMs);
  const byInvoke = [...completed].sort((a, b) => a.operation.invokeMs - b.operation.invokeMs);
  let returned = 0;
  let highest: CompletedOperation | undefined;
  for (const { operation, result } of byInvoke) {
    while (returned < byReturn.length && byReturn[returned]!.operation.returnMs < operation.invokeMs) {
      const earlier = byReturn[returned++]!;
      if (highest === undefined || earlier.result.revision > highest.result.revision) highest = earlier;
    }
    if (highest === undefined) continue;
    const seen = highest.result.revision;
    const isLate = wrote(result) ? result.revision <= seen : result.revision < seen;
    if (!isLate) continue;
    const text = `returned revision ${result.revision} although revision ${seen} was returned before it was invoked`;
    findings.push({ text, operations: [highest.operation, operation] });
  }
  return findings;
}
