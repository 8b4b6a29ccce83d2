import { buckets, MemoryBackendFactory } from '@quorate/backend';
import type { Clock } from '@quorate/base';
import { Header } from '@quorate/proto';
import { crc32c } from '@quorate/wal';
import { expect, test } from 'vitest';
import { encodeSnapshot } from './snapshot-codec.ts';
import { stepBytesMax, viewSteps } from './view-steps.ts';

async function viewOf({ rows, valueBytes }: { readonly rows: number; readonly valueBytes: number }) {
  const backend = await new MemoryBackendFactory().open('db');
  for (let i = 0; i < rows; i++) backend.put(buckets.key, String(i).padStart(6, '0'), Buffer.alloc(valueBytes));
  return backend.openView();
}

const still: Pick<Clock, 'nowMs'> = { nowMs: () => 0 };

test.each([
  { rows: 5_000, valueBytes: 100 },
  { rows: 100, valueBytes: 50_000 },
  { rows: 12, valueBytes: 1_000_000 },
])('limits the bytes read per step, except for the last row: $rows rows of $valueBytes', async (size) => {
  const steps: number[] = [];
  const keys: string[] = [];
  let bytes = 0;
  const visit = ({ key }: { readonly key: string }): void => {
    keys.push(key);
    bytes += size.valueBytes;
  };
  for (const _ of viewSteps(await viewOf(size), buckets.key, still, visit)) {
    steps.push(bytes);
    bytes = 0;
  }
  expect(Math.max(...steps)).toBeLessThan(stepBytesMax + size.valueBytes);
  expect(keys).toEqual(Array.from({ length: size.rows }, (_, i) => String(i).padStart(6, '0')));
});

test('ends a slow step even if it has read few bytes', async () => {
  let nowMs = 0;
  const steps: number[] = [];
  let rows = 0;
  const visit = (): void => {
    rows++;
    nowMs += 1;
  };
  const view = await viewOf({ rows: 1_000, valueBytes: 1 });
  for (const _ of viewSteps(view, buckets.key, { nowMs: () => nowMs }, visit)) {
    steps.push(rows);
    rows = 0;
  }
  expect(Math.max(...steps)).toBeLessThanOrEqual(16);
});

test('yields after each large value while encoding a snapshot', async () => {
  let pauses = 0;
  let frames = 0;
  const pause = async (): Promise<void> => {
    pauses++;
  };
  const view = await viewOf({ rows: 12, valueBytes: 1_000_000 });
  for await (const _ of encodeSnapshot(view, Header.create(), { checksum: crc32c, clock: still, pause })) frames++;
  expect(pauses).toBeGreaterThanOrEqual(12);
  expect(frames).toBeGreaterThanOrEqual(12);
});
