/**
 * Checks that each watcher received every event for its keys in the revisions that it covers, in
 * order and exactly once. Each revision belongs to one write, so the expected events are known:
 * from the writer if the write was acknowledged, and otherwise from the readers and watchers that
 * observed it.
 */
import type { KeyValue } from '@quorate/proto';
import { firstAbove, KnownWrites, named, type Witness, type WriteHistory, type Written } from './writes.ts';

/** An event as a watcher saw it. */
export interface ObservedEvent extends Written {
  readonly createRevision: number;
  readonly version: number;
  readonly previous: { readonly value: string; readonly modRevision: number } | undefined;
}

/** The key range and filters of a watch. The range is [key, end), or one key without `end`. */
export interface WatchShape {
  readonly key: string;
  readonly end: string | undefined;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly prevKv: boolean;
}

/** Records everything that one watcher received across all its streams, and its resume revision. */
export class WatchLog implements Witness {
  readonly name: string;
  readonly shape: WatchShape;
  readonly problems: string[] = [];
  /** Revision ranges [from, to) that the watcher missed because of compaction. */
  readonly gaps: { readonly from: number; readonly to: number }[] = [];
  readonly #seen = new Map<number, ObservedEvent[]>();
  #first = 0;
  #next: number;

  /** A `startRevision` of 0 starts at the revision at which the watch is created. */
  constructor(name: string, shape: WatchShape, startRevision: number) {
    this.name = name;
    this.shape = shape;
    this.#next = startRevision;
    this.#first = startRevision;
  }

  /** The next expected revision, or 0 if it is not known yet. */
  get next(): number {
    return this.#next;
  }

  /** The first revision that the watch covers. */
  get first(): number {
    return this.#first;
  }

  at(revision: number): readonly ObservedEvent[] {
    return this.#seen.get(revision) ?? [];
  }

  get revisions(): Iterable<number> {
    return this.#seen.keys();
  }

