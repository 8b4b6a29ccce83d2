/** Runs a sample of the 500 cases in test/soak/backup-trees.test.ts. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SeededRandom } from '@quorate/base';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { tryBackup } from '../../support/backup/etcd-after-restore.ts';
import { etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const etcds = etcdsToCompare();
/** With these seeds, a trailing branch page with a single child would crash etcd. */
const seeds = [22, 27, 33];

describe('an etcd restored from a backup with deep trees', needsEtcd, () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvd-backup-trees-'));
  const open: (() => unknown)[] = [() => rmSync(directory, { recursive: true })];
  let client: Client;
  beforeAll(async () => {
    const cluster = await KvdCluster.start(1);
    open.push(() => cluster.close());
    client = new Client({ endpoints: cluster.endpoints });
    open.push(() => client.close());
  });
  afterAll(async () => {
    for (const close of open.splice(0).reverse()) await close();
  });

  test.each(seeds)('survives deletes, compaction, defragmentation and a restart (%i)', async (seed) => {
    const installation = etcds[seed % etcds.length]!;
    await tryBackup(client, join(directory, `${seed}.db`), installation, new SeededRandom(seed));
  });
});
