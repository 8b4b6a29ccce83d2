/** A member that misses writes and catches up through a snapshot, in virtual time. */
import { MessageType, services } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { put, range } = services.kv.methods;
const config = { snapshotCount: 5, snapshotCatchUpEntries: 1, keptLogBytes: 0, backendBatchIntervalMs: 5 };
const key = Buffer.from('key');

interface Scene {
  readonly cluster: SimCluster;
  readonly leader: SimMember;
  readonly other: SimMember;
  /** A follower that can send messages, but receives none. */
  readonly lagging: SimMember;
}

async function withLaggingMember(script: (scene: Scene) => Promise<void>): Promise<void> {
  const cluster = new SimCluster({ seed: 1, size: 3, config });
  await cluster.simulate(async () => {
    cluster.start();
    await cluster.waitFor(() => (cluster.members.every(({ isPublished }) => isPublished) ? undefined : 'startup'));
    const leader = await cluster.converge();
    const [other, lagging] = cluster.members.filter((member) => member !== leader) as [SimMember, SimMember];
    for (const { url } of [leader, other]) cluster.network.disturbLink(url, lagging.url, { isCut: true });
    await script({ cluster, leader, other, lagging });
  });
}

/** Writes until the log no longer has what the lagging member needs. */
async function outrun({ cluster, leader }: Scene): Promise<void> {
  for (let i = 0; i < 40; i++) {
    await cluster.requests.send(leader, put, { key: Buffer.from('filler') });
    await cluster.scheduler.sleep(60);
  }
}

/** Elects a leader in a term that the lagging member does not hear of. */
async function changeLeader({ cluster, leader, other }: Scene): Promise<SimMember> {
  const { term } = leader;
  leader.crash('process');
  leader.start();
  const elected = (): SimMember | undefined => cluster.leaderOf([leader, other]);
  await cluster.waitFor(() => ((elected()?.term ?? 0) > term ? undefined : 'an election'));
  return elected()!;
}

test('serves only serializable reads while it cannot hear the leader', () =>
  withLaggingMember(async ({ cluster: { requests }, leader, lagging }) => {
    await requests.send(leader, put, { key });

    expect((await requests.send(lagging, range, { key, serializable: true })).response?.count).toBe(0);
    expect((await requests.send(lagging, range, { key })).response).toBeUndefined();
  }));

test("enters the sender's term when it rebuilds its store from a snapshot", () =>
  withLaggingMember(async (scene) => {
    const { cluster, lagging } = scene;
    const { term } = await changeLeader(scene);
    lagging.crash('process');
    lagging.volume.defect = 'rebuilding';

    lagging.start();
    await cluster.waitFor(() => (lagging.running ? undefined : 'the rebuild'));

    expect(lagging.running!.raftStatus).toMatchObject({ term, vote: 0n });
  }));

test("keeps the term that it learned from a leader's snapshot if it crashes during the installation", () =>
  withLaggingMember(async (scene) => {
    const { cluster, lagging } = scene;
    const leader = await changeLeader(scene);
    await cluster.requests.send(leader, put, { key });
    const [sender, receiver] = [leader, lagging].map(
      ({ id }) => cluster.network.liveEndpoints().find(({ identity }) => identity.memberId === id)!.handler,
    );
    const { message, chunks } = await sender!.state();
    lagging.arm('snapshotAfterWalRecord', 1, 'power');

    const offer = { ...message, type: MessageType.MSG_SNAP, to: lagging.id!, term: leader.term };
    cluster.spawn(receiver!.receiveSnapshot(offer, chunks));
    await cluster.waitFor(() => (lagging.alive ? 'the power failure' : undefined));
    lagging.start();
    await cluster.waitFor(() => (lagging.running ? undefined : 'the restart'));

    expect(lagging.running!.raftStatus).toMatchObject({ term: leader.term, lastIndex: leader.running!.appliedIndex });
  }));

test('recovers from a power failure right after a snapshot replaced its store', () =>
  withLaggingMember(async (scene) => {
    const { cluster, lagging } = scene;
    await outrun(scene);
    lagging.arm('snapshotAfterSwap', 1, 'power');

    cluster.network.clearLinks();
    await cluster.waitFor(() => (lagging.alive ? 'the power failure' : undefined));
    lagging.start();

    await cluster.converge();
    expect(cluster.checkReplicas()).toEqual([]);
  }));

test('does not propose a write again that a snapshot from the next leader contains', () =>
  withLaggingMember(async (scene) => {
    const { cluster, leader, other, lagging } = scene;
    const written = cluster.requests.send(lagging, put, { key });
    await outrun(scene);
    await cluster.requests.send(leader, services.maintenance.methods.moveLeader, { targetID: other.id! });

    cluster.network.clearLinks();
    await cluster.converge();
    await cluster.requests.send(other, put, { key: Buffer.from('filler') });
    await written;

    await cluster.converge();
    expect(cluster.hits.get('snapshotAfterSwap')).toBe(1);
    expect(cluster.truth.recordAt('key', cluster.truth.lastRevision)?.version).toBe(1);
  }));

test('stores the new configuration when it applies a membership change that a pending snapshot covers', () =>
  withLaggingMember(async (scene) => {
    const { cluster, leader, other, lagging } = scene;
    const member = lagging.running!;
    const { applyLoop, commits } = member.state;
    // The member applies nothing until Raft has accepted a snapshot.
    let snapshotIndexMin = Number.POSITIVE_INFINITY;
    vi.spyOn(commits, 'isBehind', 'get').mockImplementation(() => member.raftStatus.committed < snapshotIndexMin);
    cluster.network.clearLinks();
    // A membership change needs members that have been connected for five seconds.
    await cluster.scheduler.sleep(6_000);
    const request = { peerURLs: ['http://n1:2380'], isLearner: true };
    const { response } = await cluster.requests.send(leader, services.cluster.methods.memberAdd, request);
    await cluster.scheduler.sleep(500);
    for (const { url } of [leader, other]) cluster.network.disturbLink(url, lagging.url, { isCut: true });
    await outrun(scene);
    snapshotIndexMin = member.raftStatus.committed + 1;

    cluster.network.clearLinks();
    await cluster.waitFor(() => (cluster.hits.has('snapshotAfterSwap') ? undefined : 'a snapshot'));

    expect(applyLoop.confState.learners).toEqual([response!.member!.id]);
  }));
