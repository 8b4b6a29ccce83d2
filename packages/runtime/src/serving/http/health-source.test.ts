import { fillThreadPool, needs } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { checkDisk } from './health-source.ts';

test('passes on a slow disk, and fails if the store or the WAL is stalled', async () => {
  await expect(checkDisk({ isStoreStalled: false, walWriteMs: 60_000 })).resolves.toBeUndefined();
  await expect(checkDisk({ isStoreStalled: true, walWriteMs: 0 })).rejects.toThrow("store's disk");
  // A loaded host can delay the probe of the pool, in which case the next check fails.
  const check = () => checkDisk({ isStoreStalled: false, walWriteMs: 60_001 }).catch(String);
  await expect.poll(check, { timeout: 10_000 }).toContain('a WAL write has not completed');
});

test('passes while a WAL write may be waiting for a full thread pool', needs('mkfifo'), async () => {
  const release = fillThreadPool();
  try {
    await expect(checkDisk({ isStoreStalled: false, walWriteMs: 600_000 })).resolves.toBeUndefined();
  } finally {
    await release();
  }
});
