/** Leadership in virtual time: stalled disks and CPUs, returning members, and fast elections. */
import { MoveLeaderRequest, PutRequest } from '@quorate/proto';
import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { electionMs } = memberDefaults;

async function startedCluster(seed: number): Promise<SimCluster> {
  const cluster = new SimCluster({ seed, size: 3, config: memberDefaults });
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.converged(), 30_000);
  return cluster;
}

function termOf({ running }: SimMember): number {
  return running!.headers.header(0).raftTerm;
}

function put(member: SimMember, key: string, done: () => void): void {
  const request = PutRequest.create({ key: Buffer.from(key), value: Buffer.from(key) });
  member.running!.kv.put(request, { ok: done, encoded: done, pieces: done, fail: () => {} });
}

function isolate({ members, network }: SimCluster, lone: SimMember): void {
  network.partition([lone], members);
}

/** Runs until another member leads. */
function successionOf(old: SimMember, cluster: SimCluster, limitMs: number): Promise<void> {
  const others = cluster.members.filter((member) => member !== old);
  return cluster.runUntil(
    'another leader',
    () => others.some((member) => member.running!.leadership.isLeader),
    limitMs,
  );
}

/** Makes a member's store report a stall, as if only its disk were hung and not the WAL's. */
function setStoreStalled({ running }: SimMember, value: boolean): void {
  Object.defineProperty(running!.state.backend, 'isStalled', { value, configurable: true });
}

test('a member whose store is stalled hands over, stops extending its log, and catches up afterward', async () => {
  const cluster = await startedCluster(1);
  const hung = cluster.leader()!;
  setStoreStalled(hung, true);
  await successionOf(hung, cluster, 2 * electionMs);
  const { lastLogPosition, isStoreStalled } = hung.running!;
  expect(isStoreStalled).toBe(true);
  let written = 0;
  for (let i = 0; i < 20; i++) put(cluster.leader()!, `k${i}`, () => written++);
  await cluster.run(10 * electionMs);
  expect([written, hung.running!.leadership.isLeader]).toEqual([20, false]);
  expect(hung.running!.lastLogPosition).toEqual(lastLogPosition);
  setStoreStalled(hung, false);
  await cluster.runUntil('agreement', () => cluster.converged(), 30_000);
  expect(cluster.checkReplicas()).toEqual([]);
});

test('keeps its leader while all stores are stalled', async () => {
  const cluster = await startedCluster(1);
  const leader = cluster.leader()!;
  const term = termOf(leader);
  for (const member of cluster.members) setStoreStalled(member, true);
  await cluster.run(30 * electionMs);
  for (const member of cluster.members) setStoreStalled(member, false);
  await cluster.runUntil('agreement', () => cluster.converged(), 30_000);
  expect([leader.running!.leadership.isLeader, termOf(leader)]).toEqual([true, term]);
});

test.each([1, 2, 3, 4, 5])(
  'replaces a leader whose disk hangs within two election timeouts, under writes (seed %i)',
  async (seed) => {
    const cluster = await startedCluster(seed);
    const hung = cluster.leader()!;
    const others = cluster.members.filter((member) => member !== hung);
    let tried = 0;
    let written = 0;
    let isOver = false;
    const write = (): void => {
      if (isOver) return;
      put(others[0]!, `k${tried++}`, () => written++);
      cluster.scheduler.after(20, write);
    };
    write();
    await cluster.run(500);
    const startMs = cluster.scheduler.nowMs;
    hung.diskDelayMs = 10_000;
    await successionOf(hung, cluster, 2 * electionMs);
    expect(cluster.scheduler.nowMs - startMs).toBeLessThanOrEqual(2 * electionMs);
    const before = written;
    await cluster.runUntil('writes', () => written > before + 10, electionMs);
    expect(hung.running!.leadership.isLeader).toBe(false);
    isOver = true;
    hung.diskDelayMs = 1;
    await cluster.runUntil('agreement', () => cluster.converged(), 30_000);
    expect(cluster.checkReplicas()).toEqual([]);
  },
);

test('a paused leader steps down when it resumes, and converges', async () => {
  const cluster = await startedCluster(11);
  const stalled = cluster.leader()!;
  stalled.pause(3 * electionMs);
  await cluster.run(3 * electionMs + 150);
  expect(stalled.running!.leadership.isLeader).toBe(false);
  await cluster.runUntil('agreement', () => cluster.converged(), 10_000);
});

test('keeps the leader when all members pause at the same time', async () => {
  const cluster = await startedCluster(12);
  const leader = cluster.leader()!;
  const term = termOf(leader);
  for (const member of cluster.members) member.pause(3 * electionMs);
  await cluster.run(6 * electionMs);
  expect([cluster.leader(), termOf(leader)]).toEqual([leader, term]);
});

