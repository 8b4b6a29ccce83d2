/**
 * The WAL's durability guarantee: after any crash, it recovers to the state after some append no
 * older than the last acknowledged one. Checked with random workloads and repeated power failures
 * at any disk operation, including during recovery.
 */

import { FatalError, MemoryDisk, SeededRandom } from '@quorate/base';
import { countFault, scaled } from '@quorate/base/testing';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { FaultDisk, PowerFailure } from './testing/fault-disk.ts';
import { entries, metadata, outline, walOptions } from './testing/fixture.ts';
import { LogModel } from './testing/log-model.ts';
import { Workload } from './testing/workload.ts';
import { verifyWal } from './verify.ts';
import { Wal } from './wal.ts';

const numRuns = scaled(300);

function losePower(memory: MemoryDisk, random: SeededRandom): void {
  memory.crash(random);
  countFault('power failures');
}

/**
 * Runs one process lifetime: open or create, write, crash. Returns the states that recovery may
 * produce.
 */
async function live(disk: FaultDisk, random: SeededRandom, before: readonly string[]): Promise<readonly string[]> {
  const options = walOptions(disk, { random, segmentSizeBytes: 4096 * (1 + random.below(4)) });
  let opened: { wal: Wal; model: LogModel } | undefined;
  try {
    if (await Wal.exists(options)) {
      const { wal, recovery } = await Wal.open(options);
      opened = { wal, model: LogModel.of(recovery) };
    } else {
      opened = { wal: await Wal.create(options, metadata), model: new LogModel() };
    }
  } catch (error) {
    // Only the power failure may abort startup. Any other error means that recovery is broken.
    if (!String(error).includes('simulated power failure')) throw error;
    return before;
  }
  expect(before).toContain(opened.model.toString());
  const work = new Workload(opened.wal, opened.model, random);
  const isFine = await work.run(5 + random.below(40));
  if (isFine && random.below(3) === 0) await opened.wal.close().catch(() => {});
  return work.states.slice(work.acknowledged);
}

test('loses no acknowledged entry and invents none across repeated crashes', async () => {
  await fc.assert(
    fc.asyncProperty(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed);
      const memory = new MemoryDisk();
      let possible: readonly string[] = [new LogModel().toString()];
      for (let boot = 0; boot < 4; boot++) {
        const disk = new FaultDisk(memory);
        disk.failPowerAt(1 + random.below(120), random.below(2) === 0);
        possible = await live(disk, random, possible);
        disk.kill();
        // If only the process crashes, all written data survives, whether synced or not.
        if (random.below(4) !== 0) losePower(memory, random);
        else countFault('process crashes');
      }
      const options = walOptions(memory, { random });
      if (!(await Wal.exists(options))) {
        expect(possible).toContain(new LogModel().toString());
        return;
      }
      const report = await verifyWal(options);
      const { wal, recovery } = await Wal.open(options);
      expect(possible).toContain(LogModel.of(recovery).toString());
      expect(report.tornBytes).toBe(recovery.tornBytes);
      // Entries returned by open() must be durable, even if they were only in the page cache
      // before.
      losePower(memory, random);
      expect(wal.durableIndex).toBe(wal.lastIndex);
      const again = await Wal.open(options);
      expect(LogModel.of(again.recovery).toString()).toBe(LogModel.of(recovery).toString());
      expect(again.recovery.tornBytes).toBe(0);
    }),
    { numRuns },
  );
});

