import { SeededRandom, unlessAborted } from '@quorate/base';
import { scaled } from '@quorate/base/testing';
import { SnapshotResponse } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { BackedUpCluster, Write } from '../testing/backed-up-cluster.ts';
import { copyOf, replaceChange, restoredFrom, TestBackup } from '../testing/test-backup.ts';
import { endOfSeries, listSeries } from './catalog.ts';
import type { BackupFile } from './file-names.ts';
import type { StateSelector } from './select-state.ts';
import { unknownLeaseTtl } from './write-snapshot.ts';

const hourMs = 3_600_000;

/** Derives the TTL from the lease ID, so that a restored lease can be checked. */
const ttlOf = (lease: bigint): number => 100 + Number(lease);

/** All revisions that the directory claims to cover. */
async function revisionsOf(disk: Parameters<typeof listSeries>[0]): Promise<number[]> {
  const revisions = new Set<number>();
  for (const series of await listSeries(disk)) {
    const first = series.fulls[0]?.revision ?? Number.POSITIVE_INFINITY;
    for (let revision = first; revision <= (await endOfSeries(disk, series)).revision; revision++)
      revisions.add(revision);
  }
  return [...revisions];
}

/** Restores a revision, and compares it with what the cluster had. */
async function expectRevision(
  disk: Parameters<typeof listSeries>[0],
  cluster: BackedUpCluster,
  revision: number,
): Promise<void> {
  const restored = await restoredFrom(disk, { revision });
  const kvs = cluster.stateAt(revision);
  expect(restored).toMatchObject({ revision, kvs });
  const unknown = kvs.filter(({ lease }) => lease !== 0n && restored.leases.get(lease) !== ttlOf(lease));
  // Only a lease that has ended may lack its TTL, and the restore counts its keys.
  for (const { lease } of unknown) {
    expect([cluster.leases.has(lease), restored.leases.get(lease)]).toEqual([false, unknownLeaseTtl]);
  }
  const counts = restored.warnings.flatMap((text) => /60 s after a restore: (\d+)/.exec(text)?.[1] ?? []);
  expect(counts.map(Number)).toEqual(unknown.length === 0 ? [] : [unknown.length]);
}

const key = fc.constantFrom('a', 'b', 'c', 'd', 'é', '');
const lease = fc.option(fc.constantFrom(1n, 2n, 3n), { nil: undefined, freq: 3 });
const put = fc.record({ key: key.map((name) => `k${name}`), value: fc.string({ maxLength: 20 }), lease });
const remove = fc.record({ key: key.map((name) => `k${name}`), value: fc.constant(undefined) });
const step = fc.oneof(
  {
    weight: 12,
    arbitrary: fc.record({
      kind: fc.constant('write' as const),
      writes: fc.array(fc.oneof(put, put, remove), { minLength: 1, maxLength: 4 }),
    }),
  },
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant('wait' as const), ms: fc.constantFrom(1, 150, 5_000, hourMs) }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('compact' as const), back: fc.nat(6) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('revoke' as const), lease: fc.constantFrom(1n, 2n, 3n) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('stop' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('once' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('crash' as const), seed: fc.nat() }) },
);

describe('any history with any interruptions', () => {
  test('can be restored to every revision that the backup lists, even from a truncated copy', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(step, { maxLength: 40 }),
        fc.record({ sizeBytes: fc.constantFrom(1, 300, 1_000_000), cutBytes: fc.nat(400), pick: fc.nat() }),
        async (steps, { sizeBytes, cutBytes, pick }) => {
          const backup = new TestBackup({ limits: { sizeBytes, ageMs: hourMs }, fullEveryMs: 2 * hourMs });
          const { cluster, clock, disk } = backup;
          // The leases are granted later, so that only the changes have their TTLs.
          await backup.once();
          for (const id of [1n, 2n, 3n]) cluster.leases.set(id, ttlOf(id));
          let isRunning = false;
          for (const one of steps) {
            if (one.kind === 'write') cluster.write(one.writes);
            else if (one.kind === 'wait') await clock.run(one.ms);
            else if (one.kind === 'compact') cluster.compact(cluster.revision - one.back);
            else if (one.kind === 'revoke') cluster.endLease(one.lease);
            else if (one.kind === 'crash') {
              if (isRunning) backup.crash(new SeededRandom(one.seed));
              isRunning = false;
            } else if (isRunning) {
              await backup.stop();
              isRunning = false;
            } else if (one.kind === 'once') {
              expect(await backup.once()).toBe(cluster.revision);
            } else {
              backup.start();
              isRunning = true;
            }
          }
          if (isRunning) await backup.stop();
          await backup.once();
          const revisions = await revisionsOf(disk);
          expect(revisions).toContain(cluster.revision);
          await expectRevision(disk, cluster, revisions[pick % revisions.length]!);
          await expectRevision(disk, cluster, cluster.revision);
          const copy = await copyOf(disk, cutBytes);
          for (const revision of await revisionsOf(copy)) await expectRevision(copy, cluster, revision);
        },
      ),
      { numRuns: scaled(60) },
    );
  });
});

