import { expect, test } from 'vitest';
import { type CapacityCalls, mapsHostRoot, readDiskCapacity } from './disk-capacity.ts';

function reporting(fields: Partial<Awaited<ReturnType<CapacityCalls['statfs']>>>): CapacityCalls {
  return {
    statfs: async () => ({ type: 0x65735546, bavail: 10, bfree: 20, blocks: 100, bsize: 4_096, ...fields }),
    readdir: async () => [],
    lstat: async () => ({ blocks: 0, size: 0 }),
  };
}

test.each([{ bsize: 1_048_576, frsize: 4_096 }, { frsize: 0 }, {}])('counts blocks of 4 KiB for %j', async (fields) => {
  expect(await readDiskCapacity('/data', reporting(fields))).toEqual({
    sizeBytes: 409_600,
    freeBytes: 40_960,
    writableBytes: 40_960,
  });
});

test('a file system without a size has no capacity', async () => {
  expect(await readDiskCapacity('/data', reporting({ blocks: 0, bavail: 0, bfree: 0 }))).toBeUndefined();
});

test.each([
  ['the host', '         0          0 4294967295\n', true],
  ['a rootless container', '         0       1000          1\n         1     100000      65536\n', false],
])('tells whether the root of %s can use the reserved blocks', (_name, map, expected) => {
  expect(mapsHostRoot(map)).toBe(expected);
});
