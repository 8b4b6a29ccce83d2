import { readFileSync } from 'node:fs';
import { mkdtemp, realpath, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { buckets } from '../buckets.ts';
import { HurriedClock } from '../testing/hurried-clock.ts';
import { quietFactory } from '../testing/quiet-factory.ts';
import { mapSizeFor } from './map-size.ts';

const gibibyte = 1024 ** 3;

test.each([
  { quota: 0, store: 0, map: 4 },
  { quota: 0.01, store: 0, map: 1 },
  { quota: 3, store: 1, map: 6 },
  { quota: 1, store: 5, map: 10 },
  { quota: 100, store: 0, map: 16 },
  { quota: Number.POSITIVE_INFINITY, store: 0, map: 16 },
  { quota: -1, store: 0, map: 16 },
])('maps $map GiB for a quota of $quota GiB and a store of $store GiB', ({ quota, store, map }) => {
  expect(mapSizeFor(quota * gibibyte, store * gibibyte)).toBe(map * gibibyte);
});

describe.runIf(process.platform === 'linux')('the maps of a store', () => {
  test('follow the quota, also after a defragmentation', async () => {
    const directory = await newDirectory();
    const backend = await quietFactory(directory, { quotaBytes: gibibyte }).open('db');
    expect(mapSizesIn(directory)).toEqual([2 * gibibyte]);
    await backend.defragment(new HurriedClock());
    expect(new Set(mapSizesIn(directory))).toEqual(new Set([2 * gibibyte]));
    await backend.close();
  });

  test('grow under an open view, are released on close, and do not limit the store that opens', async () => {
    const directory = await newDirectory();
    const factory = quietFactory(directory, { mapSizeBytes: 64 * 1024 });
    const backend = await factory.open('db');
    const first = { key: 'a', value: Buffer.alloc(9_000, 'a') };
    backend.put(buckets.key, first.key, first.value);
    const view = await backend.openView();
    // lmdb returns a value of 16 MiB or more as a view of the map.
    const large = Buffer.alloc(17 * 1024 ** 2, 'b');
    backend.remove(buckets.key, first.key);
    backend.put(buckets.key, 'b', large);
    await backend.commit().done;
    expect(mapSizesIn(directory).length).toBeGreaterThan(1);
    expect(view.range(buckets.key, { from: '' })).toEqual([first]);
    expect(backend.get(buckets.key, 'b')?.equals(large)).toBe(true);
    await backend.close();
    expect(mapSizesIn(directory)).toEqual([]);

    const reopened = await factory.open('db');
    expect(reopened.get(buckets.key, 'b')?.equals(large)).toBe(true);
    await reopened.close();
  });
});

async function newDirectory(): Promise<string> {
  const directory = await realpath(await mkdtemp(join(tmpdir(), 'quorate-map-size-')));
  onTestFinished(() => rm(directory, { recursive: true }));
  return directory;
}

/** Returns the size of each of this process's maps of the store in `directory`. */
function mapSizesIn(directory: string): number[] {
  return readFileSync('/proc/self/maps', 'utf8')
    .split('\n')
    .filter((line) => line.endsWith(join(directory, 'db')))
    .map((line) => {
      const [start, end] = line.split(/[- ]/, 2).map((address) => Number.parseInt(address, 16));
      return end! - start!;
    });
}