describe('a day with a compaction every five minutes, as under Kubernetes,', () => {
  test('can be restored to any of its revisions and times', async () => {
    const random = new SeededRandom(1);
    const backup = new TestBackup({ fullEveryMs: hourMs });
    const { cluster, clock, disk } = backup;
    for (let id = 1n; id <= 5n; id++) cluster.leases.set(id, ttlOf(id));
    /** The revisions that clients saw, in chronological order. */
    const seen: { readonly atMs: number; readonly revision: number }[] = [];
    backup.start();
    await clock.run(1_000);
    const begunMs = clock.wallMs();
    for (let compactMs = begunMs, fiveMinutesAgo = 1; clock.wallMs() < begunMs + 24 * hourMs; ) {
      cluster.write(randomWrites(random));
      seen.push({ atMs: clock.wallMs(), revision: cluster.revision });
      await clock.run(1 + random.below(40_000));
      if (clock.wallMs() - compactMs >= 300_000) {
        cluster.compact(fiveMinutesAgo);
        fiveMinutesAgo = cluster.revision;
        compactMs = clock.wallMs();
      }
      // The recorder is also restarted occasionally, as for an upgrade.
      if (random.below(500) === 0) {
        await backup.stop();
        backup.start();
      }
    }
    await clock.run(60_000);
    await backup.stop();
    expect(backup.seriesEvents.filter((event) => !event.startsWith('continued'))).toEqual(['begun 1']);
    expect(cluster.revision).toBeGreaterThan(3_000);
    for (let i = 0; i < 200; i++) await expectRevision(disk, cluster, 1 + random.below(cluster.revision));
    for (let i = 0; i < 20; i++) {
      const timeMs = begunMs + random.below(24 * hourMs);
      const { revision } = seen.findLast(({ atMs }) => atMs <= timeMs)!;
      expect(await backup.restored({ timeMs })).toMatchObject({ revision });
    }
  });
});

function randomWrites(random: SeededRandom): Write[] {
  return Array.from({ length: 1 + random.below(3) }, () => ({
    key: `k${random.below(80)}`,
    value: random.below(5) === 0 ? undefined : 'v'.repeat(random.below(100)),
    lease: random.below(6) === 0 ? BigInt(1 + random.below(5)) : undefined,
  }));
}

