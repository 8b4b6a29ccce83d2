/** No disk error may leak a file descriptor, because an application may retry opening its log. */
import { Deferred } from '@quorate/base';
import { expect, test } from 'vitest';
import { FaultDisk } from './testing/fault-disk.ts';
import { entries, entry, metadata, walOptions } from './testing/fixture.ts';
import { Wal } from './wal.ts';

/** Fills a few segments, releases some, and closes. */
async function work(opened: Promise<Wal>): Promise<void> {
  const wal = await opened;
  const first = wal.lastIndex + 1;
  try {
    for (const one of entries(first, 12, 1500)) {
      wal.append({ term: 1, vote: 1n, commit: one.index }, [one]);
      await wal.sync();
    }
    // Larger than any preallocated segment.
    wal.append(undefined, [entry(first + 12, 10_000)]);
    wal.append(undefined, [], { index: first + 6, term: 1, confState: Buffer.alloc(0) });
    await wal.sync();
    await wal.release(first + 6);
  } finally {
    await wal.close();
  }
}

/** Simulate a crash in the middle of a write. */
async function tearEnd(disk: FaultDisk): Promise<void> {
  const names = await disk.memory.list('wal');
  const file = await disk.memory.open(`wal/${names.findLast((name) => name.endsWith('.wal'))}`, { write: true });
  const size = await file.size();
  await file.write(size - 100, Buffer.alloc(100, 1));
}

test('leaves no file open after any failed operation', async () => {
  for (let nth = 1; ; nth++) {
    const disk = new FaultDisk();
    const rejected: string[] = [];
    disk.before = ({ kind, path }, at) => {
      if (at !== nth) return;
      rejected.push(`${kind} ${path}`);
      throw new Error('ENOSPC: no space left on device');
    };
    const problem = await work(Wal.create(walOptions(disk), metadata)).catch(() => 'failed');
    expect({ rejected, open: disk.openFiles }).toEqual({ rejected, open: [] });
    if (problem === undefined) {
      await tearEnd(disk);
      await work(Wal.open(walOptions(disk)).then(({ wal }) => wal)).catch(() => {});
      expect({ rejected, open: disk.openFiles }).toEqual({ rejected, open: [] });
    }
    if (rejected.length === 0) break;
  }
});

test('a failed log waits for the in-flight write before closing the file', async () => {
  const disk = new FaultDisk();
  const wal = await Wal.create(walOptions(disk), metadata);
  const written = new Deferred<void>();
  disk.before = ({ kind }) => (kind === 'write' ? written.promise : undefined);
  wal.append(undefined, [entry(1)]);
  wal.sync().catch(() => {});
  expect(() => wal.append(undefined, [entry(3)])).toThrow('gap in the appended entries');
  const closed = wal.close();
  await new Promise(setImmediate);
  expect(disk.openFiles).toHaveLength(1);
  written.resolve();
  await closed;
  expect(disk.openFiles).toEqual([]);
});
