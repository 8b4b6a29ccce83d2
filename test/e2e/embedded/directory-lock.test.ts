/** A data directory keeps a single owner when its lock files are deleted, and is released when that owner dies. */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { StoreProcess } from '../../support/embedded/store-process.ts';
import { kvctlProgram } from '../../support/servers/kvd-process.ts';

const library = fileURLToPath(new URL('../../../dist/quorate.js', import.meta.url));

function newDataDir(): string {
  const parent = mkdtempSync(join(tmpdir(), 'quorate-lock-'));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  return join(parent, 'data');
}

function deleteLockFiles(dataDir: string): void {
  for (const name of ['lock', 'lock.tmp']) rmSync(join(dataDir, name), { recursive: true });
}

test('neither a second process nor an offline command gets a directory whose lock files were deleted', async () => {
  const dataDir = newDataDir();
  const owner = new StoreProcess(library, { dataDir });
  expect([await owner.opened, await owner.increment()]).toEqual(['owner', 'owner 1']);
  deleteLockFiles(dataDir);
  expect(await new StoreProcess(library, { dataDir }).opened).toContain('in use by another process');
  const defrag = spawnSync(process.execPath, [kvctlProgram, 'defrag', '--data-dir', dataDir], { encoding: 'utf8' });
  expect(defrag.stderr).toContain('in use by another process');
  expect(await owner.increment()).toBe('owner 2');
  await owner.kill();
  const next = new StoreProcess(library, { dataDir });
  expect([await next.opened, await next.increment()]).toEqual(['owner', 'owner 3']);
});

test('a shared directory whose lock files were deleted still admits processes, and fails over', async () => {
  const options = { dataDir: newDataDir(), shared: true };
  const owner = new StoreProcess(library, options);
  expect(await owner.opened).toBe('owner');
  deleteLockFiles(options.dataDir);
  const other = new StoreProcess(library, options);
  const seen = [await other.opened, await other.increment(), await owner.increment(), await other.increment()];
  await owner.kill();
  expect([...seen, await other.increment()]).toEqual(['attached', 'attached 1', 'owner 2', 'attached 3', 'owner 4']);
});

test.each([true, false])('a terminated worker releases the lock with trackUnmanagedFds: %s', async (isTracked) => {
  const dataDir = newDataDir();
  const program = `
    const { parentPort, workerData } = require('node:worker_threads');
    import(workerData.library).then(({ open }) => open({ dataDir: workerData.dataDir })).then(() => {
      parentPort.on('message', () => {}).postMessage('open');
    });`;
  const worker = new Worker(program, { eval: true, workerData: { library, dataDir }, trackUnmanagedFds: isTracked });
  await once(worker, 'message');
  await worker.terminate();
  expect(await new StoreProcess(library, { dataDir }).opened).toBe('owner');
});