describe('an interruption', () => {
  test('by a power failure loses less than one second of writes', async () => {
    for (let seed = 0; seed < 50; seed++) {
      const backup = new TestBackup();
      const { cluster, clock } = backup;
      backup.start();
      for (let i = 0; i < 20; i++) {
        cluster.write([{ key: `k${i % 3}`, value: 'v'.repeat(i * 40) }]);
        await clock.run(100);
      }
      backup.crash(new SeededRandom(seed));
      // A partly synced tail cannot be reported from corruption, so the revision may have to be
      // named.
      const { revision } = await endOfSeries(backup.disk, (await listSeries(backup.disk))[0]!);
      const { kvs } = await backup.restored({ revision });
      expect(revision).toBeGreaterThan(cluster.revision - 10);
      expect(kvs).toEqual(cluster.stateAt(revision));
      expect(await backup.once()).toBe(cluster.revision);
      expect(backup.seriesEvents.at(-1)).toBe(`continued ${revision}`);
    }
  });

  test('by member failures and leader loss leaves no gap', async () => {
    const backup = new TestBackup();
    const { cluster, clock } = backup;
    cluster.dead.add('a:1');
    backup.start();
    for (let i = 0; i < 5; i++) {
      await clock.run(3_000);
      cluster.write([{ key: 'a', value: `${i}` }]);
      cluster.loseLeader();
      cluster.write([{ key: 'b', value: `${i}` }]);
    }
    await clock.run(3_000);
    expect(await backup.stop()).toBe(cluster.revision);
    expect(backup.seriesEvents).toEqual(['begun 1']);
    for (const revision of await revisionsOf(backup.disk)) await expectRevision(backup.disk, cluster, revision);
  });

  test('that outlasts the history of the cluster is bridged by a full backup', async () => {
    const backup = new TestBackup();
    const { cluster } = backup;
    cluster.write([{ key: 'a', value: '1' }]);
    await backup.once();
    for (const value of ['2', '3', '4']) cluster.write([{ key: 'a', value }]);
    cluster.compact(4);
    await backup.once();
    expect(backup.seriesEvents).toEqual(['begun 2', 'compacted', 'begun 5']);
    for (const revision of [2, 5]) await expectRevision(backup.disk, cluster, revision);
    await expect(backup.restored({ revision: 3 })).rejects.toThrow(
      'revision 3 is not in this backup, which has 2 to 2 (series 1) and 5 to 5 (series 2)',
    );
  });

  test('in which the cluster was restored from an older state starts a new series', async () => {
    const backup = new TestBackup();
    const { cluster } = backup;
    for (const value of ['1', '2', '3']) cluster.write([{ key: 'a', value }]);
    await backup.once();
    const timeMs = backup.clock.wallMs();
    backup.clock.advance(5_000);
    cluster.restore(3);
    for (const value of ['other', 'values']) cluster.write([{ key: 'a', value }]);
    await backup.once();
    expect(backup.seriesEvents).toEqual(['begun 4', 'replaced', 'begun 5']);
    const valueAt = async (selector?: StateSelector) => (await backup.restored(selector)).kvs[0]!.value.toString();
    expect(await valueAt()).toBe('values');
    await expect(valueAt({ revision: 4 })).rejects.toThrow(
      'revision 4 is ambiguous, because several series have it; choose with --series 1 or --series 2',
    );
    expect(await valueAt({ revision: 4, series: 1 })).toBe('3');
    expect(await valueAt({ revision: 4, series: 2 })).toBe('other');
    // Both series have the same state here.
    expect(await valueAt({ revision: 3 })).toBe('2');
    expect(await valueAt({ timeMs })).toBe('3');
  });
});

test('reports an unresponsive cluster once, and again when it recovers', async () => {
  const backup = new TestBackup();
  const { cluster, clock, events } = backup;
  const reported = (): string[] =>
    events.map(({ kind }) => kind).filter((kind) => kind === 'stalled' || kind === 'recovered');
  backup.start();
  await clock.run(10 * 60_000);
  expect(reported()).toEqual([]);
  cluster.dead.add('');
  await clock.run(10 * 60_000);
  expect(reported()).toEqual(['stalled']);
  cluster.dead.clear();
  await clock.run(60_000);
  expect(reported()).toEqual(['stalled', 'recovered']);
  await backup.stop();
});

test('a single run fails immediately when it is stopped during its full backup', async () => {
  const stop = new AbortController();
  const backup = new TestBackup({ signal: stop.signal });
  backup.cluster.maintenance.snapshot = async function* (call) {
    yield SnapshotResponse.create();
    await unlessAborted(new Promise(() => undefined), call!.signal!);
  };
  backup.clock.after(1_000, () => stop.abort(new Error('stopped')));
  await expect(backup.once()).rejects.toThrow('stopped');
});

test('the first full backup provides the revisions that were not yet compacted', async () => {
  const backup = new TestBackup();
  const { cluster, disk } = backup;
  for (const value of ['1', '2', undefined, '4']) cluster.write([{ key: 'a', value }]);
  cluster.compact(3);
  await backup.once();
  for (const revision of [3, 4, 5]) await expectRevision(disk, cluster, revision);
  await expect(backup.restored({ revision: 2 })).rejects.toThrow('revision 2 is not in this backup');
});

