import { SeededRandom, UnsupportedError } from '@quorate/base';
import { applyEdits, edits, scaled } from '@quorate/base/testing';
import type { KeyValue } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BackupError } from '../backup-error.ts';
import { TestBackup, writeFile } from '../testing/test-backup.ts';
import { endOfSeries, listSeries } from './catalog.ts';
import { parseName } from './file-names.ts';
import type { StateSelector } from './select-state.ts';
import { verifyBackup } from './verify.ts';

const put = (key: string, value = '1') => ({ key, value });
const remove = (key: string) => ({ key, value: undefined });

async function expectNewestState(backup: TestBackup): Promise<void> {
  const { cluster, disk } = backup;
  const series = (await listSeries(disk)).at(-1)!.number;
  const { revision } = cluster;
  expect(await backup.restored({ series })).toMatchObject({ revision, kvs: cluster.stateAt(revision) });
}

describe.each([
  ['all keys', {}],
  ['recently changed keys', { compareAllBytesMax: 0 }],
])('a recorder that compares %s', (_, options) => {
  async function recording(): Promise<TestBackup> {
    const backup = new TestBackup(options);
    backup.cluster.write([put('config')]);
    backup.start();
    await backup.clock.run(1_000);
    backup.cluster.write([remove('config')]);
    backup.cluster.write([put('other')]);
    await backup.clock.run(1_000);
    return backup;
  }

  test('continues its series after a reconnect', async () => {
    const backup = await recording();
    backup.cluster.watches.sever();
    backup.cluster.write([put('later')]);
    backup.cluster.watches.failSevered();
    await backup.clock.run(1_000);
    await backup.stop();
    expect(backup.seriesEvents).toEqual(['begun 2']);
    await expectNewestState(backup);
  });

  test('continues its series after a revision with more changes than it samples', async () => {
    const backup = await recording();
    backup.cluster.write([put('other', '2'), ...Array.from({ length: 1_500 }, (_, i) => put(`k${i}`))]);
    await backup.clock.run(1_000);
    backup.cluster.loseLeader();
    await backup.clock.run(2_000);
    await backup.stop();
    expect(backup.seriesEvents).toEqual(['begun 2']);
  });

  test('notices a restored cluster that repeated the last recorded change and moved past it', async () => {
    const backup = await recording();
    backup.cluster.restore(2);
    for (const key of ['a', 'other', 'b']) backup.cluster.write([put(key)]);
    backup.cluster.watches.failSevered();
    await backup.clock.run(1_000);
    await backup.stop();
    expect(backup.seriesEvents).toEqual(['begun 2', 'replaced', 'begun 5']);
    await expectNewestState(backup);
  });

  test('does not resume at a compacted revision, whose deletes old etcd versions omit', async () => {
    const backup = await recording();
    backup.cluster.watches.sever();
    backup.cluster.write([remove('other'), put('new')]);
    backup.cluster.compact(5);
    backup.cluster.watches.failSevered();
    await backup.clock.run(1_000);
    await backup.stop();
    expect(backup.seriesEvents).toEqual(['begun 2', 'compacted', 'begun 5']);
    await expectNewestState(backup);
  });
});

describe('a full backup is discarded', () => {
  const revisionsOfFulls = async ({ disk }: TestBackup): Promise<number[][]> =>
    (await listSeries(disk)).map(({ fulls }) => fulls.map(({ revision }) => revision));

  test('if it comes from a restored cluster while the broken watch is still unnoticed', async () => {
    const backup = new TestBackup({ fullEveryMs: 5_000 });
    const { cluster, clock } = backup;
    backup.start();
    await clock.run(9_000);
    for (const key of ['a', 'b']) cluster.write([put(key)]);
    await clock.run(500);
    cluster.restore(1);
    cluster.write([put('c')]);
    await clock.run(2_000);
    await backup.stop();
    expect(await revisionsOfFulls(backup)).toEqual([[1], [2]]);
  });

  test('if the cluster is rolled back before the changes up to its revision are recorded', async () => {
    const backup = new TestBackup({ fullEveryMs: 5_000 });
    const { cluster, clock } = backup;
    backup.start();
    await clock.run(9_000);
    cluster.holdEvents(true);
    cluster.write([put('lost')]);
    await clock.run(2_000);
    cluster.restore(1);
    cluster.holdEvents(false);
    for (const key of ['a', 'b']) cluster.write([put(key)]);
    cluster.watches.failSevered();
    await clock.run(1_000);
    await backup.stop();
    expect(await revisionsOfFulls(backup)).toEqual([[1, 3]]);
    await expectNewestState(backup);
  });
});

