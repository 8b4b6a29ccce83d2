/** Repeatedly kills and restarts members while a test runs. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Random, SeededRandom } from '@quorate/base';
import { RawClient } from '../clients/raw-client.ts';
import { type KvdCluster, type KvdProcess, waitFor } from '../servers/kvd-process.ts';

/**
 * Returns a freshly seeded generator for tests with real processes, which are nondeterministic
 * anyway.
 */
export function freshRandom(): Random {
  return new SeededRandom(Date.now() ^ (process.pid << 8));
}

interface Reachable {
  readonly endpoint: string;
  readonly running?: boolean;
}

/** Returns the member that reports itself as leader, or undefined if none does. */
async function findLeader<T extends Reachable>(members: readonly T[]): Promise<T | undefined> {
  for (const member of members) {
    if (member.running === false) continue;
    const client = new RawClient(member.endpoint);
    try {
      const status = await client.status(1_000);
      if (status.leader !== 0n && status.leader === status.header?.memberId) return member;
    } catch {
      // The member is down or still starting, so try the next one.
    } finally {
      client.close();
    }
  }
  return undefined;
}

/** Waits until a member of a kvd or etcd cluster reports itself as leader, and returns it. */
export function leaderOf<T extends Reachable>({ members }: { readonly members: readonly T[] }): Promise<T> {
  return waitFor('a leader', 60_000, () => findLeader(members));
}

export interface StormOptions {
  readonly cluster: KvdCluster;
  readonly random: Random;
  /** Selects the members to kill in round `n`. */
  readonly victims: (leader: KvdProcess, n: number) => readonly KvdProcess[];
  /**
   * Maximum downtime of a member. `restMs` is the maximum pause between recovery and the next kill.
   */
  readonly downMs: number;
  readonly restMs: number;
  readonly until: () => boolean;
}

/** A record of one killed member. */
export interface Death {
  readonly member: KvdProcess;
  readonly atMs: number;
  readonly led: boolean;
}

/**
 * Kills members with SIGKILL and restarts them until `until` returns true, and leaves all members
 * healthy. `onDeath` is called before each kill.
 */
export async function storm(options: StormOptions, onDeath: (death: Death) => void = () => {}): Promise<Death[]> {
  const { cluster, random, victims, downMs, restMs, until } = options;
  const deaths: Death[] = [];
  for (let n = 0; !until(); n++) {
    const leader = await leaderOf(cluster);
    const hit = victims(leader, n);
    for (const member of hit) {
      const death = { member, atMs: performance.now(), led: member === leader };
      deaths.push(death);
      onDeath(death);
    }
    await Promise.all(hit.map((member) => member.kill('SIGKILL')));
    await pause(random.below(downMs));
    for (const member of hit) member.start();
    await cluster.healthy();
    await pause(random.below(restMs));
  }
  return deaths;
}
