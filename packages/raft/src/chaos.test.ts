/**
 * Randomized histories of a random cluster in both storage modes: crashes that lose unsynced
 * writes; dropped, duplicated, reordered and misrouted messages; partitions; compaction;
 * configuration changes; leadership transfers. Invariants R1 to R9 hold after every step, reads are
 * never stale, and the cluster recovers once the faults stop. Runs are deterministic.
 */
import { scaled, testSeed } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type ChaosAction, ChaosCluster, type ChaosKind, type ChaosOptions } from './testing/chaos-cluster.ts';

const runs = scaled(400);
const seed = testSeed();

const weights: Record<ChaosKind, number> = {
  run: 16,
  deliver: 40,
  ready: 30,
  threads: 30,
  tick: 12,
  propose: 10,
  read: 12,
  hedge: 2,
  change: 4,
  transfer: 2,
  campaign: 1,
  forget: 1,
  unreachable: 2,
  drop: 5,
  duplicate: 5,
  misdeliver: 1,
  cut: 2,
  reconnect: 2,
  compact: 5,
  crash: 2,
  restart: 4,
};

const kinds = Object.entries(weights).map(([kind, weight]) => ({
  arbitrary: fc.constant(kind as ChaosKind),
  weight,
}));

const action: fc.Arbitrary<ChaosAction> = fc.record({
  kind: fc.oneof(...kinds),
  x: fc.noBias(fc.nat(0xffff)),
  y: fc.noBias(fc.nat(0xffff)),
});

function optionsFor(asyncStorageWrites: boolean): fc.Arbitrary<ChaosOptions> {
  return fc.record({
    seed: fc.nat(),
    voters: fc.integer({ min: 1, max: 5 }),
    learners: fc.integer({ min: 0, max: 2 }),
    asyncStorageWrites: fc.constant(asyncStorageWrites),
    preVote: fc.boolean(),
    checkQuorum: fc.boolean(),
    maxInflightMsgs: fc.constantFrom(1, 2, 3, 64),
    maxSizePerMsg: fc.constantFrom(0, 100, 300, 1_000_000),
    maxCommittedSizePerReady: fc.constantFrom(1, 100, 300, 1_000_000),
    maxUncommittedEntriesSize: fc.constantFrom(1, 400, Number.POSITIVE_INFINITY),
  });
}

for (const asyncStorageWrites of [false, true]) {
  const mode = asyncStorageWrites ? 'asynchronous' : 'synchronous';
  test(`a cluster with ${mode} storage writes stays safe under faults and recovers`, { timeout: 600_000 }, () => {
    const seen = { committed: 0, leaders: 0, changes: 0, reads: 0 };
    fc.assert(
      fc.property(
        optionsFor(asyncStorageWrites),
        fc.array(action, { minLength: 200, maxLength: 600, size: 'max' }),
        (options, actions) => {
          const cluster = new ChaosCluster(options);
          for (const each of actions) cluster.act(each);
          cluster.heal();
          seen.committed += cluster.ledger.committedTo;
          seen.leaders += cluster.ledger.leaders;
          seen.changes += cluster.ledger.changes;
          seen.reads += cluster.readsConfirmed;
        },
      ),
      { numRuns: runs, seed },
    );
    // Guard against vacuous runs by requiring a minimum average amount of activity.
    expect(seen.committed / runs).toBeGreaterThan(20);
    expect(seen.leaders / runs).toBeGreaterThan(2);
    expect(seen.changes / runs).toBeGreaterThan(1);
    expect(seen.reads / runs).toBeGreaterThan(1);
  });
}
