import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SeededRandom } from '@quorate/base';
import { expect, onTestFinished, test } from 'vitest';
import { buckets } from '../../buckets.ts';
import { HurriedClock } from '../../testing/hurried-clock.ts';
import { quietFactory } from '../../testing/quiet-factory.ts';

const keyOf = (i: number): string => String(i).padStart(17, '0');

test.each([
  { name: 'rows that cannot fill a page', rows: 1_000, sizes: [1_400], removed: 0, freed: 0 },
  { name: 'small rows', rows: 3_000, sizes: [380], removed: 0, freed: 0 },
  { name: 'large values', rows: 500, sizes: [4_200], removed: 50, freed: 0 },
  { name: 'sparse small rows', rows: 8_000, sizes: [300], removed: 60, freed: 0.5 },
  { name: 'more mixed rows than it samples', rows: 20_000, sizes: [60, 500, 1_100, 1_900], removed: 50, freed: 0.4 },
])('predicts what a defragmentation frees of $name', { timeout: 60_000 }, async ({ rows, sizes, removed, freed }) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-gaps-'));
  const backend = await quietFactory(directory).open('db');
  onTestFinished(() => backend.close().then(() => rm(directory, { recursive: true })));
  const [clock, random] = [new HurriedClock(), new SeededRandom(1)];
  for (let i = 0; i < rows; i++) backend.put(buckets.key, keyOf(i), Buffer.alloc(sizes[random.below(sizes.length)]!));
  await backend.commit().done;
  // The newest rows are not compacted yet.
  for (let i = 0; i < 0.9 * rows; i++) if (random.below(100) < removed) backend.remove(buckets.key, keyOf(i));
  await backend.commit().done;
  const inUseBytes = backend.sizeInUseBytes();

  const gapBytes = await backend.estimateGapBytes(clock);
  const { freedBytes } = (await backend.defragment(clock))!;

  expect(freedBytes / inUseBytes).toBeCloseTo(freed, 1);
  expect(Math.abs(gapBytes - freedBytes) / inUseBytes).toBeLessThan(0.02);
  expect((await backend.estimateGapBytes(clock)) / inUseBytes).toBeLessThan(0.02);
});
