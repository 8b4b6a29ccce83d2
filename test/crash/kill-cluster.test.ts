/**
 * Repeatedly kills the leader, a random member, or all three real members with SIGKILL under load.
 * Afterward, every member must have every acknowledged write at its revision.
 */

import { setTimeout as pause } from 'node:timers/promises';
import { SeededRandom } from '@quorate/base';
import { countFault, scaled, testSeed } from '@quorate/base/testing';
import { afterAll, expect, test } from 'vitest';
import { RawClient } from '../support/clients/raw-client.ts';
import { leaderOf } from '../support/cluster/storm.ts';
import { KvdCluster, waitFor } from '../support/servers/kvd-process.ts';
import { tally } from '../support/tally.ts';

const kills = scaled(30);
const random = new SeededRandom(testSeed());
const callers = 8;
/** Pause between two calls of one caller. */
const pauseMs = 10;
const electionMs = 1_000;

interface Acked {
  readonly value: string;
  readonly revision: number;
}

interface Load {
  /** Acknowledged writes by key. */
  readonly acked: Map<string, Acked>;
  /** Arrival times of the acknowledgments, in ascending order. */
  readonly ackTimes: number[];
  stop(): Promise<void>;
}

const open: { cluster: KvdCluster | undefined } = { cluster: undefined };
afterAll(() => open.cluster?.close());

function startLoad(cluster: KvdCluster): Load {
  const acked = new Map<string, Acked>();
  const ackTimes: number[] = [];
  const state = { stopped: false };
  const clients = cluster.members.map((member) => new RawClient(member.endpoint));
  const caller = async (id: number): Promise<void> => {
    for (let n = 0; !state.stopped; n++) {
      const client = clients[(id + n) % clients.length]!;
      const key = `w${id}-${String(n).padStart(7, '0')}`;
      const value = `v${id}-${n}`;
      try {
        const { header } = await client.put(key, value, 2_000);
        acked.set(key, { value, revision: header!.revision });
        ackTimes.push(performance.now());
      } catch {
        // The outcome is unknown, so the write may or may not exist.
      }
      // Leaves CPU time for elections and startups.
      await pause(pauseMs);
    }
  };
  const running = Array.from({ length: callers }, (_, id) => caller(id));
  return {
    acked,
    ackTimes,
    async stop() {
      state.stopped = true;
      await Promise.all(running);
      for (const client of clients) client.close();
    },
  };
}

async function nextAckAfter(load: Load, timeMs: number): Promise<number> {
  return waitFor('a write acknowledged after the kill', 60_000, () => {
    const last = load.ackTimes.at(-1);
    if (last === undefined || last <= timeMs) return Promise.resolve(undefined);
    return Promise.resolve(load.ackTimes.find((ack) => ack > timeMs));
  });
}

/**
 * Kills the members of this round. If that was the leader, returns the milliseconds until the next
 * acknowledged write.
 */
async function killRound(cluster: KvdCluster, load: Load, round: number): Promise<number | undefined> {
  const kind = (['the leader', 'a random member', 'all members'] as const)[round % 3]!;
  const leader = await leaderOf(cluster);
  const victims =
    kind === 'the leader'
      ? [leader]
      : kind === 'all members'
        ? cluster.members
        : [cluster.members[random.below(cluster.members.length)]!];
  const killedAt = performance.now();
  await Promise.all(victims.map((victim) => victim.kill('SIGKILL')));
  countFault(`SIGKILLs of ${kind}`);
  const recoveredMs = kind === 'the leader' ? (await nextAckAfter(load, killedAt)) - killedAt : undefined;
  for (const victim of victims) victim.start();
  await nextAckAfter(load, performance.now());
  await Promise.all(victims.map((victim) => victim.healthy()));
  return recoveredMs;
}

test(`${kills} kills under load lose no acknowledged write and use no revision twice`, async () => {
  const cluster = await KvdCluster.start(3, ['--election-timeout', String(electionMs), '--snapshot-count', '500']);
  open.cluster = cluster;
  const load = startLoad(cluster);
  const recoveries: number[] = [];
  for (let round = 0; round < kills; round++) {
    const recoveredMs = await killRound(cluster, load, round);
    if (recoveredMs !== undefined) recoveries.push(recoveredMs);
  }
  await load.stop();
  await cluster.healthy();

  const states = await convergedStates(cluster);
  const first = states[0]!;
  for (const state of states) expect(state.hash).toBe(first.hash);
  const stored = new Map(first.kvs.map((kv) => [kv.key.toString(), kv]));
  const lost = [...load.acked].filter(([key, { value, revision }]) => {
    const kv = stored.get(key);
    return kv === undefined || kv.value.toString() !== value || kv.modRevision !== revision;
  });
  expect(lost).toEqual([]);
  const revisions = first.kvs.map((kv) => kv.modRevision);
  expect(new Set(revisions).size).toBe(revisions.length);
  expect(load.acked.size).toBeGreaterThan(kills * 20);

  const sorted = [...recoveries].sort((a, b) => a - b);
  const median = sorted[Math.floor(sorted.length / 2)]!;
  tally({ kills, 'acknowledged writes': load.acked.size, 'write outage after the leader is killed': sorted });
  expect(median).toBeLessThanOrEqual(2 * electionMs);
});

/** Reads every member's keys and hash at a revision that all have reached. */
async function convergedStates(cluster: KvdCluster) {
  const clients = cluster.members.map((member) => new RawClient(member.endpoint));
  try {
    const revision = await waitFor('all members at one revision', 30_000, async () => {
      const statuses = await Promise.all(clients.map((client) => client.status()));
      const [revision, ...others] = statuses.map((status) => status.header!.revision);
      return others.every((other) => other === revision) ? revision : undefined;
    });
    return await Promise.all(
      clients.map(async (client) => {
        const kvs = await client.everything(revision);
        return { kvs, hash: (await client.hashKv(revision)).hash };
      }),
    );
  } finally {
    for (const client of clients) client.close();
  }
}
