/**
 * Crash consistency and determinism: the state on disk is always the result of a prefix of the log.
 */
import { type Backend, MemoryBackendFactory } from '@quorate/backend';
import { CorruptionError, type CrashPoints, SimulatedCrash } from '@quorate/base';
import { countFault, scaled } from '@quorate/base/testing';
import { type Entry, EntryType, InternalRaftRequest, PutRequest } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { knownLeases } from './testing/arbitraries.ts';
import { logs } from './testing/logs.ts';
import { dump, emptyBackend, TestStateMachine, type TestStateMachineOptions } from './testing/test-state-machine.ts';

function open(options: TestStateMachineOptions): Promise<TestStateMachine> {
  return TestStateMachine.open({ leases: knownLeases, ...options });
}

/** Returns the state after each prefix of the log, starting with the empty one. */
async function statesOf(log: readonly Entry[]): Promise<string[]> {
  const machine = await open({});
  const states = [machine.describe()];
  for (const entry of log) {
    machine.loop.apply([entry]);
    states.push(machine.describe());
  }
  return states;
}

/**
 * Counts disk operations and crash points and crashes at one of them. It may commit at any point,
 * as real code could.
 */
class Fate implements CrashPoints {
  #backend: Backend | undefined;
  readonly #diesAt: number;
  readonly #commitsAt: (moment: number) => boolean;
  moments = 0;

  constructor(diesAt: number, commitsAt: (moment: number) => boolean) {
    this.#diesAt = diesAt;
    this.#commitsAt = commitsAt;
  }