test('a power failure right after a full backup does not lose the changes that lead to it', async () => {
  for (let seed = 0; seed < 10; seed++) {
    const backup = new TestBackup({ fullEveryMs: 1_000 });
    await backup.once();
    backup.clock.advance(2_000);
    backup.cluster.write([put('a')]);
    backup.start();
    await backup.clock.run(0);
    backup.crash(new SeededRandom(seed));
    expect((await listSeries(backup.disk))[0]!.fulls).toHaveLength(2);
    expect((await verifyBackup(backup.disk)).problems).toEqual([]);
  }
});

test('the recorder fails when its change file is deleted', async () => {
  const backup = new TestBackup();
  backup.start();
  await backup.clock.run(1_000);
  const { name } = (await listSeries(backup.disk))[0]!.changes[0]!;
  await backup.disk.remove(name);
  await backup.clock.run(30_000);
  await expect(backup.stop()).rejects.toThrow(`${name} was deleted while it was in use`);
});

/** Few keys and values, so that different histories often end with the same change. */
const write = fc.record({ key: fc.constantFrom('a', 'b', 'c'), value: fc.constantFrom('1', '2', undefined) });
const stepOf = <const Kind extends string, Fields extends Record<string, fc.Arbitrary<unknown>>>(
  weight: number,
  kind: Kind,
  fields: Fields,
) => {
  type Step = { kind: Kind } & { [Name in keyof Fields]: Fields[Name] extends fc.Arbitrary<infer T> ? T : never };
  return { weight, arbitrary: fc.record({ kind: fc.constant(kind), ...fields }) as fc.Arbitrary<Step> };
};
const step = fc.oneof(
  stepOf(14, 'write', { writes: fc.array(write, { minLength: 1, maxLength: 2 }) }),
  stepOf(10, 'wait', { ms: fc.constantFrom(0, 150, 1_000, 11_000) }),
  stepOf(2, 'cut', {}),
  stepOf(3, 'reconnect', {}),
  stepOf(2, 'lag', { holds: fc.boolean() }),
  stepOf(1, 'loseLeader', {}),
  stepOf(4, 'restore', { back: fc.nat(3), keepsHistory: fc.boolean(), refill: fc.array(write, { maxLength: 5 }) }),
  stepOf(1, 'wipe', { keepsId: fc.boolean(), refill: fc.array(write, { maxLength: 5 }) }),
  stepOf(2, 'compact', { back: fc.nat(3) }),
  stepOf(2, 'kill', { seed: fc.nat() }),
  stepOf(3, 'start', {}),
  stepOf(1, 'corrupt', { file: fc.nat(), edits: edits() }),
  stepOf(1, 'delete', { file: fc.nat() }),
);

