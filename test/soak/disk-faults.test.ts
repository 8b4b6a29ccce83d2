/**
 * Subjects a real member to repeated power failures on two file systems, and confirms that the test
 * detects a member that does not sync its WAL.
 */

import { scaled } from '@quorate/base/testing';
import { afterEach, describe, expect, test } from 'vitest';
import { freshSeed } from '../support/fresh-seed.ts';
import { type DiskFaultOptions, DiskFaultScenario } from '../support/storage/disk-fault-scenario.ts';
import { type FileSystem, needsMounts } from '../support/storage/mounted-disk.ts';

const failures = scaled(200);
const seed = freshSeed();

let scenario: DiskFaultScenario | undefined;
afterEach(() => scenario?.close());

async function problemsOf(options: DiskFaultOptions, count: number): Promise<readonly string[]> {
  scenario = await DiskFaultScenario.begin(options);
  for (let n = 0; n < count && scenario.problems.length === 0; n++) await scenario.failPower();
  await scenario.verify();
  console.log(`${scenario.ledger.acknowledgedCount} acknowledged writes`);
  return scenario.problems;
}

const fileSystems: readonly FileSystem[] = ['ext4', 'xfs'];
for (const fileSystem of fileSystems) {
  describe(fileSystem, needsMounts(fileSystem), () => {
    test(`${failures} power failures lose no acknowledged write (seed ${seed})`, async () => {
      expect(await problemsOf({ seed, fileSystem }, failures)).toEqual([]);
    });
  });
}

/** Preloaded into kvd, so that its WAL is written but never synced. */
const withoutSync = `
import fs from 'node:fs';
const { open } = fs;
fs.open = (path, flags, ...rest) => open(path, typeof flags === 'number' ? flags & ~fs.constants.O_DSYNC : flags, ...rest);
fs.fdatasync = (file, done) => setImmediate(done, null);`;

test(`power failures expose a WAL that is not synced (seed ${seed})`, needsMounts(), async () => {
  const env = { NODE_OPTIONS: `--import data:text/javascript,${encodeURIComponent(withoutSync)}` };
  const found = await problemsOf({ seed, env }, 20).catch((error: Error) => [error.message]);
  // Either writes are missing, or the WAL is so incomplete that the member refuses to start.
  expect(found.join()).toMatch(/acknowledged was|kvctl verify: |cannot verify wal/);
});
