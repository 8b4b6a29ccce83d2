/**
 * Restores snapshots of random stores with deep trees into etcd, which then deletes most rows,
 * compacts, defragments and restarts.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { SeededRandom } from '@quorate/base';
import { scaled } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { afterEach, expect, test } from 'vitest';
import { tryBackup } from '../support/backup/etcd-after-restore.ts';
import { freshSeed } from '../support/fresh-seed.ts';
import { quickDirectory } from '../support/quick-directory.ts';
import { installedEtcds, needsEtcd } from '../support/servers/etcd-process.ts';
import { KvdCluster } from '../support/servers/kvd-process.ts';

const rounds = scaled(500);
const seed = freshSeed();
/** Concurrent rounds, which mostly wait for processes. */
const callers = 3;
const etcds = installedEtcds();

const open: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

test(`etcd runs on ${rounds} random snapshots (seed ${seed})`, needsEtcd, async () => {
  process.env['TMPDIR'] = quickDirectory();
  const directory = mkdtempSync(join(quickDirectory(), 'kvd-backup-trees-'));
  open.push(() => rmSync(directory, { recursive: true }));
  let begun = 0;
  let done = 0;
  const work = async (): Promise<void> => {
    const cluster = await KvdCluster.start(1);
    open.push(() => cluster.close());
    const client = new Client({ endpoints: cluster.endpoints });
    open.push(() => client.close());
    while (begun < rounds) {
      const round = begun++;
      const file = join(directory, `${round}.db`);
      const random = new SeededRandom(seed + round);
      await tryBackup(client, file, etcds[round % etcds.length]!, random).catch((cause: unknown) => {
        begun = rounds;
        throw new Error(`backup ${round} of seed ${seed}`, { cause });
      });
      rmSync(file);
      done++;
      if (done % 50 === 0) console.log(`${done} backups`);
    }
  };
  await Promise.all(Array.from({ length: callers }, work));
  expect(done).toBe(rounds);
});