test('keeps the leader and completes every write when all disks hang for 1.2 s every 1.3 s', async () => {
  const cluster = await startedCluster(16);
  const leader = cluster.leader()!;
  const term = termOf(leader);
  let longestMs = 0;
  let responded = 0;
  let isOver = false;
  const write = (member: SimMember, left: number): void => {
    const startMs = cluster.scheduler.nowMs;
    put(member, `${member.name} ${left}`, () => {
      responded++;
      longestMs = Math.max(longestMs, cluster.scheduler.nowMs - startMs);
      if (!isOver) write(member, left + 1);
    });
  };
  for (const member of cluster.members) write(member, 0);
  for (let i = 0; i < 10; i++) {
    for (const member of cluster.members) member.hangDisk(1_200);
    await cluster.run(1_300);
  }
  expect([cluster.leader(), termOf(leader)]).toEqual([leader, term]);
  expect(responded).toBeGreaterThan(10);
  expect(longestMs).toBeLessThan(3 * 1_300);
  isOver = true;
});

test('keeps the leader through a pause shorter than the election timeout', async () => {
  const cluster = await startedCluster(13);
  const leader = cluster.leader()!;
  const term = termOf(leader);
  leader.pause(electionMs / 2);
  await cluster.run(5_000);
  expect(cluster.leader()).toBe(leader);
  expect(termOf(leader)).toBe(term);
});

test('a follower that was partitioned for 100 election timeouts changes neither leader nor term on its return', async () => {
  const cluster = await startedCluster(14);
  const leader = cluster.leader()!;
  const term = termOf(leader);
  const lone = cluster.members.find((member) => member !== leader)!;
  isolate(cluster, lone);
  await cluster.run(100 * electionMs);
  cluster.network.clearLinks();
  await cluster.run(5 * electionMs);
  expect(cluster.leader()).toBe(leader);
  expect(cluster.members.map(termOf)).toEqual([term, term, term]);
  expect(cluster.converged()).toBe(true);
});

test('changes the leader at most once when the link between the leader and one follower is cut', async () => {
  const cluster = await startedCluster(15);
  const leader = cluster.leader()!;
  const other = cluster.members.find((member) => member !== leader)!;
  const before = Math.max(...cluster.members.map(termOf));
  cluster.network.partition([leader], [other]);
  await cluster.run(20 * electionMs);
  expect(Math.max(...cluster.members.map(termOf))).toBeLessThanOrEqual(before + 1);
  let written = 0;
  put(cluster.members.find((member) => member !== leader && member !== other)!, 'k', () => written++);
  await cluster.runUntil('a write', () => written === 1, 10_000);
});

test.each(['handed over', 'killed'])(
  'writes through every member are applied exactly once when the leader is %s',
  async (how) => {
    const cluster = await startedCluster(21);
    let responded = 0;
    let longestMs = 0;
    const count = 40;
    const write = (member: SimMember, key: string, left: number): void => {
      const startMs = cluster.scheduler.nowMs;
      if (left === 0) return;
      put(member, `${key} ${left}`, () => {
        responded++;
        longestMs = Math.max(longestMs, cluster.scheduler.nowMs - startMs);
        write(member, key, left - 1);
      });
    };
    const old = cluster.leader()!;
    const others = cluster.members.filter((member) => member !== old);
    for (const member of others) for (let i = 0; i < 6; i++) write(member, `${member.name} ${i}`, count);
    await cluster.run(20);
    const heir = others[0]!.running!.identity.memberId;
    if (how === 'killed') old.crash('process');
    else void old.running!.maintenance.moveLeader(MoveLeaderRequest.create({ targetID: heir }));
    await cluster.runUntil('all responses', () => responded === 2 * 6 * count, 60_000);
    expect(longestMs).toBeLessThan(3 * electionMs);
    const { store } = others[0]!.running!.state;
    expect(store.currentRevision).toBe(1 + responded);
  },
);

test.each([7, 13, 19])(
  'replaces a leader killed under load within one election timeout, even after a lost first vote (seed %i)',
  async (seed) => {
    const cluster = await startedCluster(seed);
    for (const member of cluster.members) member.diskDelayMs = 20;
    const old = cluster.leader()!;
    const others = cluster.members.filter((member) => member !== old);
    let [tried, written] = [0, 0];
    const write = (): void => {
      put(others[tried % 2]!, `k${tried++}`, () => written++);
      cluster.scheduler.after(5, write);
    };
    write();
    await cluster.run(300);
    old.crash('process');
    const before = written;
    await cluster.runUntil('writes', () => written > before + 50, electionMs);
  },
);

test.each([3, 8, 14, 21, 34])('replaces a paused leader soon after one election timeout (seed %i)', async (seed) => {
  const cluster = await startedCluster(seed);
  const old = cluster.leader()!;
  old.pause(5 * electionMs);
  await successionOf(old, cluster, 1.5 * electionMs);
});

test('a single-member cluster elects its leader without waiting for an election timeout', async () => {
  const config = { ...memberDefaults, initialElectionTickAdvance: false };
  const cluster = new SimCluster({ seed: 14, size: 1, config });
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.leader() !== undefined, config.heartbeatMs);
});

test('replaces a leader whose disk hangs while it reaches only one of two healthy followers', async () => {
  const cluster = await startedCluster(17);
  const hung = cluster.leader()!;
  const [near, far] = cluster.members.filter((member) => member !== hung) as [SimMember, SimMember];
  cluster.network.partition([hung], [far]);
  hung.hangDisk(1_000 * electionMs);
  put(near, 'first', () => {});
  await successionOf(hung, cluster, 13 * electionMs);
  let written = 0;
  put(far, 'second', () => written++);
  await cluster.runUntil('a write', () => written === 1, electionMs);
});