test('every exported state is one that the cluster had, whatever happens to it, the recorder and the files', async () => {
  const stateId = (revision: number, kvs: readonly KeyValue[]): string =>
    JSON.stringify([
      revision,
      kvs.map((kv) => `${kv.key} ${kv.value} ${kv.createRevision} ${kv.modRevision} ${kv.version}`),
    ]);
  const isLoudFailure = (error: unknown): boolean => error instanceof BackupError || error instanceof UnsupportedError;
  const property = fc.asyncProperty(
    fc.array(step, { maxLength: 60, size: 'max' }),
    fc.constantFrom(1, 200, 1_000_000),
    fc.constantFrom(0, 30_000),
    async (steps, sizeBytes, keepMs) => {
      const backup = new TestBackup({ limits: { sizeBytes, ageMs: 3_600_000 }, fullEveryMs: 20_000, keepMs });
      const { cluster, clock, disk } = backup;
      const realStates = new Set([stateId(1, [])]);
      const apply = (writes: Parameters<typeof cluster.write>[0]): void => {
        cluster.write(writes);
        realStates.add(stateId(cluster.revision, cluster.stateAt(cluster.revision)));
      };
      let isRunning = false;
      let filesAreIntact = true;
      for (const one of [{ kind: 'start' } as const, ...steps]) {
        if (one.kind === 'write') apply(one.writes);
        else if (one.kind === 'wait') await clock.run(one.ms);
        else if (one.kind === 'cut') cluster.watches.sever();
        else if (one.kind === 'reconnect') cluster.watches.failSevered();
        else if (one.kind === 'lag') cluster.holdEvents(one.holds);
        else if (one.kind === 'loseLeader') cluster.loseLeader();
        else if (one.kind === 'compact') cluster.compact(cluster.revision - one.back);
        else if (one.kind === 'restore' || one.kind === 'wipe') {
          if (one.kind === 'restore') cluster.restore(Math.max(1, cluster.revision - one.back), one.keepsHistory);
          else cluster.restore(1);
          if (one.kind === 'wipe' && !one.keepsId) cluster.watches.clusterId++;
          for (const change of one.refill) apply([change]);
        } else if (one.kind === 'start') {
          if (!isRunning) backup.start();
          isRunning = true;
          await clock.run(0);
        } else if (one.kind === 'kill') {
          if (isRunning) backup.crash(new SeededRandom(one.seed));
          isRunning = false;
        } else {
          const files = [...disk.contents()].filter(([name]) => parseName(name) !== undefined);
          const [name, bytes] = files[one.file % files.length] ?? [];
          if (name === undefined) continue;
          filesAreIntact = false;
          await (one.kind === 'delete' ? disk.remove(name) : writeFile(disk, name, applyEdits(bytes!, one.edits)));
        }
      }
      await clock.run(1_000);
      if (isRunning) backup.crash(new SeededRandom(1));

      const exportsRealState = async (selector: StateSelector): Promise<void> => {
        const restored = await backup.restored(selector).catch((error: unknown) => {
          if (!isLoudFailure(error)) throw error;
        });
        if (restored === undefined) return;
        expect(realStates).toContain(stateId(restored.revision, restored.kvs));
        expect(restored.revision).toBe(selector.revision ?? restored.revision);
      };
      await exportsRealState({});
      for (let backMs = 0; backMs < 40_000; backMs += 9_000)
        await exportsRealState({ timeMs: clock.wallMs() - backMs });
      for (const series of await listSeries(disk)) {
        const end = await endOfSeries(disk, series).catch(() => ({ revision: 0 }));
        for (let revision = 1; revision <= end.revision; revision++) {
          await exportsRealState({ series: series.number, revision });
        }
      }

      // Failing is not enough: the next run must produce a usable backup.
      cluster.holdEvents(false);
      const failure = await backup.once().then(
        () => undefined,
        (error: unknown) => error,
      );
      // Corruption can turn the version in a header into a later one.
      if (failure instanceof UnsupportedError && !filesAreIntact) return;
      expect(failure).toBeUndefined();
      await expectNewestState(backup);
      if (filesAreIntact) {
        const { problems } = await verifyBackup(disk, cluster.connect());
        // A power failure can leave a corrupt tail in a series that could not be continued.
        expect(problems.filter(({ reason }) => !reason.startsWith('is corrupt at byte'))).toEqual([]);
      }
    },
  );
  await fc.assert(property, { numRuns: scaled(100) });
});

test('a single run gives up with an explanation when its connection keeps breaking', async () => {
  const backup = new TestBackup();
  const { cluster } = backup;
  // Each stream breaks after it has accepted the watch, during the recorder's next read.
  cluster.beforeCall = () => cluster.watches.cut();
  await expect(backup.once()).rejects.toMatchObject({
    name: 'BackupError',
    message: 'the connection to the cluster broke 10 times',
  });
});