test('a time before the first full backup can be restored unless its revision was compacted', async () => {
  for (const isCompacted of [false, true]) {
    const backup = new TestBackup();
    const { cluster, clock } = backup;
    cluster.dead.add('a:1').add('b:1');
    backup.start();
    await clock.run(1_000);
    cluster.write([{ key: 'a', value: 'then' }]);
    await clock.run(10_000);
    const timeMs = clock.wallMs() - 1;
    cluster.write([{ key: 'a', value: 'later' }]);
    if (isCompacted) cluster.compact(cluster.revision);
    cluster.dead.clear();
    await clock.run(120_000);
    await backup.stop();
    const restored = backup.restored({ timeMs });
    if (isCompacted) await expect(restored).rejects.toThrow('revision 2 was already compacted when 0001-');
    else expect(String((await restored).kvs[0]!.value)).toBe('then');
  }
});

test('a full backup taken while the clock was ahead does not postpone the next one', async () => {
  const backup = new TestBackup();
  const { disk, cluster } = backup;
  await backup.once();
  const [{ name }] = (await listSeries(disk))[0]!.fulls as [BackupFile];
  await disk.rename(name, name.replace('-2023', '-2099'));
  cluster.write([{ key: 'a', value: '1' }]);
  await backup.once();
  expect(backup.events.filter(({ kind }) => kind === 'full')).toHaveLength(2);
});

test('retention covers the configured period, and little more', async () => {
  const backup = new TestBackup({ fullEveryMs: hourMs, keepMs: 3 * hourMs, limits: { sizeBytes: 200, ageMs: hourMs } });
  const { cluster, clock, disk } = backup;
  backup.start();
  const revisions: number[] = [];
  for (let hour = 0; hour < 12; hour++) {
    for (let i = 0; i < 6; i++) {
      cluster.write([{ key: `k${i}`, value: `${hour}` }]);
      await clock.run(hourMs / 6);
    }
    revisions.push(cluster.revision);
  }
  await backup.stop();
  const kept = await revisionsOf(disk);
  expect(Math.min(...kept)).toBeLessThanOrEqual(revisions.at(-4)!);
  expect(Math.min(...kept)).toBeGreaterThan(revisions.at(-7)!);
  for (const revision of kept) await expectRevision(disk, cluster, revision);
  const [series] = await listSeries(disk);
  expect(series!.changes[1]!.revision).toBeGreaterThan(series!.fulls[0]!.revision);
});

describe('corruption', () => {
  test('is reported, and does not affect other revisions', async () => {
    const backup = new TestBackup({ limits: { sizeBytes: 1, ageMs: hourMs } });
    const { cluster, disk } = backup;
    for (let i = 0; i < 5; i++) {
      cluster.write([{ key: 'a', value: `${i}` }]);
      await backup.once();
    }
    const { fulls } = (await listSeries(disk))[0]!;
    await replaceChange(disk, cluster.stateAt(4)[0]!, Buffer.alloc(30, 'x'));
    await expectRevision(disk, cluster, 3);
    await expect(backup.restored({ revision: 5 })).rejects.toThrow(
      /^the changes between revisions 3 and 4 are missing: 0001-\S+changes is corrupt at byte \d+$/,
    );
    const full = await disk.open(fulls[0]!.name, { write: true });
    await full.write(5_000, Buffer.from('x'));
    await expect(backup.restored({ revision: 2 })).rejects.toThrow('does not match its SHA-256');
  });

  test('of the newest file is bypassed when the recorder continues', async () => {
    const backup = new TestBackup();
    const { cluster, clock, disk } = backup;
    backup.start();
    await clock.run(1_000);
    for (let i = 0; i < 5; i++) {
      cluster.write([{ key: 'a', value: `${i}` }]);
      await clock.run(1_000);
    }
    await backup.stop();
    const [name] = [...disk.contents().keys()].filter((one) => one.endsWith('.changes'));
    const file = await disk.open(name!, { write: true });
    await file.write((await file.size()) - 50, Buffer.alloc(4, 0xff));
    const before = disk.contents().get(name!);
    await backup.once();
    expect(disk.contents().get(name!)).toEqual(before);
    for (const revision of [1, 2, 3, 4, 5, 6]) await expectRevision(disk, cluster, revision);
  });
});

test('resolves if it is stopped before the first read of a new series', async () => {
  const backup = new TestBackup();
  backup.start();
  await expect(backup.stop()).resolves.toBe(0);
});
