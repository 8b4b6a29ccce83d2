/**
 * Kills a real member with SIGKILL at each step of an erasure under writes. Every acknowledged write
 * must survive, and a second erasure must leave no file with the deleted data.
 */

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { countFault } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { RawClient } from '../support/clients/raw-client.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../support/servers/kvd-process.ts';
import { Ledger } from '../support/workloads/ledger.ts';
import { load } from '../support/workloads/load.ts';

/** With the default sizes of the log and its segments, only the erasure reaches these points. */
const points = [
  ...['compactAfterSchedule', 'compactBeforeFinish', 'compactAfterFinish'],
  ...['defragBeforeCopy', 'defragAfterCopy', 'defragBeforeRename', 'defragAfterRename'],
  ...['walBeforeCut', 'walAfterPreallocate', 'walAfterSegmentHeader', 'walAfterRename', 'walAfterDirectorySync'],
  ...['snapshotBeforeRelease', 'walBeforeRelease', 'walMidRelease'],
];
const secret = 'lovelace';

describe.each([1, 3])('in a cluster of %i, a member killed during an erasure at', (size) => {
  let cluster: KvdCluster;
  const ledger = new Ledger(100);
  beforeAll(async () => {
    cluster = await KvdCluster.start(size);
  });
  afterAll(() => cluster?.close());

  test.each(points)('%s loses no acknowledged write', async (point) => {
    // The first member coordinates, and is also the victim of some points.
    const coordinator = cluster.members[0]!;
    const victim = cluster.members[points.indexOf(point) % size]!;
    await victim.kill('SIGTERM');
    victim.start({ env: { KVD_CRASH_AT: point } });
    await cluster.healthy();
    await using client = new Client({ endpoints: [coordinator.endpoint] });
    await client.kv.put(`${secret}/${point}`, secret);
    await client.kv.delete(`${secret}/${point}`, { prevKv: true });

    const writer = await connect(cluster.members.at(-1)!);
    const until = (): boolean => !victim.running;
    const writing = load({ client: writer, ledger, name: point, callers: 2, callsMax: 500, maintains: false, until });
    await expect(client.eraseHistory()).rejects.toThrow();
    expect(await victim.exited(), victim.log().slice(-3_000)).toBe('SIGKILL');
    countFault('SIGKILLs');
    victim.start();
    await Promise.all([writing, cluster.healthy()]);

    await waitFor('an erasure', 60_000, () => client.eraseHistory().then(() => true, isDown));
    for (const member of cluster.members) {
      const reader = await connect(member);
      const { revision } = (await reader.range({ key: Buffer.from('nothing') })).header!;
      expect(ledger.problems(await reader.everything(revision)), member.log().slice(-3_000)).toEqual([]);
      expect(filesWithSecret(member)).toEqual([]);
    }
  });
});

/** A member that is healthy may not be connected to all others yet. */
function isDown(error: Error): undefined {
  if (!error.message.includes('it is down')) throw error;
}

async function connect({ endpoint }: KvdProcess): Promise<RawClient> {
  const client = new RawClient(endpoint);
  onTestFinished(() => client.close());
  await client.ready();
  return client;
}

function filesWithSecret({ options: { directory } }: KvdProcess): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) => {
    const path = join(directory, name);
    return statSync(path, { throwIfNoEntry: false })?.isFile() && readFileSync(path).includes(secret);
  });
}