  hit(): void {
    this.#moment();
    if (this.#commitsAt(this.moments)) this.#backend?.commit();
  }

  watch(backend: Backend): void {
    this.#backend = backend;
    for (const name of ['get', 'range', 'visit', 'put', 'putAll', 'remove'] as const) {
      const operation = backend[name];
      backend[name] = (...args: unknown[]) => {
        this.#moment();
        return Reflect.apply(operation, backend, args);
      };
    }
  }

  #moment(): void {
    this.moments++;
    if (this.moments === this.#diesAt) throw new SimulatedCrash('somewhere');
  }
}

/**
 * Applies the log in batches of `batch`, with compaction in between, until the crash. Returns the
 * stores that a restart finds.
 */
async function live(log: readonly Entry[], fate: Fate, batch: number): Promise<MemoryBackendFactory> {
  // A commit is durable as soon as it starts, so a crash in the same call keeps it.
  const stores = new MemoryBackendFactory({ schedule: (_step, run) => run() });
  const machine = await open({ stores, crash: fate });
  fate.watch(machine.backend);
  try {
    for (let at = 0; at < log.length; at += batch) {
      machine.loop.apply(log.slice(at, at + batch));
      do {
        await commitsFinished();
        // Background work reports errors instead of throwing them.
        if (machine.fatals.length > 0) throw machine.fatals[0];
      } while (machine.clock.step());
    }
  } catch (error) {
    if (!isCrash(error)) throw error;
    countFault('crashes at a store operation or crash point');
  }
  return stores.durableCopy();
}

/** Lets the backend notice that a commit is done and start the next queued one, which takes microtasks. */
async function commitsFinished(): Promise<void> {
  for (let i = 0; i < 5; i++) await Promise.resolve();
}

/** The loop wraps a crash inside the store, as it does any error there. */
function isCrash(error: unknown): boolean {
  return error instanceof SimulatedCrash || (error instanceof Error && error.cause instanceof SimulatedCrash);
}

test('a crash at any operation leaves a log prefix applied, and replay reaches the same final state', async () => {
  const runs = scaled(50);
  let deaths = 0;
  await fc.assert(
    fc.asyncProperty(
      logs(6),
      fc.integer({ min: 1, max: 3 }),
      fc.integer({ min: 1, max: 7 }),
      async (log, batch, every) => {
        const states = await statesOf(log);
        const commitsAt = (moment: number): boolean => moment % every === 0;
        const lifetime = new Fate(Number.POSITIVE_INFINITY, commitsAt);
        await live(log, lifetime, batch);
        for (let diesAt = 1; diesAt <= lifetime.moments; diesAt++) {
          const restarted = await open({ stores: await live(log, new Fate(diesAt, commitsAt), batch) });
          expect(restarted.describe()).toBe(states[restarted.loop.appliedIndex]);
          restarted.loop.apply(log);
          restarted.settle();
          expect(restarted.describe()).toBe(states[log.length]);
          deaths++;
        }
      },
    ),
    { numRuns: runs },
  );
  expect(deaths).toBeGreaterThan(6 * runs);
});

test('writes the index exactly once per call', async () => {
  await fc.assert(
    fc.asyncProperty(logs(12), fc.integer({ min: 1, max: 5 }), async (log, batch) => {
      const backend = await emptyBackend();
      const written: number[] = [];
      const put = backend.put.bind(backend);
      backend.put = (bucket, key, value) => {
        if (key === 'consistent_index') written.push(value.readUInt32BE(4));
        put(bucket, key, value);
      };
      const machine = await open({ backend });
      const last: number[] = [];
      for (let at = 0; at < log.length; at += batch) {
        machine.loop.apply(log.slice(at, at + batch));
        last.push(Math.min(at + batch, log.length));
        machine.settle();
        await machine.commit();
      }
      await open({ backend });
      expect(written).toEqual(last);
    }),
  );
});

test('a failed entry commits nothing from its batch, and a restart reapplies the earlier entries', async () => {
  const good = (index: number): Entry => ({
    index,
    term: 1,
    type: EntryType.ENTRY_NORMAL,
    data: InternalRaftRequest.encode(InternalRaftRequest.create({ put: PutRequest.create({ key: Buffer.from('a') }) })),
  });
  const bad: Entry = { index: 3, term: 1, type: EntryType.ENTRY_NORMAL, data: Buffer.from([0xff]) };
  const machine = await open({});
  expect(() => machine.loop.apply([good(1), good(2), bad, good(4)])).toThrow(CorruptionError);
  await expect(machine.commit()).rejects.toThrow(CorruptionError);
  const restarted = await machine.afterCrash({ leases: knownLeases });
  expect(restarted.loop.appliedIndex).toBe(0);
  restarted.loop.apply([good(1), good(2)]);
  expect(restarted.store.currentRevision).toBe(3);
});

test('a power failure during commits also leaves a log prefix applied', async () => {
  const schedule = fc.array(fc.constantFrom('apply', 'apply', 'ask', 'step', 'settle'), { maxLength: 30 });
  await fc.assert(
    fc.asyncProperty(logs(12), schedule, fc.integer({ min: 0, max: 3 }), async (log, actions, keepUnflushed) => {
      const states = await statesOf(log);
      const steps: (() => void)[] = [];
      const stores = new MemoryBackendFactory({ schedule: (_step, run) => steps.push(run) });
      const machine = await open({ backend: await stores.open('db') });
      for (const action of actions) {
        if (action === 'apply') machine.loop.apply(log.slice(machine.loop.appliedIndex, machine.loop.appliedIndex + 1));
        else if (action === 'ask') void machine.commit();
        else if (action === 'settle') machine.settle();
        else steps.shift()?.();
        await commitsFinished();
      }
      stores.crash({ keepUnflushed });
      countFault('power failures');
      const restarted = await open({ backend: await stores.open('db') });
      expect(restarted.describe()).toBe(states[restarted.loop.appliedIndex]);
      restarted.loop.apply(log);
      restarted.settle();
      expect(restarted.describe()).toBe(states[log.length]);
    }),
    { numRuns: scaled(100) },
  );
});

test('two members that apply the same log store identical bytes, regardless of the proposer', async () => {
  await fc.assert(
    fc.asyncProperty(logs(25), fc.integer({ min: 1, max: 5 }), async (log, batch) => {
      const one = await open({ memberId: 1n });
      const two = await open({ memberId: 2n });
      for (const entry of log) one.loop.apply([entry]);
      for (let at = 0; at < log.length; at += batch) two.loop.apply(log.slice(at, at + batch));
      expect(two.describe()).toBe(one.describe());
      expect(dump(two.backend)).toBe(dump(one.backend));
      one.settle();
      two.settle();
      expect(dump(two.backend)).toBe(dump(one.backend));
      expect([...one.fatals, ...two.fatals]).toEqual([]);
    }),
    { numRuns: scaled(100) },
  );
});

test('a restart between any two entries changes nothing', async () => {
  await fc.assert(
    fc.asyncProperty(logs(10), async (log) => {
      const states = await statesOf(log);
      let machine = await open({});
      for (const [i, entry] of log.entries()) {
        machine.loop.apply([entry]);
        machine.settle();
        await machine.commit();
        machine = await machine.afterCrash({ leases: knownLeases });
        countFault('restarts');
        expect(machine.describe()).toBe(states[i + 1]);
      }
    }),
    { numRuns: scaled(40) },
  );
});
