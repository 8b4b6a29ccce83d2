/**
 * Checks that client operations, including transactions, are strictly serializable and that no
 * acknowledged write was lost. Every successful response carries a revision, which reveals the
 * order of effects, so one linear pass suffices. Each result is compared with the reference history
 * at its revision.
 */
import { type Answer, type Answered, type History, isSerializable, type Operation, wrote } from './calls.ts';
import type { Truth } from './truth.ts';

/** A consistency violation, with the operations that demonstrate it, earliest first. */
export interface Finding {
  readonly text: string;
  readonly operations: readonly Operation[];
}

export function checkHistory(history: History, truth: Truth): Finding[] {
  const answered = history.answered();
  return [
    ...checkRealTime(answered.filter(({ operation }) => !isSerializable(operation))),
    ...checkOwnRevisions(answered),
    ...history.operations.flatMap((operation) =>
      checkEffect(operation, truth).map((text) => ({ text, operations: [operation] })),
    ),
  ];
}

/** Checks a single operation against the reference history. */
function checkEffect(operation: Operation, truth: Truth): string[] {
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
  const { answer } = outcome;
  if (answer.revision > truth.lastRevision) {
    return [`returned revision ${answer.revision}, which no member applied`];
  }
  switch (answer.kind) {
    case 'put':
      return written === answer.revision ? [] : [`was acknowledged at revision ${answer.revision}, but applied at ${written}`];
    case 'fill':
      return checkFill(operation, answer, truth);
    case 'delete':
      return checkDelete(operation, answer, truth);
    case 'get':
      return checkGet(operation, answer, truth);
    case 'clear':
      return checkClear(operation, answer, truth);
    case 'list':
      return checkList(operation, answer, truth);
    case 'swap':
      return checkSwap(operation, answer, truth);
  }
}

function checkFill({ call }: Operation, { revision }: Answer, truth: Truth): string[] {
  if (call.kind !== 'fill') return ['got the response of a multi-key write'];
  const elsewhere = call.pairs.find(([, value]) => truth.revisionOf(value) !== revision);
  if (elsewhere === undefined) return [];
  return [`was acknowledged at revision ${revision}, but ${elsewhere[0]} was written at ${truth.revisionOf(elsewhere[1])}`];
}

function checkDelete(operation: Operation, answer: Answer & { kind: 'delete' }, truth: Truth): string[] {
  const { key } = operation.call;
  const revision = answer.deleted > 0 ? answer.revision - 1 : answer.revision;
  if (!truth.isSure(key, revision)) return [];
  const before = truth.at(key, revision);
  if (answer.deleted === 0) return before === undefined ? [] : ['deleted nothing although the key existed'];
  if (before === undefined) return ['deleted a key that did not exist'];
  const deletes = truth.changesAt(answer.revision).filter((change) => change.type === 'delete' && change.key === key);
  return deletes.length === 1 ? [] : [`its delete is not at revision ${answer.revision}`];
}

function checkGet(operation: Operation, answer: Answer & { kind: 'get' }, truth: Truth): string[] {
  const { key } = operation.call;
  if (!truth.isSure(key, answer.revision)) return [];
  const expected = truth.at(key, answer.revision);
  const { found } = answer;
  const same = expected?.value === found?.value && expected?.modRevision === found?.modRevision;
  if (same) return [];
  return [`read ${named(found)} at revision ${answer.revision}, expected ${named(expected)}`];
}

function named(held: { readonly value: string; readonly modRevision: number } | undefined): string {
  return held === undefined ? 'nothing' : `${held.value} of revision ${held.modRevision}`;
}

/** A range delete must remove, in one revision, exactly the keys that existed before it. */
function checkClear({ call }: Operation, answer: Answer & { kind: 'clear' }, truth: Truth): string[] {
  const { revision, deleted } = answer;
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

function checkList({ call }: Operation, answer: Answer & { kind: 'list' }, truth: Truth): string[] {
  const { revision } = answer;
  const isSure = ([key]: readonly [string, string]): boolean => truth.isSure(key, revision);
  const found = JSON.stringify(answer.found.filter(isSure));
  const expected = JSON.stringify(truth.under(call.key, revision).filter(isSure));
  return found === expected ? [] : [`read ${found} at revision ${revision}, expected ${expected}`];
}

function checkSwap(operation: Operation, answer: Answer & { kind: 'swap' }, truth: Truth): string[] {
  const { call } = operation;
  if (call.kind !== 'swap') return ['got the response of a compare-and-swap'];
  const written = truth.revisionOf(call.value);
  const expected = answer.succeeded ? answer.revision : undefined;
  if (written !== expected) return [`its value is at revision ${written}, expected ${expected}`];
  const revision = answer.succeeded ? answer.revision - 1 : answer.revision;
  if (!truth.isSure(call.key, revision)) return [];
  const matches = (truth.at(call.key, revision)?.modRevision ?? 0) === call.expectModRevision;
  return matches === answer.succeeded ? [] : [`took the wrong branch at revision ${answer.revision}`];
}

/** Checks that no two writes share a revision. */
function checkOwnRevisions(answered: readonly Answered[]): Finding[] {
  const owners = new Map<number, Operation>();
  const findings: Finding[] = [];
  for (const { operation, answer } of answered) {
    if (!wrote(answer)) continue;
    const owner = owners.get(answer.revision);
    if (owner === undefined) owners.set(answer.revision, operation);
    else findings.push({ text: `two writes were given revision ${answer.revision}`, operations: [owner, operation] });
  }
  return findings;
}

/**
 * Checks real-time order: an operation invoked after another returned has at least its revision,
 * and a higher one if it wrote. Serializable reads guarantee this only per member. `counts` selects
 * the earlier operations to compare against.
 */
export function checkRealTime(
  answered: readonly Answered[],
  counts: (earlier: Answered) => boolean = () => true,
): Finding[] {
  const findings: Finding[] = [];
  const byReturn = answered.filter(counts).sort((a, b) => a.operation.returnMs - b.operation.returnMs);
  const byInvoke = [...answered].sort((a, b) => a.operation.invokeMs - b.operation.invokeMs);
  let returned = 0;
  let highest: Answered | undefined;
  for (const { operation, answer } of byInvoke) {
    while (returned < byReturn.length && byReturn[returned]!.operation.returnMs < operation.invokeMs) {
      const earlier = byReturn[returned++]!;
      if (highest === undefined || earlier.answer.revision > highest.answer.revision) highest = earlier;
    }
    if (highest === undefined) continue;
    const seen = highest.answer.revision;
    const isLate = wrote(answer) ? answer.revision <= seen : answer.revision < seen;
    if (!isLate) continue;
    const text = `returned revision ${answer.revision} although revision ${seen} was returned before it was invoked`;
    findings.push({ text, operations: [highest.operation, operation] });
  }
  return findings;
}
