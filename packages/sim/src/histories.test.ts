/** A fixed cluster in which two of three voters are restored from older copies, in virtual time. */
import { MessageType, services } from '@quorate/proto';
import { historyContains, StartError } from '@quorate/server';
import { expect, test, vi } from 'vitest';
import { SimCluster, type SimConfig } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { put, range } = services.kv.methods;
const key = Buffer.from('order');
const compacting = { snapshotCount: 5, snapshotCatchUpEntries: 1, keptLogBytes: 0, backendBatchIntervalMs: 5 };
const diverged = expect.stringContaining('see "A member has diverged"');

/** Operates a cluster whose members m1 and m2 will be restored, while m3 keeps its data. */
class Scene {
  readonly cluster: SimCluster;
  readonly restored: SimMember[];
  readonly current: SimMember;
  /** The fatal errors of {@link current}. Those of other members fail the test. */
  readonly failures: string[] = [];

  constructor(seed: number, config: SimConfig = {}) {
    this.cluster = new SimCluster({ seed, size: 3, config });
    this.restored = this.cluster.members.slice(0, 2);
    this.current = this.cluster.members[2]!;
    const fail = this.current.fail.bind(this.current);
    this.current.fail = (error, process) => {
      this.failures.push(String(error));
      fail(new StartError(String(error)), process);
    };
  }

  async start(members: SimMember[]): Promise<SimMember> {
    for (const member of members) member.start();
    const isReady = (): boolean => members.every(({ isPublished }) => isPublished) && !!this.cluster.leaderOf(members);
    await this.cluster.waitFor(() => (isReady() ? undefined : 'startup'));
    return this.cluster.leaderOf(members)!;
  }

  async stop(members: SimMember[]): Promise<void> {
    await this.cluster.scheduler.sleep(500);
    for (const member of members) member.crash('process');
  }

  async write(member: SimMember, value: string, count = 1): Promise<void> {
    for (let i = 0; i < count; i++) {
      await this.cluster.retry('a put', () =>
        this.cluster.requests.send(member, put, { key, value: Buffer.from(value) }),
      );
      await this.cluster.scheduler.sleep(20);
    }
  }

  async read(member: SimMember, serializable = false): Promise<string | undefined> {
    const { response } = await this.cluster.requests.send(member, range, { key, serializable });
    return response?.kvs[0]?.value.toString();
  }

  /** Leaves all members stopped, and only {@link current} with the value `paid`. */
  async fork({ restarts, writes }: { restarts: number; writes: number }): Promise<void> {
    const { members, network, scheduler } = this.cluster;
    // The simulator's own checks assume one history.
    network.isForked = true;
    vi.spyOn(scheduler, 'report').mockReturnValue();
    let leader = await this.start(members);
    await this.write(leader, 'open');
    // Without a restart, the lost writes continue the run in which the copies end.
    await this.cluster.requests.send(leader, services.maintenance.methods.moveLeader, { targetID: this.current.id! });
    const copies = [];
    for (const member of this.restored) {
      await this.stop([member]);
      copies.push(await member.volume.clone());
      leader = await this.start(members);
    }
    for (let i = 0; i < restarts; i++) {
      await this.stop(members);
      leader = await this.start(members);
    }
    await this.write(leader, 'paid', writes);
    await this.stop(members);
    for (const member of this.restored) member.volume = copies.shift()!;
  }

  async untilCurrentExits(): Promise<void> {
    await this.cluster.waitFor(() => (this.current.alive ? 'the diverged member to exit' : undefined));
  }
}