describe('power failure at every disk operation of', () => {
  /**
   * Runs `act` with a power failure at operation 1, 2, 3, … until it completes, and calls `check`
   * on the disk after each run.
   */
  async function atEveryOperation(
    prepare: (disk: FaultDisk) => Promise<void>,
    act: (disk: FaultDisk) => Promise<void>,
    check: (disk: FaultDisk, isDone: boolean) => Promise<void>,
  ): Promise<number> {
    for (let nth = 1; ; nth++) {
      let isDone = false;
      for (const reachesCache of [false, true]) {
        for (let seed = 0; seed < 4; seed++) {
          const before = new FaultDisk();
          await prepare(before);
          before.kill();
          const disk = new FaultDisk(before.memory);
          disk.failPowerAt(nth, reachesCache);
          isDone = await act(disk).then(
            () => true,
            () => false,
          );
          disk.kill();
          losePower(disk.memory, new SeededRandom(seed));
          await check(new FaultDisk(disk.memory), isDone);
        }
      }
      if (isDone) return nth;
    }
  }

  const nothing = async (): Promise<void> => {};
  const create = (disk: FaultDisk): Promise<Wal> => Wal.create(walOptions(disk), metadata);

  test('creation: leaves no log or a complete one', async () => {
    const operations = await atEveryOperation(
      nothing,
      async (disk) => void (await create(disk)),
      async (disk, isDone) => {
        const options = walOptions(disk);
        if (isDone || (await Wal.exists(options)))
          expect((await Wal.open(options)).recovery.metadata).toEqual(metadata);
        else await create(disk);
      },
    );
    expect(operations).toBeGreaterThan(8);
  });

  test('segment rotation: keeps the previous entry, with or without the new one', async () => {
    const operations = await atEveryOperation(
      nothing,
      async (disk) => {
        const wal = await create(disk);
        wal.append(undefined, entries(1, 1, 5000));
        await wal.sync();
        acknowledged.set(disk.memory, 1);
        wal.append(undefined, entries(2, 1, 5000));
        await wal.sync();
        acknowledged.set(disk.memory, 2);
      },
      async (disk) => {
        if (!(await Wal.exists(walOptions(disk)))) {
          expect(acknowledged.get(disk.memory)).toBeUndefined();
          return;
        }
        const { recovery } = await Wal.open(walOptions(disk));
        const count = recovery.entries.length;
        expect(count).toBeGreaterThanOrEqual(acknowledged.get(disk.memory) ?? 0);
        expect(outline(recovery.entries)).toEqual(outline(entries(1, count, 5000)));
      },
    );
    expect(operations).toBeGreaterThan(20);
  });

  const acknowledged = new WeakMap<MemoryDisk, number>();

  async function withTornTail(disk: FaultDisk): Promise<void> {
    const wal = await create(disk);
    for (const one of entries(1, 9, 2000)) {
      wal.append(undefined, [one]);
      await wal.sync();
    }
    const name = (await disk.memory.list('wal')).filter((other) => other.endsWith('.wal')).at(-1)!;
    const file = await disk.memory.open(`wal/${name}`, { write: true });
    await file.writeAndSync((await file.size()) - 100, [Buffer.from('torn')]);
  }

  test('recovery: can be repeated with the same result', async () => {
    const operations = await atEveryOperation(
      withTornTail,
      async (disk) => void (await Wal.open(walOptions(disk))),
      async (disk) => {
        const { recovery } = await Wal.open(walOptions(disk), { committedAtLeast: 9 });
        expect(outline(recovery.entries)).toEqual(outline(entries(1, 9, 2000)));
      },
    );
    expect(operations).toBeGreaterThan(10);
  });

  test('recovery from a rotation whose rename was not yet durable', async () => {
    const operations = await atEveryOperation(
      async (disk) => {
        let isArmed = false;
        const die = (name: string): void => {
          if (isArmed && name === 'walAfterRename') throw new PowerFailure();
        };
        const wal = await Wal.create(walOptions(disk, { crash: { hit: die } }), metadata);
        wal.append(undefined, entries(1, 1, 5000));
        await wal.sync();
        isArmed = true;
        wal.append(undefined, entries(2, 1, 5000));
        await expect(wal.sync()).rejects.toThrow(FatalError);
      },
      async (disk) => void (await Wal.open(walOptions(disk))),
      async (disk) => {
        const { recovery } = await Wal.open(walOptions(disk), { committedAtLeast: 1 });
        expect(outline(recovery.entries)).toEqual(outline(entries(1, 1, 5000)));
      },
    );
    expect(operations).toBeGreaterThan(10);
  });

  test('release: keeps the log intact from the snapshot mark on', async () => {
    const confState = Buffer.alloc(0);
    const operations = await atEveryOperation(
      async (disk) => {
        const wal = await create(disk);
        for (const one of entries(1, 20, 2000)) {
          wal.append(undefined, [one]);
          await wal.sync();
        }
        wal.append(undefined, [], { index: 15, term: 1, confState });
        await wal.close();
      },
      async (disk) => {
        const { wal } = await Wal.open(walOptions(disk));
        await wal.release(15);
      },
      async (disk) => {
        const { recovery } = await Wal.open(walOptions(disk), { committedAtLeast: 20 });
        expect(recovery.snapshot).toEqual({ index: 15, term: 1, confState });
        expect(outline(recovery.entries)).toEqual(outline(entries(16, 5, 2000)));
      },
    );
    expect(operations).toBeGreaterThan(15);
  });
});

test('recovery after a failed sync makes data that was only in the page cache durable', async () => {
  await fc.assert(
    fc.asyncProperty(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed);
      const disk = new FaultDisk();
      const wal = await Wal.create(walOptions(disk, { random }), metadata);
      wal.append(undefined, entries(1, 3, 500));
      await wal.sync();
      disk.before = ({ kind }) => {
        if (kind === 'sync') throw new Error('EIO: i/o error, fdatasync');
      };
      wal.append(undefined, entries(4, 3, 500));
      await expect(wal.sync()).rejects.toThrow('EIO');
      countFault('failed syncs');
      disk.kill();
      const { recovery } = await Wal.open(walOptions(disk.memory, { random }));
      expect(outline(recovery.entries)).toEqual(outline(entries(1, 6, 500)));
      losePower(disk.memory, random);
      const { recovery: again } = await Wal.open(walOptions(disk.memory, { random }));
      expect(outline(again.entries)).toEqual(outline(entries(1, 6, 500)));
    }),
    { numRuns: 50 },
  );
});
