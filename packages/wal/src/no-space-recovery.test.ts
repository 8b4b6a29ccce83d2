/**
 * The WAL's durability guarantee while it waits for space. ENOSPC strikes at every disk operation of
 * a random workload: a write succeeds in part, and a sync discards its dirty sectors. Whether space
 * returns, the process crashes or the log is closed, a power failure then loses no acknowledged entry.
 */
import { FullDiskRetry, type MemoryDisk, SeededRandom } from '@quorate/base';
import { countFault, ManualClock, scaled, testSeed } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { FaultDisk, NoSpace, type Operation } from './testing/fault-disk.ts';
import { metadata, walOptions } from './testing/fixture.ts';
import { LogModel } from './testing/log-model.ts';
import { Workload } from './testing/workload.ts';
import { verifyWal } from './verify.ts';
import { Wal } from './wal.ts';

/** What happens after the last of a run's failures. */
type Ending = 'space returns' | 'the process crashes' | 'the log is closed';

const appends = 24;
const readOnlyKinds: readonly Operation['kind'][] = ['open', 'list', 'read', 'close'];
const faultNames: Partial<Record<Operation['kind'], string>> = {
  write: 'partial writes',
  sync: 'syncs that discard dirty pages',
};

test.for<Ending>(['space returns', 'the process crashes', 'the log is closed'])(
  'loses no acknowledged entry if ENOSPC strikes at any operation, and then %s',
  async (ending) => {
    const struck = new Set<Operation['kind']>();
    for (let i = 0; i < scaled(1); i++) {
      const seed = 1_000 * testSeed() + i;
      for (let nth = 1; ; nth++) {
        const failed = await run(seed, nth, ending).catch((cause: unknown) => {
          throw new Error(`workload ${seed}, with ENOSPC from operation ${nth} on`, { cause });
        });
        if (failed.length === 0) break;
        for (const kind of failed) struck.add(kind);
      }
    }
    expect([...struck]).toEqual(expect.arrayContaining(['create', 'write', 'sync', 'rename', 'syncDirectory']));
  },
);

/** Runs a workload whose `nth` modifying operation fails, as do a few later ones. Returns their kinds. */
async function run(seed: number, nth: number, ending: Ending): Promise<Operation['kind'][]> {
  const [disk, clock] = [new FaultDisk(), new ManualClock()];
  const random = new SeededRandom(1_000 * seed + nth);
  const wal = await Wal.create(walOptions(disk, { clock, segmentSizeBytes: 4096 }), metadata);
  const retry = new FullDiskRetry(clock);
  wal.retryOnFullDisk(retry);
  const work = new Workload(wal, new LogModel(), new SeededRandom(seed));
  const failed: Operation['kind'][] = [];
  const failuresMax = 1 + random.below(4);
  let count = 0;
  const staysFull = ending === 'the log is closed' && random.below(2) === 0;
  disk.before = ({ kind }) => {
    if (readOnlyKinds.includes(kind) || ++count < nth) return;
    if (failed.length === failuresMax) {
      if (staysFull) throw new NoSpace(random);
      return;
    }
    // Some operations succeed in between, so that a retry fails at another step.
    if (count > nth && random.below(2) === 0) return;
    failed.push(kind);
    countFault(faultNames[kind] ?? 'failed changes of metadata');
    // The workload runs until it blocks, so it sees any premature acknowledgment before this timer fires.
    if (failed.length === failuresMax && ending !== 'space returns')
      clock.after(1, () => (ending === 'the log is closed' ? retry.stop() : disk.kill()));
    throw new NoSpace(random);
  };

  const isFine = await clock.settle(work.run(appends));
  // A failed directory sync has no bytes to write again, so it stays fatal.
  if (ending === 'space returns') expect(isFine || failed.includes('syncDirectory'), 'writes resume').toBe(true);
  if (ending === 'the log is closed') await clock.settle(wal.close().catch(() => {}));
  disk.kill();

  await expectRecovery(disk.memory, random, work.states.slice(work.acknowledged));
  return failed;
}

/** Restarts after a power failure or with the page cache intact, first on a disk that fills up again. */
async function expectRecovery(memory: MemoryDisk, random: SeededRandom, possible: readonly string[]): Promise<void> {
  const losePower = (): void => {
    memory.crash(random);
    countFault('power failures');
  };
  if (random.below(2) === 0) losePower();
  else countFault('process crashes');
  const full = new FaultDisk(memory);
  const fullAt = 1 + random.below(30);
  full.before = ({ kind }, nth) => {
    if (nth >= fullAt && !readOnlyKinds.includes(kind)) throw new NoSpace(random);
  };
  await Wal.open(walOptions(full, { random })).catch((error: unknown) =>
    expect(error).toMatchObject({ code: 'ENOSPC' }),
  );
  full.kill();

  const options = walOptions(memory, { random });
  await verifyWal(options);
  const recovered = LogModel.of((await Wal.open(options)).recovery).toString();
  expect(possible).toContain(recovered);
  // What recovery has read from the page cache must be durable, although a failed sync had discarded it.
  losePower();
  expect(LogModel.of((await Wal.open(options)).recovery).toString()).toBe(recovered);
}
