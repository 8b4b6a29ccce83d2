/**
 * Checks that our history checker and Porcupine agree, for both a correct store and a faulty one.
 */
import { needs } from '@quorate/base/testing';
import { type Call, checkRun, historyLines } from '@quorate/checker';
import { describe, expect, test } from 'vitest';
import { porcupineProgram, runPorcupine } from '../support/workloads/porcupine.ts';
import { SeenStore } from '../support/workloads/seen-store.ts';

const key = 'x';
const put = (value: string): Call => ({ kind: 'put', key, value });
const get: Call = { kind: 'get', key, serializable: false };
const swap = (store: SeenStore, value: string): Call => {
  const held = store.state.get(key)!;
  return { kind: 'swap', key, expectModRevision: held.modRevision, expected: held.value, value };
};

/** Calls on one key, and the faults injected between them. */
const faults: Readonly<Record<string, (store: SeenStore) => void>> = {
  'an acknowledged write is lost': (store) => {
    const before = store.state;
    store.call(put('new'));
    store.state = before;
    store.call(get);
  },
  'a deletion is undone': (store) => {
    const before = store.state;
    store.call({ kind: 'delete', key });
    store.state = before;
    store.call(get);
  },
  'one read is served from an old state': (store) => {
    const before = store.state;
    store.call(put('new'));
    const now = store.state;
    store.state = before;
    store.call(get);
    store.state = now;
    store.call(get);
  },
  'a read sees a write that has not begun': (store) => {
    const before = store.state;
    store.state = new Map([...before, [key, { value: 'new', modRevision: store.nextRevision }]]);
    store.call(get);
    store.state = before;
    store.call(put('new'));
  },
  'two swaps replace the same value': (store) => {
    const [first, second] = [swap(store, 'new'), swap(store, 'newer')];
    const before = store.state;
    store.call(first);
    store.state = before;
    store.call(second);
  },
  'a swap is applied twice': (store) => {
    store.call(swap(store, 'swapped'));
    store.call(put('new'));
    store.state = new Map([...store.state, [key, { value: 'swapped', modRevision: store.nextRevision }]]);
    store.call({ kind: 'put', key: 'y', value: 'other' });
    store.call(get);
  },
};

const seeds = [1, 2, 3];

function historyOf(store: SeenStore): string {
  return [...historyLines(store.run.calls)].join('');
}

describe('both checkers', needs(porcupineProgram), () => {
  test.each(seeds)('accept a correct store (seed %i)', async (seed) => {
    const store = new SeenStore(seed);
    store.live(1_000);
    expect(checkRun(store.run)).toEqual([]);
    expect(await runPorcupine(historyOf(store))).toBe('ok');
  });

  test.each(Object.entries(faults))('detect that %s', async (_name, fault) => {
    for (const seed of seeds) {
      const store = new SeenStore(seed);
      store.live(200);
      store.call(put('old'));
      fault(store);
      store.live(200);
      const [finding] = checkRun(store.run);
      expect(`${finding?.text} ${finding?.operations.map(({ call }) => call.key)}`).toMatch(/\bx\b/);
      expect(await runPorcupine(historyOf(store))).toMatch(/^illegal\n.*"key":"x"/);
    }
  });
});
