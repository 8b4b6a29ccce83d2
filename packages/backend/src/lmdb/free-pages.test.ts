/** Checks that lmdb's free lists stay valid under a workload that is known to corrupt them. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Key, noCrashPoints, SeededRandom, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import * as lmdb from 'lmdb';
import { expect, onTestFinished, test } from 'vitest';
import type { BackendView } from '../backend.ts';
import { buckets } from '../buckets.ts';
import { quietFactory } from '../testing/quiet-factory.ts';
import { ChangeSet } from '../write-buffer.ts';
import { LmdbEngine } from './lmdb-backend.ts';
import { checkDataFile } from './pages/check-file.ts';
import { PoolMonitor } from './pool-monitor.ts';

type Change = readonly [key: Key, sizeBytes: number | null];
type Changes = readonly Change[];

/** Allocates and frees pages within one commit. */
const brief: Changes = [
  ['brief', 8_192],
  ['brief', 16_384],
  ['brief', null],
];

/** Ordered changes that may repeat a key, which a ChangeSet would coalesce. */
function asTheyAre(changes: Changes): ChangeSet {
  const forEach = (visit: (key: Key, value: Buffer | null) => void): void => {
    for (const [key, sizeBytes] of changes) visit(key, sizeBytes === null ? null : Buffer.alloc(sizeBytes));
  };
  return Object.assign(new ChangeSet(), { perBucket: () => [[buckets.key.id, { forEach }]] });
}

test.each([1, 6, 8])('the free list stays valid when a commit frees pages that it allocated, seed %i', async (seed) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-free-pages-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await (await quietFactory(directory).open('db')).close();
  const path = join(directory, 'db');
  const pool = new PoolMonitor(new ManualClock(), silentLogger);
  const open = (): LmdbEngine => new LmdbEngine(lmdb, { path, pool, crash: noCrashPoints, mapSizeBytes: 2 ** 30 });
  let engine = open();
  const random = new SeededRandom(seed);
  let view: BackendView | undefined;
  const write = async (changes: Changes): Promise<void> => {
    await engine.write(asTheyAre([...changes, ...(random.below(3) === 0 ? brief : [])])).durable;
    if (random.below(2) === 0) return;
    // An open view stops lmdb from loading more free lists, which would make it rewrite its entire
    // list.
    view?.close();
    if (random.below(15) === 0) {
      await engine.close();
      engine = open();
    }
    view = random.below(3) === 0 ? undefined : engine.openView();
  };
  const keys: Key[] = [];
  let count = 0;
  const put = (): Change => {
    keys.push(String(count++).padStart(6, '0'));
    return [keys.at(-1)!, 5_000 + random.below(5_000)];
  };
  const remove = (): Change => [keys.splice(random.below(keys.length), 1)[0]!, null];
  for (let round = 0; round < 6; round++) {
    while (keys.length < 9_000) await write(Array.from({ length: 1 + random.below(round === 0 ? 3_000 : 30) }, put));
    await write(Array.from({ length: 3_000 }, remove));
  }
  view?.close();
  await engine.close();
  await expect(checkDataFile(path)).resolves.toBeUndefined();
});
