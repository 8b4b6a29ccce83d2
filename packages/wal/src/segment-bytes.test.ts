import { MemoryDisk } from '@quorate/base';
import { expect, test } from 'vitest';
import { readSegmentBytes } from './segment-bytes.ts';
import { segmentName } from './segment-name.ts';
import { walOptions } from './testing/fixture.ts';

const piece = 512 * 1024;

test.each([
  { sizeBytes: 0, bytesAt: [] },
  { sizeBytes: 1, bytesAt: [0] },
  { sizeBytes: 100, bytesAt: [] },
  { sizeBytes: 100, bytesAt: [0, 41] },
  { sizeBytes: piece, bytesAt: [piece - 1] },
  { sizeBytes: 3 * piece, bytesAt: [] },
  { sizeBytes: 3 * piece, bytesAt: [7] },
  { sizeBytes: 3 * piece, bytesAt: [3, piece - 1] },
  { sizeBytes: 3 * piece, bytesAt: [3, piece] },
  { sizeBytes: 3 * piece + 9, bytesAt: [3, 2 * piece + 77] },
  { sizeBytes: 3 * piece + 9, bytesAt: [3 * piece + 8] },
])('reads a $sizeBytes-byte file that is zero except at $bytesAt', async ({ sizeBytes, bytesAt }) => {
  const disk = new MemoryDisk();
  const name = segmentName(0, 1);
  const options = walOptions(disk);
  const content = Buffer.alloc(sizeBytes);
  for (const at of bytesAt) content[at] = 1;
  await (await disk.create(`${options.directory}/${name.name}`)).write(0, content);
  const { bytes, usedBytes } = await readSegmentBytes(options, name);
  expect(bytes.equals(content)).toBe(true);
  expect(usedBytes).toBe((bytesAt.at(-1) ?? -1) + 1);
});
