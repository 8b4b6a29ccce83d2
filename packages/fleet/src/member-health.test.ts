import { ProgressState } from '@quorate/raft';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Health, type HealthSample, MemberHealth } from './member-health.ts';

const tickMs = 100;
const limits = { stallMs: 7_000, stableMs: 30_000 };
const healthy = { absentMs: undefined };

/** A member as its leader sees it, while the cluster commits an entry on every tick. */
class Observed {
  readonly #health = new MemberHealth(limits);
  #committedIndex = 1_000;
  #match = 1_000;

  up(forMs: number): Health {
    return this.#run(forMs, () => {
      this.#match = this.#committedIndex;
      return { progress: { match: this.#match, state: ProgressState.replicate } };
    });
  }

  down(forMs: number, hasQuorum = true): Health {
    return this.#run(forMs, () => ({ isConnected: false, hasQuorum }));
  }

  /** Stays connected without acknowledging an entry. */
  silent(forMs: number, state: ProgressState = ProgressState.replicate): Health {
    return this.#run(forMs, () => ({ progress: { match: this.#match, state } }));
  }

  receivesSnapshot(forMs: number): Health {
    const progress = { match: this.#match, state: ProgressState.snapshot };
    return this.#run(forMs, () => ({ progress, snapshotBytes: this.#committedIndex }));
  }

  /** Nothing is committed, because the cluster is idle or all its disks are stalled. */
  idle(forMs: number): Health {
    return this.#run(forMs, () => ({ committedIndex: this.#match }));
  }

  acknowledgeOne(): void {
    this.#match++;
  }

  #run(forMs: number, changes: () => Partial<HealthSample>): Health {
    let isConnected = true;
    for (let ms = 0; ms < forMs; ms += tickMs) {
      const progress = { match: this.#match, state: ProgressState.replicate };
      const sample = {
        isConnected: true,
        hasQuorum: true,
        snapshotBytes: 0,
        committedIndex: ++this.#committedIndex,
        progress,
        ...changes(),
      };
      this.#health.tick(sample, tickMs);
      isConnected = sample.isConnected;
    }
    return this.#health.current(isConnected);
  }
}

const anyMs = (minMs: number, maxMs: number): fc.Arbitrary<number> =>
  fc.integer({ min: minMs / tickMs, max: maxMs / tickMs }).map((ticks) => ticks * tickMs);

test('two restarts are each judged alone, and so is every one after a stable period', () => {
  const twoRestarts = fc.tuple(anyMs(100, 50_000), anyMs(100, 29_000), anyMs(100, 50_000));
  fc.assert(
    fc.property(fc.array(twoRestarts, { minLength: 1, maxLength: 3 }), (rounds) => {
      const member = new Observed();
      for (const [firstMs, betweenMs, secondMs] of rounds) {
        expect(member.down(firstMs).absentMs).toBe(firstMs);
        expect(member.up(betweenMs)).toMatchObject(healthy);
        expect(member.down(secondMs).absentMs).toBe(secondMs);
        expect(member.up(limits.stableMs)).toEqual({ ...healthy, isStable: true });
      }
    }),
  );
});

test('a crash loop is one absence from its first crash to its latest, also while the member is up', () => {
  const loop = fc.array(fc.tuple(anyMs(300, 10_000), anyMs(100, 29_000)), { minLength: 3, maxLength: 8 });
  fc.assert(
    fc.property(loop, (runs) => {
      const member = new Observed();
      const verdicts = runs.map(([downMs, upMs]) => member.down(downMs) && member.up(upMs));
      const absentMs = runs
        .flat()
        .slice(0, -1)
        .reduce((sum, ms) => sum + ms);
      expect(verdicts.at(-1)).toEqual({ absentMs, downReason: 'flapping', isStable: false });
      expect(member.up(limits.stableMs)).toEqual({ ...healthy, isStable: true });
    }),
  );
});

test("connection resets and the observer's own partitions are not failures of the member", () => {
  const member = new Observed();
  for (let i = 0; i < 5; i++) {
    member.down(200);
    member.up(1_000);
    expect(member.down(10_000, false).absentMs).toBe(10_000);
    expect(member.up(1_000)).toMatchObject(healthy);
  }
});

test('a connected member is absent from the stall limit until it acknowledges an entry', () => {
  const member = new Observed();
  member.up(100);
  expect(member.silent(6_900)).toMatchObject(healthy);
  expect(member.silent(10_000)).toMatchObject({ absentMs: 10_000, downReason: 'stalled' });
  expect(member.receivesSnapshot(5_000)).toMatchObject({ absentMs: 15_000, downReason: 'stalled' });
  expect(member.up(100)).toMatchObject(healthy);
});

test('a member is not stalled while nothing is committed, or while it falls behind but makes progress', () => {
  const member = new Observed();
  expect(member.idle(100_000)).toMatchObject(healthy);
  for (let i = 0; i < 20; i++) {
    member.acknowledgeOne();
    expect(member.silent(6_000)).toMatchObject(healthy);
  }
});

test('a member may receive a snapshot for any time, and take as long again and 30 s to install it', () => {
  const member = new Observed();
  member.up(100);
  expect(member.receivesSnapshot(200_000)).toMatchObject(healthy);
  expect(member.silent(230_000, ProgressState.probe)).toMatchObject(healthy);
  expect(member.silent(limits.stallMs, ProgressState.probe)).toMatchObject({ downReason: 'stalled' });
});

test('a member is not stalled by a long transfer that follows several interrupted ones', () => {
  const member = new Observed();
  member.up(100);
  for (let i = 0; i < 5; i++) {
    member.receivesSnapshot(3_000);
    member.silent(1_000, ProgressState.snapshot);
  }
  expect(member.receivesSnapshot(200_000)).toMatchObject(healthy);
});

test('a member is stalled if the transfer of its snapshot hangs', () => {
  const member = new Observed();
  member.up(100);
  member.receivesSnapshot(1_000);
  expect(member.silent(37_000, ProgressState.snapshot)).toMatchObject(healthy);
  expect(member.silent(2_000, ProgressState.snapshot)).toMatchObject({ downReason: 'stalled' });
});
