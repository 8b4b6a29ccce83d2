/** Checks that row sizes read from the file of an open store match the values in a view. */
import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import fc from 'fast-check';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Backend, BackendView, RowSize } from '../../backend.ts';
import { buckets } from '../../buckets.ts';
import { lmdbBackendFactory } from '../lmdb-factory.ts';

let directory: string;
let backend: Backend;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-sizes-'));
  const common = { clock: new ManualClock(), logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  backend = await lmdbBackendFactory({ directory, ...common }).open('db');
});

afterEach(async () => {
  await backend.close();
  await rm(directory, { recursive: true, force: true });
});

function sizesIn(view: BackendView): RowSize[] {
  const sizes = view.sizes!()!;
  const found: RowSize[] = [];
  for (let next = sizes.next(); next.done !== true; next = sizes.next()) found.push(next.value);
  return found;
}

function sizesByReading(view: BackendView): RowSize[] {
  return view.range(buckets.key, { from: '' }).map(({ key, value }) => ({ key, sizeBytes: value.length }));
}

test('row sizes match the view regardless of later commits', async () => {
  const change = fc.record({
    bucket: fc.constantFrom(buckets.key, buckets.key, buckets.key, buckets.lease, buckets.meta),
    key: fc.integer({ min: 0, max: 2_000 }).map((number) => `key/${String(number).padStart(13, '0')}`),
    size: fc.oneof(fc.integer({ min: 0, max: 200 }), fc.integer({ min: 0, max: 20_000 }), fc.constant(undefined)),
  });
  const views: BackendView[] = [await backend.openView()];
  for (const changes of fc.sample(fc.array(change, { minLength: 100, maxLength: 600 }), { numRuns: 12, seed: 1 })) {
    for (const { bucket, key, size } of changes) {
      if (size === undefined) backend.remove(bucket, key);
      else backend.put(bucket, key, Buffer.alloc(size, 1));
    }
    views.push(await backend.openView());
  }
  for (const view of views) expect(sizesIn(view)).toEqual(sizesByReading(view));
  expect(sizesIn(views.at(-1)!).length).toBeGreaterThan(300);
  for (const view of views) view.close();
});

test('iterating row sizes throws on a corrupt page or a closed view', async () => {
  for (let i = 0; i < 1_000; i++) backend.put(buckets.key, String(i).padStart(17, '0'), Buffer.alloc(100));
  const view = await backend.openView();
  const sizes = view.sizes!()!;
  expect(sizes.next().value).toEqual({ key: '0'.repeat(17), sizeBytes: 100 });
  const file = await open(join(directory, 'db'), 'r+');
  const { size } = await file.stat();
  // Corrupt every page except the meta pages.
  await file.write(Buffer.alloc(size - 8_192, 0xff), 0, size - 8_192, 8_192);
  await file.close();
  expect(() => sizesIn(view)).toThrow('a page of the store is corrupt');
  view.close();
  expect(() => sizes.next()).toThrow('the view is closed');
});