  wouldSee(key: string, from: number, to: number): boolean {
    const isWhole = this.wants({ key, value: '' }) && this.wants({ key, value: undefined });
    if (!isWhole || !this.covers(from) || to >= this.#next) return false;
    return !this.gaps.some((gap) => gap.from <= to && gap.to > from);
  }

  get eventCount(): number {
    let count = 0;
    for (const seen of this.#seen.values()) count += seen.length;
    return count;
  }

  /** Records that a member created the watch at `revision`. */
  created(revision: number): void {
    if (this.#next > 0) return;
    this.#next = revision + 1;
    this.#first = this.#next;
  }

  /** Records a complete response: its events with their revisions, and its header revision. */
  given(events: readonly (readonly [revision: number, seen: ObservedEvent])[], headerRevision: number): void {
    let last = this.#next - 1;
    let at = 0;
    for (const [revision, seen] of events) {
      if (revision < this.#next) this.problems.push(`${seen.key}@${revision} arrived although ${this.#next} was next`);
      if (revision < last) this.problems.push(`${seen.key}@${revision} arrived after ${last}`);
      if (revision > headerRevision)
        this.problems.push(`${seen.key}@${revision} arrived with header revision ${headerRevision}`);
      last = Math.max(last, revision);
      if (at !== revision && !this.#seen.has(revision)) this.#seen.set(revision, []);
      at = revision;
      this.#seen.get(revision)!.push(seen);
    }
    this.#next = Math.max(this.#next, last + 1);
  }

  /** Records a progress notification: all events up to `revision` were delivered. */
  progress(revision: number): void {
    if (revision < this.#next - 1) this.problems.push(`progress at ${revision} although ${this.#next} was next`);
    this.#next = Math.max(this.#next, revision + 1);
  }

  /** Records that the watch was canceled because its next revision was compacted. */
  compacted(compactRevision: number): void {
    if (compactRevision <= this.#next) {
      this.problems.push(`canceled by compaction at ${compactRevision} although ${this.#next} was next`);
      return;
    }
    this.gaps.push({ from: this.#next, to: compactRevision });
    this.#next = compactRevision;
  }

  /** Whether the watcher must have received its events of `revision`. */
  covers(revision: number): boolean {
    if (this.#first === 0 || revision < this.#first || revision >= this.#next) return false;
    return !this.gaps.some(({ from, to }) => revision >= from && revision < to);
  }

  wants({ key, value }: Written): boolean {
    const { shape } = this;
    if (value === undefined ? shape.noDelete : shape.noPut) return false;
    return shape.end === undefined ? key === shape.key : key >= shape.key && key < shape.end;
  }
}

export interface Verdict {
  readonly problems: readonly string[];
  /** Number of revisions that no writer or watcher observed. */
  readonly unknownCount: number;
}

const problemsMax = 20;

/** The state at the end of a run. */
export interface FinalState {
  readonly lastRevision: number;
  /** The final contents of the store, or undefined if they could not be read. */
  readonly kvs: readonly KeyValue[] | undefined;
  /** Watchers that are allowed to lag, because they could not be caught up. */
  readonly late?: ReadonlySet<WatchLog>;
}

/** The observations that are checked against each other. */
interface Observations {
  readonly truth: KnownWrites;
  readonly logs: readonly WatchLog[];
  readonly end: FinalState;
}

export function checkWatches(history: WriteHistory, logs: readonly WatchLog[], end: FinalState): Verdict {
  const truth = new KnownWrites(history, logs, end.lastRevision);
  const problems = [...history.problems, ...truth.problems, ...watchProblems(history, { truth, logs, end })];
  return { problems: problems.slice(0, problemsMax), unknownCount: end.lastRevision - 1 - truth.revisions.length };
}

/** Returns the problems of the watchers and the final store, excluding those of the writes. */
export function watchProblems(history: WriteHistory, { truth, logs, end }: Observations): string[] {
  const ofLogs = logs.flatMap((log) => {
    const isLate = log.next <= end.lastRevision && end.late?.has(log) !== true;
    const invented = log.gaps.filter(({ to }) => to > history.compactedMax);
    return [
      ...log.problems,
      ...(isLate ? [`only reached revision ${log.next - 1} of ${end.lastRevision}`] : []),
      ...deliveryProblems(log, truth),
      ...invented.map(({ to }) => `reported a compaction at ${to} that no client requested`),
    ].map((problem) => `${log.name}: ${problem}`);
  });
  return [...ofLogs, ...storeProblems(history.firstRevision, { truth, logs, end })];
}

/** Checks that a watcher received exactly its events of every revision that it covers. */
function deliveryProblems(log: WatchLog, truth: KnownWrites): string[] {
  const problems: string[] = [];
  for (let i = firstAbove(truth.revisions, log.first - 1); i < truth.revisions.length; i++) {
    const revision = truth.revisions[i]!;
    if (revision >= log.next) break;
    const seen = log.at(revision);
    if (!log.covers(revision)) {
      if (seen.length > 0) problems.push(`saw ${named(seen)} at ${revision}, which it had already skipped`);
      continue;
    }
    const expected = truth.at(revision).filter((written) => log.wants(written));
    const isOrdered = truth.isOrdered(revision);
    if (textOf(expected, isOrdered) === textOf(seen, isOrdered)) continue;
    problems.push(`received ${named(seen)} at ${revision}, expected ${named(expected)}`);
  }
  return problems;
}

function textOf(written: readonly Written[], isOrdered: boolean): string {
  const lines = written.map(({ key, value }) => `${key}=${value ?? ''}`);
  return (isOrdered ? lines : lines.sort()).join('\n');
}

interface KeyState {
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

/**
 * Replays the known writes to check the versions, create revisions and previous values of all
 * events, and the final store.
 */
function storeProblems(firstRevision: number, { truth, logs, end }: Observations): string[] {
  const { lastRevision, kvs } = end;
  const problems: string[] = [];
  const states = new Map<string, KeyState>();
  /**
   * Keys whose state is uncertain, because an incompletely observed write may have changed them.
   */
  const uncertain = new Set<string>();
  const markUncertain = (keys: readonly string[]): void => {
    for (const key of keys) uncertain.add(key);
  };
  let next = firstRevision;
  for (const revision of truth.revisions) {
    markUncertain(truth.hiddenIn(next, revision - 1));
    next = revision + 1;
    for (const { key, value } of truth.at(revision)) {
      const before = states.get(key);
      const version = (before?.version ?? 0) + 1;
      const createRevision = before?.createRevision ?? revision;
      if (value === undefined) states.delete(key);
      else states.set(key, { value, createRevision, modRevision: revision, version });
      const isSure = !uncertain.has(key);
      // After a delete, the state of the key is certain again.
      if (value === undefined) uncertain.delete(key);
      if (!isSure) continue;
      const expected = value === undefined ? { createRevision: 0, version: 0 } : { createRevision, version };
      for (const log of logs) {
        const seen = log.at(revision).find((one) => one.key === key);
        if (seen === undefined) continue;
        const name = `${log.name}: ${key}@${revision}`;
        problems.push(...detailProblems(name, seen, expected, log.shape.prevKv ? before : undefined));
      }
    }
    markUncertain(truth.unseenAt(revision));
  }
  if (kvs === undefined) return problems;
  markUncertain(truth.hiddenIn(next, lastRevision));
  const stored = new Map(kvs.map((kv) => [kv.key.toString('latin1'), kv]));
  for (const key of new Set([...states.keys(), ...stored.keys()])) {
    const [kv, state] = [stored.get(key), states.get(key)];
    if (uncertain.has(key) || (kv?.modRevision === state?.modRevision && kv?.version === state?.version)) continue;
    problems.push(
      `the store holds ${key}@${kv?.modRevision} version ${kv?.version}, expected ${JSON.stringify(state)}`,
    );
  }
  return problems;
}

function detailProblems(
  name: string,
  seen: ObservedEvent,
  expected: { readonly createRevision: number; readonly version: number },
  before: KeyState | undefined,
): string[] {
  const problems: string[] = [];
  if (seen.createRevision !== expected.createRevision)
    problems.push(`${name} has create revision ${seen.createRevision}, expected ${expected.createRevision}`);
  if (seen.version !== expected.version)
    problems.push(`${name} is version ${seen.version}, expected ${expected.version}`);
  const { previous } = seen;
  // The previous value may have been compacted away; if present it must be right.
  if (previous !== undefined && (previous.value !== before?.value || previous.modRevision !== before.modRevision)) {
    problems.push(`${name} has previous value ${JSON.stringify(previous)}, expected ${JSON.stringify(before)}`);
  }
  return problems;
}
