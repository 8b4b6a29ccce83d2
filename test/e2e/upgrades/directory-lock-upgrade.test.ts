/** Processes of the previous release and of this one lock and share the same data directory. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import { StoreProcess } from '../../support/embedded/store-process.ts';
import { previousRelease, releasedBuild } from '../../support/upgrades/released.ts';

const released = releasedBuild(previousRelease.commit);
const current = fileURLToPath(new URL('../../../dist/quorate.js', import.meta.url));

function newDataDir(): string {
  const parent = mkdtempSync(join(tmpdir(), 'quorate-lock-'));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  return join(parent, 'data');
}

describe.for(['old', 'new'])('the first owner is %s', needs('the git history', released !== undefined), (first) => {
  const libraryOf = (turn: number): string => ((turn % 2 === 0) === (first === 'old') ? released!.library : current);

  test('the other release is refused until that owner has exited', async () => {
    const dataDir = newDataDir();
    const owner = new StoreProcess(libraryOf(0), { dataDir });
    expect(await owner.opened).toBe('owner');
    expect(await new StoreProcess(libraryOf(1), { dataDir }).opened).toContain('in use by process');
    await owner.kill();
    expect(await new StoreProcess(libraryOf(1), { dataDir }).opened).toBe('owner');
  });

  test('the releases take over from each other after a crash and after a close', async () => {
    const options = { dataDir: newDataDir(), shared: true };
    let owner = new StoreProcess(libraryOf(0), options);
    expect(await owner.opened).toBe('owner');
    for (const [i, leave] of (['kill', 'kill', 'close', 'close'] as const).entries()) {
      const next = new StoreProcess(libraryOf(i + 1), options);
      const seen = [await next.opened, await next.increment(), await owner.increment()];
      await owner[leave]();
      seen.push(await next.increment());
      expect(seen).toEqual(['attached', `attached ${3 * i + 1}`, `owner ${3 * i + 2}`, `owner ${3 * i + 3}`]);
      owner = next;
    }
  });
});
