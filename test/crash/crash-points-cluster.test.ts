/**
 * Kills one of three real members with SIGKILL at the crash points that only a cluster reaches: a
 * leader that sends entries or creates a snapshot, and a follower at each step of installing one.
 * Afterward, all three must have identical data, including every acknowledged write.
 */

import { type CrashPointName, SeededRandom } from '@quorate/base';
import { testSeed } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { RawClient } from '../support/clients/raw-client.ts';
import { crashPointsAt } from '../support/cluster/crash-table.ts';
import { leaderOf } from '../support/cluster/storm.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../support/servers/kvd-process.ts';
import { Ledger } from '../support/workloads/ledger.ts';
import { load } from '../support/workloads/load.ts';

const seed = testSeed();
const random = new SeededRandom(seed);

const flags = [
  ...[
    '--wal-segment-bytes',
    '65536',
    '--snapshot-count',
    '30',
    '--snapshot-catchup-entries',
    '5',
    '--kept-log-bytes',
    '0',
  ],
  ...['--backend-batch-limit', '40', '--compaction-batch-limit', '5', '--compaction-sleep-interval', '1ms'],
];
/** Writes made while a member is down. They exceed what the log retains for it. */
const missedCalls = 100;
/** Far more than any crash point needs. */
const callsMax = 2_000;

let cluster: KvdCluster;
const ledger = new Ledger(1_000);
const clients = new Map<KvdProcess, RawClient>();
let loads = 0;

beforeAll(async () => {
  cluster = await KvdCluster.create(3, flags);
  for (const member of cluster.members) {
    clients.set(member, new RawClient(member.endpoint));
    member.start();
  }
  await cluster.healthy();
});
afterAll(async () => {
  for (const client of clients.values()) client.close();
  await cluster?.close();
});

test.each(crashPointsAt('receiver'))(
  'a member that crashes at %s while installing a snapshot receives it again',
  async (name) => {
    const { others } = await roles();
    const [leader, away] = others as [KvdProcess, KvdProcess];
    // A leader retains the log for a member that just received its snapshot, but a new leader does
    // not.
    await moveLeader(leader);
    await away.kill('SIGKILL');
    await write(leader, missedCalls);
    away.start({ env: { KVD_CRASH_AT: name } });
    await expectKilled(name, away);
    away.start();
    await away.healthy();
    await expectEqual();
  },
);

test('every leader crash point is covered', () => {
  expect(crashPointsAt('leader').sort()).toEqual(['raftBeforeSendLeader', 'snapshotBeforeCreate']);
});

test('after a leader crashes at snapshotBeforeCreate, the next leader catches up the lagging member', async () => {
  const armed = await lead('snapshotBeforeCreate');
  const away = cluster.members.find((member) => member !== armed)!;
  await away.kill('SIGKILL');
  await write(armed, missedCalls);
  away.start();
  await expectKilled('snapshotBeforeCreate', armed);
  await away.healthy();
  armed.start();
  await expectEqual();
});

describe('a leader that crashes under load at', () => {
  const points: CrashPointName[] = [
    'raftBeforeSendLeader',
    'walBeforeAppend',
    'walAfterSyncBeforeAck',
    'raftAfterSave',
    'applyAfterDataBeforeIndex',
    'applyBeforeRespond',
    'backendAfterCommitBeforeFlush',
  ];
  test.each(points.map(specOf))('%s loses no acknowledged write', async (spec) => {
    const armed = await lead(spec);
    await write(armed, callsMax);
    await expectKilled(spec, armed);
    armed.start();
    await expectEqual();
  });
});

describe('a follower that crashes under load at', () => {
  const points: CrashPointName[] = [
    'walAfterAppendBeforeSync',
    'walAfterSyncBeforeAck',
    'raftBeforeSendFollower',
    'raftBeforeApply',
    'backendBeforeCommit',
  ];
  test.each(points.map(specOf))('%s catches up with the others', async (spec) => {
    const { leader, others } = await roles();
    const armed = others[0]!;
    await armed.kill('SIGKILL');
    armed.start({ env: { KVD_CRASH_AT: spec } });
    await armed.healthy();
    await write(leader, callsMax, () => !armed.running);
    await expectKilled(spec, armed);
    armed.start();
    await expectEqual();
  });
});

/** High enough to skip the hits that startup causes. */
function specOf(name: CrashPointName): string {
  const passes = name.startsWith('backend') ? 5 : 60;
  return `${name}:${passes + random.below(passes)}`;
}

async function roles(): Promise<{ leader: KvdProcess; others: KvdProcess[] }> {
  const leader = await leaderOf(cluster);
  return { leader, others: cluster.members.filter((member) => member !== leader) };
}

/** Starts a member with `spec` armed, and makes it the leader. */
async function lead(spec: string): Promise<KvdProcess> {
  const { others } = await roles();
  const armed = others[0]!;
  await armed.kill('SIGKILL');
  armed.start({ env: { KVD_CRASH_AT: spec } });
  await armed.healthy();
  await moveLeader(armed);
  return armed;
}

async function moveLeader(to: KvdProcess): Promise<void> {
  await clients.get(to)!.ready();
  const { header } = await clients.get(to)!.status();
  await waitFor(`${to.options.name} to lead`, 30_000, async () => {
    const { leader } = await roles();
    if (leader === to) return true;
    await clients
      .get(leader)!
      .moveLeader(header!.memberId)
      .catch(() => undefined);
    return undefined;
  });
}

/** Writes through `member` from several callers until each has finished, failed or been stopped. */
async function write(member: KvdProcess, calls: number, until = (): boolean => false): Promise<void> {
  const client = clients.get(member)!;
  await client.ready();
  await load({ client, ledger, name: `load${++loads}`, callsMax: calls, until });
}

async function expectKilled(spec: string, member: KvdProcess): Promise<void> {
  const alive = new Promise<string>((resolve) => setTimeout(resolve, 20_000, 'still alive').unref());
  const end = await Promise.race([member.exited(), alive]);
  expect(end, `${spec}\n${member.log().slice(-3_000)}`).toBe('SIGKILL');
}

/** Checks that all three members serve identical data that matches the acknowledged writes. */
async function expectEqual(): Promise<void> {
  await cluster.healthy();
  const all = [...clients.values()];
  await Promise.all(all.map((client) => client.ready()));
  // The leader may change again, so only require that a write succeeds soon.
  const { header } = await waitFor('a write', 30_000, () => all[0]!.put('after', 'the crash').catch(() => undefined));
  const revision = header!.revision;
  expect(revision).toBeGreaterThan(ledger.lastRevision);
  const hashes = new Set<number>();
  for (const [member, client] of clients) {
    // A linearizable read guarantees that the member has applied all earlier writes.
    await client.range({ key: Buffer.from('after') });
    const kvs = await client.everything(revision);
    const foreign = kvs.filter((kv) => kv.key.toString() !== 'after');
    expect(ledger.problems(foreign), `${member.options.name}\n${member.log().slice(-3_000)}`).toEqual([]);
    hashes.add((await client.hashKv(revision)).hash);
  }
  expect(hashes.size).toBe(1);
}
