import { Entry } from '@quorate/proto';
import { expect, test } from 'vitest';
import { ConsistentIndex } from './consistent-index.ts';
import { encodeRunStart } from './log-history.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';

const runs = [
  { index: 1, term: 1, runId: 0 },
  { index: 2, term: 2, runId: 22 },
];

async function withTwoRuns(): Promise<TestStateMachine> {
  const machine = await TestStateMachine.open();
  machine.loop.apply([
    Entry.create({ index: 1, term: 1 }),
    Entry.create({ index: 2, term: 2, data: encodeRunStart(22) }),
    Entry.create({ index: 3, term: 2 }),
  ]);
  return machine;
}

/** Applies an entry like 0.12.0, which does not update the history, and reopens the store. */
function afterEarlierVersion({ backend }: TestStateMachine, term: number): Promise<TestStateMachine> {
  const index = new ConsistentIndex(backend);
  index.moveTo({ index: 4, term });
  index.stage();
  return TestStateMachine.open({ backend });
}

test('the first entry of a run changes only the history, and responds to no caller', async () => {
  const { loop, store, results } = await withTwoRuns();
  expect([loop.appliedHistory, store.currentRevision, results.size]).toEqual([
    { runs, lastIndex: 3, commitIndex: 3 },
    1,
    0,
  ]);
});

test('keeps the stored runs if an earlier version only continued the last one', async () => {
  const { loop } = await afterEarlierVersion(await withTwoRuns(), 2);
  expect(loop.appliedHistory).toEqual({ runs, lastIndex: 4, commitIndex: 4 });
});

test('drops the stored runs if an earlier version applied a later term', async () => {
  const { loop, backend } = await afterEarlierVersion(await withTwoRuns(), 3);
  loop.apply([Entry.create({ index: 5, term: 4, data: encodeRunStart(44) })]);
  expect((await TestStateMachine.open({ backend })).loop.appliedHistory.runs).toEqual([
    { index: 4, term: 3, runId: 0 },
    { index: 5, term: 4, runId: 44 },
  ]);
});
