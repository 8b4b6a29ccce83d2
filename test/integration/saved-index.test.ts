import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Store } from '@quorate/mvcc';
import { open } from '@quorate/quorate';
import { expect, onTestFinished, test, vi } from 'vitest';

/** Enough keys to make a save due. */
const pairs = Array.from({ length: 10_000 }, (_, i) => [`key ${i}`, ''] as const);

function newDirectory(): string {
  const dataDir = mkdtempSync(join(tmpdir(), 'saved-index-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }));
  return dataDir;
}

test('an owner saves its index on closing only if no other process is waiting for the directory', async () => {
  // An open store is not saved during a compaction.
  const isCompacting = vi.spyOn(Store.prototype, 'isCompacting', 'get').mockReturnValue(true);
  onTestFinished(() => isCompacting.mockRestore());
  const dataDir = newDirectory();
  const owner = await open({ dataDir, shared: true });
  const other = await open({ dataDir, shared: true });
  await owner.text.putAll(pairs);
  await owner.close();
  expect(await other.text.count('')).toBe(pairs.length);
  expect(readdirSync(dataDir)).not.toContain('db.index');
  await other.close();
  expect(readdirSync(dataDir)).toContain('db.index');
});

test('a member saves its index without further writes', async () => {
  const dataDir = newDirectory();
  const db = await open({ dataDir });
  onTestFinished(() => db.close());
  await db.text.putAll(pairs);
  await vi.waitFor(() => expect(readdirSync(dataDir)).toContain('db.index'), 30_000);
});
