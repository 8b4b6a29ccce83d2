/**
 * An etcd leader that is paused for longer than a lease TTL revokes, on resuming, leases that were
 * renewed with its successor. With 3.7.4, the first 16 revocations are lost with its leadership,
 * and the rest reach the new leader after seven seconds. Members that lose their role this way are
 * still active, so no successor may start until their program has stopped.
 */
import { scaled } from '@quorate/base/testing';
import { Client, StandbyAdmin, StandbyGroup } from 'quorate/client';
import { expect, test } from 'vitest';
import { leaderOf } from '../../support/cluster/storm.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { waitFor } from '../../support/servers/kvd-process.ts';

const freezes = scaled(2);
/** Number of groups. Each member has its own lease. */
const groups = Array.from({ length: 40 }, (_, i) => `group-${i}`);
/** In seconds. */
const failoverDelay = 5;
/** Time that a program takes to stop. */
const stopMs = 200;
const revokedAfterMs = 7_000;

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Tracks the programs of all groups, and records any that overlap within a group. */
class Programs {
  readonly running: Map<string, readonly string[]> = new Map(groups.map((group) => [group, []]));
  readonly overlaps: string[] = [];

  async run(group: string, machine: string, signal: AbortSignal): Promise<void> {
    const others = this.running.get(group)!;
    if (others.length > 0) this.overlaps.push(`${group}: ${machine} beside ${others.join()}`);
    this.running.set(group, [...others, machine]);
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
    await pause(stopMs);
    this.running.set(
      group,
      this.running.get(group)!.filter((one) => one !== machine),
    );
  }

  allRun(): Promise<true> {
    return waitFor('all groups run', 60_000, async () =>
      [...this.running.values()].every(({ length }) => length === 1) ? true : undefined,
    );
  }
}

const options = { timeout: 120_000 + freezes * 60_000, ...needsEtcd };

test('never runs a program twice when a paused etcd leader revokes live leases', options, async () => {
  const cluster = await EtcdProcess.startCluster(3, installedEtcds().at(-1)!);
  const endpoints = cluster.map(({ endpoint }) => endpoint);
  const clients = new Map(['a', 'b'].map((machine) => [machine, new Client({ endpoints })]));
  const stop = new AbortController();
  const { signal } = stop;
  const programs = new Programs();
  const runs: Promise<void>[] = [];
  try {
    for (const group of groups) await new StandbyAdmin(clients.get('a')!, group).set({ failoverDelay });
    for (const group of groups) {
      for (const [name, client] of clients) {
        const body = (role: { readonly signal: AbortSignal }): Promise<void> => programs.run(group, name, role.signal);
        runs.push(new StandbyGroup(client, group, { name }).run(body, { signal }));
      }
    }
    for (let i = 0; i < freezes; i += 1) {
      await programs.allRun();
      // Waits until every lease has been renewed.
      await pause(failoverDelay * 500);
      const leader = await leaderOf({ members: cluster });
      leader.signal('SIGSTOP');
      await pause((failoverDelay + 1) * 1_000);
      leader.signal('SIGCONT');
      await pause(revokedAfterMs + 1_000);
    }
    await programs.allRun();
    expect(programs.overlaps).toEqual([]);
  } finally {
    stop.abort();
    await Promise.allSettled(runs);
    for (const client of clients.values()) client.close();
    for (const member of cluster) member.stop();
  }
});
