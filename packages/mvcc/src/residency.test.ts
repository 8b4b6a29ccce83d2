import { expect, test } from 'vitest';
import { Residency } from './residency.ts';

const ids = Array.from({ length: 250 }, (_, id) => id);
const rows = { ids, revisions: ids.flatMap((id) => [id + 2, 0]) };

function setUp() {
  const slots = new Set<number>();
  const places = {
    has: slots.has.bind(slots),
    expect: slots.add.bind(slots),
    startBatch: () => false,
    copy: () => false,
  };
  const backend = { diskReads: 0, places };
  const disk = { isEvicted: false };
  const read = (): Buffer => {
    if (disk.isEvicted) backend.diskReads++;
    return Buffer.alloc(0);
  };
  const residency = new Residency(backend, { read });
  expect([residency.areInMemory(rows), residency.areInMemory(rows)]).toEqual([false, false]);
  residency.noteRead(rows);
  return { residency, backend, disk };
}

test('takes rows that were read before to be in memory, except right after a disk read', () => {
  const { residency, backend } = setUp();
  expect(residency.areInMemory(rows)).toBe(true);
  backend.diskReads++;
  expect([residency.areInMemory(rows), residency.areInMemory(rows)]).toEqual([false, true]);
});

test('waits for only one row of a slice that has been evicted', () => {
  const { residency, backend, disk } = setUp();
  disk.isEvicted = true;
  expect([residency.areInMemory(rows), backend.diskReads]).toEqual([false, 1]);
});
