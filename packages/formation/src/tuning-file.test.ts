import { CorruptionError, type Disk, isDiskFull, MemoryDisk, SeededRandom } from '@quorate/base';
import { type MemberConfig, memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { replaceFile } from './discovery-file.ts';
import { readTuningFile, recordKvdTuning, type TuningRecord, updateTuningFile } from './tuning-file.ts';

const before: TuningRecord = { program: 'library', tuning: { autoCompaction: false, maxRequestBytes: Infinity } };
const after: TuningRecord = { program: 'library', tuning: { autoCompaction: true, quotaBackendBytes: -Infinity } };

async function diskWith(record: TuningRecord): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  await updateTuningFile(disk, undefined, record);
  return disk;
}

/** Returns a view of `disk` on which every operation after the first `count` fails with ENOSPC. */
function failingAfter(disk: MemoryDisk, count: number): Disk {
  let left = count;
  const wrap = <T extends object>(target: T): T =>
    new Proxy(target, {
      get: (_, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== 'function') return member;
        return async (...args: unknown[]) => {
          if (left-- <= 0) throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
          const result = await member.apply(target, args);
          return name === 'create' ? wrap(result) : result;
        };
      },
    });
  return wrap(disk);
}

function kvd(flags: Partial<MemberConfig>): MemberConfig {
  return { ...memberDefaults, name: 'a', initialCluster: [], advertiseClientUrls: [], ...flags };
}

test('has the old or the new settings after a power failure, and the new ones once they were written', async () => {
  const outcomes = new Set<boolean>();
  for (let seed = 0; seed < 200; seed++) {
    const disk = await diskWith(before);
    const isWritten = await updateTuningFile(failingAfter(disk, seed % 8), before, after).then(
      () => true,
      () => false,
    );
    outcomes.add(isWritten);
    disk.crash(new SeededRandom(seed));
    const stored = await readTuningFile(disk);
    expect(isWritten ? [after] : [before, after]).toContainEqual(stored);
    await updateTuningFile(disk, stored, after);
    expect(await readTuningFile(disk)).toEqual(after);
  }
  expect(outcomes.size).toBe(2);
});

test('keeps the old settings on a full disk, and needs no space for unchanged ones', async () => {
  const disk = await diskWith(before);
  await expect(updateTuningFile(failingAfter(disk, 2), before, after)).rejects.toSatisfy(isDiskFull);
  await updateTuningFile(failingAfter(disk, 0), await readTuningFile(disk), before);
  expect(await readTuningFile(disk)).toEqual(before);
});

test.each(['', '{"program":"library","tun', 'null', '{}', '{"program":"kvd","tuning":[]}'])(
  'rejects the corrupt file %j',
  async (text) => {
    const disk = new MemoryDisk();
    await replaceFile(disk, 'tuning', text);
    await expect(readTuningFile(disk)).rejects.toThrow(CorruptionError);
  },
);

test("records kvd's limits but not its retention, and its defaults once the flags are removed", async () => {
  const disk = new MemoryDisk();
  const flags = { autoCompaction: { mode: 'revision', revisions: 5 }, quotaBackendBytes: 8e9 } as const;
  await recordKvdTuning(disk, kvd(flags));
  expect(await readTuningFile(disk)).toEqual({ program: 'kvd', tuning: { ...flags, autoCompaction: false } });
  await recordKvdTuning(disk, kvd({}));
  expect(await readTuningFile(disk)).toEqual({ program: 'kvd', tuning: { autoCompaction: false } });
});

test.each([true, false, { mode: 'revision', revisions: 5 }])(
  'kvd forgets the retention %j of the library only if it is the default',
  async (autoCompaction) => {
    const disk = await diskWith({ program: 'library', tuning: { autoCompaction } });
    await recordKvdTuning(disk, kvd({ autoCompaction: { mode: 'periodic', periodMs: 1_000 } }));
    expect((await readTuningFile(disk))?.tuning).toEqual(autoCompaction === true ? {} : { autoCompaction });
  },
);

test("does not record kvd's defaults in a directory of the library", async () => {
  const disk = await diskWith({ program: 'library', tuning: { quotaBackendBytes: 8e9 } });
  await recordKvdTuning(disk, kvd({ maxTxnOps: 128 }));
  const tuning = { quotaBackendBytes: 8e9, maxTxnOps: 128 };
  expect(await readTuningFile(disk)).toEqual({ program: 'library', tuning });
});
