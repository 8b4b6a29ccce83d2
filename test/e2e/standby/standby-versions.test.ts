/** A standby group with members of version 0.5.0 and the current version. */
import { needs } from '@quorate/base/testing';
import { Client, StandbyAdmin, StandbyGroup } from 'quorate/client';
import { expect, test } from 'vitest';
import { calm, KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';
import { releasedLibrary } from '../../support/upgrades/released.ts';

const earlier = await releasedLibrary('6e508719');

const options = { ...needs('git history', earlier !== undefined), timeout: 300_000 };

test('members of 0.5.0 and the current version share a standby group', options, async () => {
  const cluster = await KvdCluster.start(1, calm);
  const { endpoints } = cluster;
  const clients = { old: new earlier!.Client({ endpoints }), today: new Client({ endpoints }) };
  const admins = {
    old: new earlier!.StandbyAdmin(clients.old, 'reports'),
    today: new StandbyAdmin(clients.today, 'reports'),
  };
  const stop = { old: new AbortController(), today: new AbortController() };
  /** The members whose program is running, and the peak number of them. */
  const running = new Set<string>();
  let most = 0;
  const work =
    (name: string) =>
    async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
      running.add(name);
      most = Math.max(most, running.size);
      await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
      running.delete(name);
    };
  const runs = (name: string): Promise<true> =>
    waitFor(`${name} runs`, 60_000, async () => (running.has(name) ? true : undefined));
  const groups = [
    new earlier!.StandbyGroup(clients.old, 'reports', { name: 'old' }).run(work('old'), { signal: stop.old.signal }),
    new StandbyGroup(clients.today, 'reports', { name: 'today' }).run(work('today'), { signal: stop.today.signal }),
  ];
  try {
    await waitFor('one is active, the other on standby', 60_000, async () => {
      const { members } = await admins.today.status();
      const conditions = members.map(({ condition }) => condition).sort();
      return running.size === 1 && conditions.join() === 'active,standby' ? true : undefined;
    });
    await admins.today.switch('old');
    await runs('old');
    await admins.old.switch('today');
    await runs('today');
    expect((await admins.old.status()).members.map(({ name, condition }) => [name, condition])).toEqual([
      ['old', 'standby'],
      ['today', 'active'],
    ]);
    // The older member would ignore the constraint.
    await clients.today.kv.put('standby/db/known/x', '{}');
    await expect(admins.today.set({ after: ['db'] })).rejects.toThrow('old runs an older kvctl');
    await admins.today.set({ failbackDelay: 7 });
    expect((await admins.old.status()).settings.takeBackDelay).toBe(7);
    await admins.old.drain('today');
    await runs('old');
    await admins.old.resume('today');
    stop.old.abort();
    await runs('today');
    expect(most).toBe(1);
  } finally {
    for (const controller of Object.values(stop)) controller.abort();
    await Promise.allSettled(groups);
    for (const client of Object.values(clients)) client.close();
    await cluster.close();
  }
});
