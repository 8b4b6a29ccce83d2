import { SeededRandom } from '@quorate/base';
import { Entry, EntryType, type LogHistory, type LogPosition } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  conflictsWith,
  encodeRunStart,
  historyContains,
  positionAt,
  randomRunId,
  runsKnownFrom,
  runsMax,
  withRun,
} from './log-history.ts';

/** Logs share the objects of their common prefix, and no others. */
type Log = readonly Entry[];

/** Leaders that each continue any prefix of any earlier log, as after arbitrary restores. */
const forkedLogs: fc.Arbitrary<Log[]> = fc
  .array(
    fc.record({
      parent: fc.nat(),
      dropped: fc.nat(4),
      termStep: fc.integer({ min: 1, max: 2 }),
      length: fc.integer({ min: 1, max: 4 }),
      version: fc.constantFrom('current', 'current', 'current', 'earlier', 'earlier, after forcing'),
    }),
    { minLength: 1, maxLength: 8 },
  )
  .map((leaders) => {
    const logs: Log[] = [[]];
    for (const { parent, dropped, termStep, length, version } of leaders) {
      const base = logs[parent % logs.length]!;
      const log = base.slice(0, Math.max(0, base.length - dropped));
      const lastTerm = log.at(-1)?.term ?? 0;
      const append = (term: number, data: Buffer = Buffer.alloc(0)): void =>
        void log.push(Entry.create({ index: log.length + 1, term, data }));
      if (version === 'earlier, after forcing' && log.length > 0) {
        append(lastTerm);
        forced.add(log.at(-1)!);
      }
      append(lastTerm + termStep, version === 'current' ? encodeRunStart(logs.length) : undefined);
      for (let i = 1; i < length; i++) append(lastTerm + termStep);
      logs.push(log);
    }
    return logs;
  });
const forced = new WeakSet<Entry>();

/** A member with a prefix of a log, which has forgotten the runs up to an index. */
const member = fc.record({ log: fc.nat(), dropped: fc.nat(3), forgotten: fc.oneof(fc.constant(0), fc.nat(12)) });

function memberOf(logs: Log[], choice: { log: number; dropped: number; forgotten: number }) {
  const whole = logs[choice.log % logs.length]!;
  const log = whole.slice(0, Math.max(0, whole.length - choice.dropped));
  return { log, history: historyOf(log, Math.min(choice.forgotten, log.length)) };
}

function historyOf(log: Log, forgotten = 0): LogHistory {
  let runs = runsKnownFrom(log[forgotten - 1] ?? { index: 0, term: 0 });
  for (const entry of log.slice(forgotten)) if (entry.term !== runs.at(-1)?.term) runs = withRun(runs, entry);
  return { runs, lastIndex: log.length, commitIndex: log.length };
}

const isPrefix = (prefix: Log, log: Log): boolean => prefix.every((entry, i) => entry === log[i]);
const lastOf = (history: LogHistory): LogPosition => positionAt(history, history.lastIndex)!;
const numRuns = 3_000;

test('says no, and reports a conflict, only for logs that have forked', () => {
  fc.assert(
    fc.property(forkedLogs, member, member, (logs, first, second) => {
      const [own, other] = [memberOf(logs, first), memberOf(logs, second)];
      if (!isPrefix(own.log, other.log) && !isPrefix(other.log, own.log)) return;
      expect(historyContains(other.history, lastOf(own.history))).not.toBe('no');
      expect(conflictsWith(own.history, other.history)).toBe(false);
    }),
    { numRuns },
  );
});

test('says yes only for a prefix', () => {
  fc.assert(
    fc.property(forkedLogs, member, member, (logs, first, second) => {
      const [own, other] = [memberOf(logs, first), memberOf(logs, second)];
      // An earlier version leads a term of its own directly after forcing, before it meets any member.
      const wasInterrupted = ({ log }: { log: Log }): boolean =>
        log.some((entry, i) => forced.has(entry) && log[i + 1] !== logs.find((all) => all[i] === entry)![i + 1]);
      if (wasInterrupted(own) || wasInterrupted(other)) return;
      if (historyContains(other.history, lastOf(own.history)) === 'yes')
        expect(isPrefix(own.log, other.log)).toBe(true);
    }),
    { numRuns },
  );
});

test('decides every index that both logs have, if all runs have IDs', () => {
  fc.assert(
    fc.property(forkedLogs, member, member, (logs, first, second) => {
      const [own, other] = [memberOf(logs, { ...first, forgotten: 0 }), memberOf(logs, { ...second, forgotten: 0 })];
      const runs = [...own.history.runs, ...other.history.runs];
      if (runs.some(({ runId }) => runId === 0) || [...own.log, ...other.log].some((entry) => forced.has(entry)))
        return;
      for (const entry of own.log.slice(0, other.log.length)) {
        const expected = other.log[entry.index - 1] === entry ? 'yes' : 'no';
        expect(historyContains(other.history, positionAt(own.history, entry.index)!)).toBe(expected);
      }
    }),
    { numRuns },
  );
});

const run = (index: number, term: number, runId: number): LogPosition => ({ index, term, runId });
const history = { runs: [run(10, 3, 33), run(20, 5, 55)], lastIndex: 25, commitIndex: 25 };

test.for([
  ['beyond its end, in an earlier term', run(30, 3, 33), 'no'],
  ['beyond its end, in its last run', run(30, 5, 55), 'unknown'],
  ['beyond its end, in another run of its last term', run(30, 5, 56), 'no'],
  ['before its start, in an earlier term', run(5, 2, 22), 'unknown'],
  ['before its start, in a later term', run(5, 4, 44), 'no'],
  ['without a run ID, in the same term', run(15, 3, 0), 'unknown'],
  ['without a run ID, in another term', run(15, 4, 0), 'no'],
] as const)('compares a history with a position %s', ([, position, expected]) => {
  expect(historyContains(history, position)).toBe(expected);
});

test('uncommitted entries conflict only if they reuse a term', () => {
  const withTail = (tail: LogPosition) => ({ runs: [run(10, 3, 33), tail], lastIndex: 22, commitIndex: 17 });
  expect(conflictsWith(withTail(run(18, 4, 44)), history)).toBe(false);
  expect(conflictsWith(withTail(run(20, 5, 56)), history)).toBe(true);
});

test('keeps the latest runs, and takes IDs only from entries that start one', () => {
  const id = randomRunId(new SeededRandom(1));
  let runs: LogPosition[] = [];
  for (let term = 1; term <= runsMax + 1; term++) {
    runs = withRun(runs, Entry.create({ index: term, term, data: encodeRunStart(id) }));
  }
  expect([runs.length, runs[0]]).toEqual([runsMax, run(2, 2, id)]);
  const others = [{ data: Buffer.of(0xff) }, { type: EntryType.ENTRY_CONF_CHANGE, data: encodeRunStart(id) }];
  for (const other of others)
    expect(withRun([], Entry.create({ ...other, index: 1, term: 1 }))).toEqual([run(1, 1, 0)]);
});
