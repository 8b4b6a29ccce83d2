/** Long entries are applied incrementally but must appear atomic. */
import { DeleteRangeResponse, type Entry, InternalRaftRequest, RequestHeader, TxnResponse } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { knownLeases } from './testing/arbitraries.ts';
import { logs } from './testing/logs.ts';
import { del, op, put, txn } from './testing/requests.ts';
import { dump, TestStateMachine } from './testing/test-state-machine.ts';

/** Two keys per step and one step per slice. */
const slice = { ms: 0, keys: 2 };
const keys = Array.from({ length: 12 }, (_, i) => `k${String(i).padStart(2, '0')}`);

async function filled(): Promise<TestStateMachine> {
  const machine = await TestStateMachine.open({ slice });
  for (const key of keys) machine.do({ put: put(key, key) });
  await machine.commit();
  return machine;
}

function entry(index: number, id: number, fields: Partial<InternalRaftRequest>): Entry {
  const header = RequestHeader.create({ id, proposer: 1n });
  return {
    index,
    term: 1,
    type: 0,
    data: InternalRaftRequest.encode(InternalRaftRequest.create({ header, ...fields })),
  };
}

const deletion = { deleteRange: del('k', 'l', { prevKv: true }) };
const transaction = {
  txn: txn(op.put('a'), op.get('k', 'l'), op.del('k', 'k06'), op.get('k', 'l'), op.del('k06', 'l')),
};

test.each([
  ['a delete', deletion],
  ['a transaction', transaction],
])('%s of many keys is atomic for reads, commits and crashes', async (_name, fields) => {
  const machine = await filled();
  const before = machine.describe();
  const entries = [entry(13, 50, fields), entry(14, 51, { put: put('behind') })];
  let slices = 0;
  while (!machine.loop.apply(entries)) {
    slices++;
    expect(machine.loop.isWithinEntry).toBe(true);
    expect(machine.describe()).toBe(before);
    await machine.commit();
    const restarted = await machine.afterCrash();
    expect(restarted.describe()).toBe(before);
  }
  expect(slices).toBeGreaterThan(8);
  expect(machine.loop).toMatchObject({ appliedIndex: 14, isWithinEntry: false });
  expect([...machine.results.keys()].slice(-2)).toEqual([50, 51]);

  const atOnce = await machine.afterCrash();
  atOnce.loop.apply(entries);
  expect(machine.describe()).toBe(atOnce.describe());
  expect(dump(machine.backend)).toBe(dump(atOnce.backend));
  expect(machine.results.get(50)).toEqual(atOnce.results.get(50));
});

test('an incremental delete returns the previous key-value pairs', async () => {
  const machine = await filled();
  while (!machine.loop.apply([entry(13, 50, deletion)]));
  const { response } = machine.results.get(50) as { response: Buffer };
  const { deleted, prevKvs } = DeleteRangeResponse.decode(response);
  expect(deleted).toBe(keys.length);
  expect(prevKvs.map(({ key }) => key.toString())).toEqual(keys);
});

test('the store may be compacted between slices', async () => {
  const machine = await filled();
  for (const key of keys) machine.do({ put: put(key, 'again') });
  machine.do({ compaction: { revision: machine.store.currentRevision, physical: false } });
  const entries = [entry(26, 50, transaction)];
  while (!machine.loop.apply(entries)) machine.clock.drain();
  const { response } = machine.results.get(50) as { response: Buffer };
  const read = TxnResponse.decode(response).responses.map(({ responseRange }) => responseRange?.count);
  expect(read).toEqual([undefined, 12, undefined, 6, undefined]);
  expect(machine.fatals).toEqual([]);
});

test('incremental and one-step apply produce the same state and responses for any log', async () => {
  await fc.assert(
    fc.asyncProperty(logs(20), fc.integer({ min: 1, max: 3 }), async (log, keysMax) => {
      const atOnce = await TestStateMachine.open({ leases: knownLeases });
      const sliced = await TestStateMachine.open({ leases: knownLeases, slice: { ms: 0, keys: keysMax } });
      atOnce.loop.apply(log);
      while (!sliced.loop.apply(log));
      expect(dump(sliced.backend)).toBe(dump(atOnce.backend));
      expect([...sliced.results]).toEqual([...atOnce.results]);
    }),
    { numRuns: 100 },
  );
});

test('a call stops between entries once it has staged many bytes, and the next one continues', async () => {
  const machine = await TestStateMachine.open();
  const value = 'v'.repeat(3 * 1024 * 1024);
  const entries = [1, 2, 3, 4].map((index) => entry(index, index, { put: put('k', value) }));
  const call = () => [machine.loop.apply(entries), machine.loop.appliedIndex, machine.store.currentRevision];
  expect([call(), call()]).toEqual([
    [false, 3, 4],
    [true, 4, 5],
  ]);
});
