/** Erasures with members that lag or lack space, in virtual time. */
import { DefragmentError } from '@quorate/backend';
import { StorageError } from '@quorate/base';
import { services } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { rootMetadata } from './cluster/requests.ts';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

/** Runs `main` on three members, of which the first coordinates. `erase` resolves with the error, if any. */
function simulate(main: (cluster: SimCluster, other: SimMember, erase: () => Promise<unknown>) => Promise<void>) {
  const cluster = new SimCluster({
    seed: 1,
    size: 3,
    config: { snapshotCount: 10, snapshotCatchUpEntries: 5, keptLogBytes: 0 },
  });
  const erase = (): Promise<unknown> =>
    new Promise((ended) => {
      const caller = { receive: () => true, ended };
      cluster.requests
        .open(cluster.members[0]!, services.maintenance.methods.eraseHistory, rootMetadata, caller)
        .request({});
    });
  cluster.start();
  return cluster.simulate(() => cluster.converge().then(() => main(cluster, cluster.members[2]!, erase)));
}

function failure({ name }: SimMember, reason: string): unknown {
  return expect.objectContaining({ message: expect.stringContaining(`member ${name}: ${reason}`) });
}

test('an erasure names a member that has too little space, and succeeds once it has enough', () =>
  simulate(async (_cluster, other, erase) => {
    const error = new DefragmentError(new StorageError('backend', 'write', 'not enough free space'));
    vi.spyOn(other.running!.state.backend, 'defragment').mockRejectedValueOnce(error);
    expect(await erase()).toEqual(failure(other, error.message));
    expect(await erase()).toBeUndefined();
  }));

test('an erasure waits for a member that needs a snapshot', () =>
  simulate(async (cluster, other, erase) => {
    other.crash('process');
    await cluster.scheduler.sleep(5_000);
    for (let i = 0; i < 100; i++) {
      await cluster.requests.send(cluster.members[0]!, services.kv.methods.put, { key: Buffer.from('key') });
      await cluster.scheduler.sleep(20);
    }
    other.start();
    while (other.running === undefined) await cluster.scheduler.sleep(1);
    expect(other.running.appliedIndex).toBeLessThan(100);
    expect(await erase()).toBeUndefined();
    expect(cluster.hits.get('snapshotAfterSwap')).toBe(1);
    expect(cluster.members.map(({ running }) => running!.state.store.versionCount)).toEqual([2, 2, 2]);
  }));
