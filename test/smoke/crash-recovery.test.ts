/** Kills a real member at two crash points. test/crash covers all of them. */
import { expect, onTestFinished, test } from 'vitest';
import { RawClient } from '../support/clients/raw-client.ts';
import { KvdCluster } from '../support/servers/kvd-process.ts';
import { Ledger } from '../support/workloads/ledger.ts';
import { load } from '../support/workloads/load.ts';

test('a member that is killed under load keeps every acknowledged write at its revision', async () => {
  const cluster = await KvdCluster.create(1);
  onTestFinished(() => cluster.close());
  const member = cluster.members[0]!;
  const client = new RawClient(member.endpoint);
  onTestFinished(() => client.close());
  const ledger = new Ledger(100);
  const start = async (env: Record<string, string>): Promise<void> => {
    member.start({ env });
    await member.healthy();
    await client.ready();
  };

  for (const point of ['walAfterAppendBeforeSync', 'raftBeforeApply']) {
    await start({ KVD_CRASH_AT: `${point}:50` });
    await load({ client, ledger, name: point, callsMax: 1_000 });
    expect(await member.exited()).toBe('SIGKILL');
  }
  await start({});

  const { revision } = (await client.range({ key: Buffer.from('any') })).header!;
  expect(ledger.lastRevision).toBeGreaterThan(10);
  expect(ledger.problems(await client.everything(revision))).toEqual([]);
});