test.for([
  { name: 'without a reused term', restarts: 0, writes: 3, traffic: 20 },
  { name: 'with a reused term', restarts: 1, writes: 3, traffic: 20 },
  { name: 'with a higher term on the third', restarts: 3, writes: 3, traffic: 20 },
  { name: 'with little traffic', restarts: 0, writes: 20, traffic: 1 },
  { name: 'with little traffic in a reused term', restarts: 1, writes: 20, traffic: 1 },
  { name: 'with compacted logs', restarts: 1, writes: 30, traffic: 90, config: compacting },
  { name: 'without pre-vote', restarts: 3, writes: 3, traffic: 20, config: { preVote: false } },
])('the voter whose writes a restored quorum lacks stops and keeps them, $name', async (options) => {
  const scene = new Scene(1, options.config);
  const { cluster, current, restored } = scene;
  await cluster.simulate(async () => {
    await scene.fork(options);
    const leader = await scene.start(restored);
    await scene.write(leader, 'canceled', options.traffic);
    const reports: bigint[] = [];
    cluster.network.onDelivered(({ type, from }) => void (type === MessageType.MSG_DIVERGED && reports.push(from)));

    for (let attempt = 0; attempt < 2; attempt++) {
      current.start();
      await cluster.waitFor(() => (current.running === undefined ? 'startup' : undefined));
      const member = current.running!;
      const position = member.lastLogPosition;
      expect(await scene.read(current, true)).toBe('paid');
      const linearizable = cluster.within(5_000, cluster.requests.send(current, range, { key }));
      await scene.untilCurrentExits();

      expect((await linearizable).response).toBeUndefined();
      expect(member.lastLogPosition).toEqual(position);
      expect(historyContains(cluster.leaderOf(restored)!.running!.logHistory, position)).toBe('no');
    }

    expect(scene.failures).toEqual([diverged, diverged]);
    expect(reports).toEqual([current.id, current.id]);
    expect(await Promise.all(restored.map((member) => scene.read(member)))).toEqual(['canceled', 'canceled']);
  });
});

test('voters that start together agree on the latest value, unless the one that has it stops', async () => {
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= 6 || (outcomes.size < 2 && seed <= 40); seed++) {
    const scene = new Scene(seed);
    const { cluster, current } = scene;
    await cluster.simulate(async () => {
      await scene.fork({ restarts: seed % 2, writes: 3 });
      cluster.start();
      await cluster.scheduler.sleep(10_000);
      const values = await Promise.all(cluster.members.filter(({ alive }) => alive).map((one) => scene.read(one)));
      expect(scene.failures).toEqual(current.alive ? [] : [diverged]);
      outcomes.add(values.join());
    });
  }
  expect([...outcomes].sort()).toEqual(['open,open', 'paid,paid,paid']);
});

test('a diverged voter with the latest term gets no vote from a member that has committed other entries', async () => {
  const scene = new Scene(1);
  const { cluster, current, restored } = scene;
  await cluster.simulate(async () => {
    await scene.fork({ restarts: 3, writes: 3 });
    await scene.write(await scene.start(restored), 'canceled');
    await scene.stop(restored);

    for (const member of [restored[0]!, current]) member.start();
    await cluster.scheduler.sleep(10_000);
    expect(cluster.leader()).toBeUndefined();

    restored[1]!.start();
    await scene.untilCurrentExits();
    expect(await scene.read(restored[0]!)).toBe('canceled');
  });
});

test('a member that lags by several terms and a snapshot catches up, and then has the history of the leader', async () => {
  const scene = new Scene(1, compacting);
  const { cluster, current, restored: others } = scene;
  await cluster.simulate(async () => {
    await scene.write(await scene.start(cluster.members), 'open');
    await cluster.converge();
    const member = current.running!;
    await scene.stop(cluster.members);
    for (let i = 0; i < 3; i++) {
      await scene.write(await scene.start(others), 'paid', 20);
      await scene.stop(others);
    }

    const leader = await scene.start(cluster.members);
    await cluster.converge();

    expect(scene.failures).toEqual([]);
    expect(historyContains(leader.running!.logHistory, member.lastLogPosition)).toBe('yes');
    expect(current.running!.logHistory).toEqual(leader.running!.logHistory);
  });
});
