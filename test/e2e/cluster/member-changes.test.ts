/** Adds, promotes, moves and removes real members, and checks which members are rejected. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { ServiceError } from '@grpc/grpc-js';
import { MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest, services } from '@quorate/proto';
import { afterEach, describe, expect, test } from 'vitest';
import { ChangingCluster } from '../../support/cluster/changing-cluster.ts';
import { keepsTerm, logsElections } from '../../support/cluster/steady-term.ts';
import { freePorts } from '../../support/ports.ts';
import { type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

const { memberAdd, memberPromote, memberRemove } = services.cluster.methods;
/** Two seconds of work, with a margin for a busy host. */
const soonMs = 10_000;
const calm = ['--strict-reconfig-check=false'];

const open: ChangingCluster[] = [];
afterEach(async () => {
  for (const cluster of open.splice(0)) await cluster.close();
});

async function started(size: number, flags: readonly string[] = calm): Promise<ChangingCluster> {
  const cluster = await ChangingCluster.start(size, flags);
  open.push(cluster);
  return cluster;
}

/** Returns the error of a rejected call. */
async function rejectionOf(call: Promise<unknown>): Promise<Pick<ServiceError, 'code' | 'details'>> {
  try {
    await call;
  } catch (error) {
    const { code, details } = error as ServiceError;
    return { code, details };
  }
  throw new Error('was not rejected');
}

/** Starts a process, and returns its exit status and run time. */
async function endOf(
  member: KvdProcess,
  flags: readonly string[] = [],
): Promise<{ code: number | string; log: string; tookMs: number }> {
  const before = member.log().length;
  const startMs = performance.now();
  member.start({ flags });
  const code = await member.exited();
  return { code, log: member.log().slice(before), tookMs: performance.now() - startMs };
}

function filesIn(directory: string): string[] {
  return existsSync(directory) ? readdirSync(directory) : [];
}

/** The ignore file exists for as long as the lock does. */
function isLockFile(file: string): boolean {
  return file.includes('lock') || file === '.gitignore';
}

describe('a learner', () => {
  test('replicates, serves what etcd learners serve, is promoted once caught up, and then votes', async () => {
    const cluster = await started(1);
    await cluster.with(cluster.member('m1'), async (client) => {
      for (let i = 0; i < 50; i++) await client.put(`k${i}`, `v${i}`);
    });
    const [peerPort = 0] = await freePorts(1);
    const idle = await cluster.tryAll('a learner that never starts', (client) =>
      client.call(
        memberAdd,
        MemberAddRequest.create({ peerURLs: [`http://127.0.0.1:${peerPort}`], isLearner: true }),
        5_000,
      ),
    );
    const { id: idleId } = idle.member!;
    await cluster.with(cluster.member('m1'), async (client) => {
      const notReady = await rejectionOf(client.call(memberPromote, MemberPromoteRequest.create({ id: idleId })));
      expect(notReady).toEqual({
        code: 9,
        details: 'etcdserver: can only promote a learner member which is in sync with leader',
      });
      const another = MemberAddRequest.create({ peerURLs: ['http://127.0.0.1:1'], isLearner: true });
      expect(await rejectionOf(client.call(memberAdd, another))).toEqual({
        code: 9,
        details: 'etcdserver: too many learner members in cluster',
      });
      await client.call(memberRemove, MemberRemoveRequest.create({ id: idleId }));
    });

    const id = await cluster.add('m2', { isLearner: true });
    const learner = cluster.member('m2');
    await learner.healthy();
    await cluster.with(learner, async (client) => {
      const gate = { code: 9, details: 'etcdserver: rpc not supported for learner' };
      expect(await rejectionOf(client.put('a', 'b'))).toEqual(gate);
      expect(await rejectionOf(client.range({ key: Buffer.from('k1') }))).toEqual(gate);
      const { kvs } = await client.range({ key: Buffer.from('k1'), serializable: true });
      expect(kvs[0]?.value.toString()).toBe('v1');
      expect((await client.status()).isLearner).toBe(true);
    });
    await cluster.promote(id);
    await cluster.with(learner, async (client) => {
      await waitFor('the member to know that it votes', 30_000, async () =>
        (await client.status()).isLearner ? undefined : true,
      );
      await client.put('by', 'm2');
      const { leader } = await client.status();
      const m1 = cluster.member('m1');
      await cluster.with(m1, (other) => other.moveLeader(id));
      expect((await cluster.leader()).options.name).toBe('m2');
      expect(leader).not.toBe(id);
    });
    await cluster.remove('m1');
    await cluster.with(learner, async (client) => {
      await client.put('alone', 'again');
      expect(await rejectionOf(client.call(memberRemove, MemberRemoveRequest.create({ id })))).toEqual({
        code: 9,
        details: 'etcdserver: re-configuration failed due to not enough started members',
      });
    });
  });
});

describe('a removed member', () => {
  test('exits with a clear message, even as the leader, and is rejected permanently without a new term', async () => {
    const cluster = await started(3, [...calm, ...logsElections]);
    const leader = await cluster.leader();
    const { name } = leader.options;
    const startMs = performance.now();
    await cluster.remove(name);
    await cluster.with(await cluster.leader(), (client) => client.put('after', 'removal', 3_000));
    expect(performance.now() - startMs).toBeLessThan(soonMs);
    expect(await leader.exited()).toBe(1);
    expect(leader.log()).toContain('the member has been permanently removed from the cluster');
    expect(leader.log()).toContain('Keep its data directory until you have checked');
    await keepsTerm(cluster, [leader], async () => {
      const again = await endOf(leader);
      expect(again).toMatchObject({ code: 1 });
      expect(again.log).toContain('permanently removed');
      expect(again.tookMs).toBeLessThan(soonMs);
    });
  });

  test('is rejected when it returns with its old data, and does not increase the term', async () => {
    const cluster = await started(3, [...calm, ...logsElections]);
    const away = await cluster.follower();
    await away.kill('SIGKILL');
    await cluster.remove(away.options.name);
    await keepsTerm(cluster, [away], async () => {
      const again = await endOf(away);
      expect(again).toMatchObject({ code: 1 });
      expect(again.log).toContain('the member has been permanently removed from the cluster');
      await cluster.with(await cluster.leader(), (client) => client.put('still', 'there'));
    });
  });
});

describe('a member whose peer URLs change', () => {
  test('is reached by the others at its new address', async () => {
    const cluster = await started(3);
    const mover = await cluster.follower();
    const id = await cluster.idOf(mover.options.name);
    const [peerPort = 0] = await freePorts(1);
    await mover.kill('SIGTERM');
    const url = `http://127.0.0.1:${peerPort}`;
    await cluster.update(id, [url]);
    mover.start({ flags: ['--listen-peer-urls', url, '--initial-advertise-peer-urls', url] });
    await mover.healthy();
    await cluster.with(mover, (client) => client.put('moved', 'yes'));
    const others = (await cluster.list()).filter((member) => member.id !== id);
    expect(others.every((member) => member.peerURLs[0] !== url)).toBe(true);
  });

  test('is reached at any of several addresses', async () => {
    const cluster = await started(3);
    const member = await cluster.follower();
    const id = await cluster.idOf(member.options.name);
    const [deadPort = 0] = await freePorts(1);
    const dead = `http://127.0.0.1:${deadPort}`;
    const live = `http://127.0.0.1:${member.options.peerPort}`;
    await cluster.update(id, [dead, live]);
    await member.kill('SIGKILL');
    member.start();
    await member.healthy();
    await cluster.with(member, (client) => client.put('reached', 'yes'));
  });
});

describe('a wiped data directory', () => {
  test('is detected for every way of starting the member, with advice and without writing anything', async () => {
    const cluster = await started(3, [...calm, ...logsElections]);
    const victim = await cluster.follower();
    const { name, directory } = victim.options;
    await cluster.with(await cluster.leader(), (client) => client.put('promised', 'yes'));
    await victim.kill('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
    await keepsTerm(cluster, [victim], async () => {
      for (const state of ['new', 'existing']) {
        const end = await endOf(victim, ['--initial-cluster-state', state]);
        expect(end).toMatchObject({ code: 1 });
        expect(end.log).toMatch(/has already been bootstrapped.*kvctl member remove/);
        expect(filesIn(directory)).toEqual([]);
        expect(end.tookMs).toBeLessThan(soonMs);
      }
      await cluster.with(await cluster.leader(), (client) => client.put('goes', 'on'));
    });
    // The advice in the message works.
    await cluster.remove(name);
    await cluster.add('replacement');
    await cluster.member('replacement').healthy();
    await cluster.with(cluster.member('replacement'), async (client) => {
      expect((await client.range({ key: Buffer.from('promised') })).kvs[0]?.value.toString()).toBe('yes');
    });
  });

  test('is detected by the peers if the member could not reach them before starting over', async () => {
    // Membership data never reaches the stores here, so the peers must recover it by replaying
    // their WALs.
    const cluster = await started(3, [...calm, '--backend-batch-interval', '10m', '--backend-batch-limit', '1000000']);
    const victim = await cluster.follower();
    // A change known to only two members could be lost with the wiped one.
    for (const member of cluster.members.values()) await cluster.knowsAll(member);
    const others = [...cluster.members.values()].filter((member) => member !== victim);
    for (const member of cluster.members.values()) await member.kill('SIGKILL');
    rmSync(victim.options.directory, { recursive: true, force: true });
    victim.start();
    await waitFor('a new log', 30_000, async () =>
      filesIn(join(victim.options.directory, 'wal')).some((file) => file.endsWith('.wal')) ? true : undefined,
    );
    for (const member of others) member.start();
    expect(await victim.exited()).toBe(1);
    expect(victim.log()).toContain('has already been bootstrapped from another data directory');
    await Promise.all(others.map((member) => member.healthy(60_000)));
  });
});

describe('one member left of three', () => {
  test('continues alone with --force-new-cluster, keeps its data, and can grow again', async () => {
    const cluster = await started(3);
    const survivor = await cluster.follower();
    const { header } = await cluster.with(survivor, (client) => client.put('kept', 'yes'));
    const lost = [...cluster.members.values()].filter((member) => member !== survivor);
    for (const member of cluster.members.values()) await member.kill('SIGKILL');
    survivor.start({ flags: ['--force-new-cluster'] });
    await survivor.healthy();
    for (const { options } of lost) cluster.members.delete(options.name);
    expect((await cluster.list()).map((member) => member.name)).toEqual([survivor.options.name]);
    await cluster.with(survivor, async (client) => {
      expect((await client.range({ key: Buffer.from('kept') })).kvs[0]?.value.toString()).toBe('yes');
      expect((await client.put('alone', 'yes')).header!.revision).toBeGreaterThan(header!.revision + 1_000_000_000);
    });
    await survivor.kill('SIGKILL');
    survivor.start();
    await survivor.healthy();
    await cluster.add('second');
    await cluster.member('second').healthy();
    const end = await endOf(lost[0]!);
    expect(end).toMatchObject({ code: 1 });
    expect(end.log).toContain('permanently removed');
  });
});

describe('a startup with the wrong flags', () => {
  test('is rejected within seconds without writing anything, unless it recreates the cluster', async () => {
    const cluster = await started(2);
    const stranger = await started(1);
    const urlsOf = (list: Iterable<KvdProcess>): string[] =>
      [...list].map(({ options }) => `${options.name}=http://127.0.0.1:${options.peerPort}`);
    const newcomer = await cluster.newcomer('m9');
    const own = `m9=http://127.0.0.1:${newcomer.options.peerPort}`;
    const members = urlsOf(cluster.members.values()).join(',');
    const foreign = urlsOf(stranger.members.values()).map((text) => text.replace('m1=', 'm8='));
    const cases: [string[], RegExp][] = [
      [
        ['--initial-cluster', `${own},${members}`, '--initial-cluster-state', 'existing'],
        /error validating peerURLs \{ClusterID:[0-9a-f]+ Members:\[&\{ID:.*member count is unequal/,
      ],
      [
        ['--initial-cluster', `${own},${members.split(',')[0]}`, '--initial-cluster-state', 'existing'],
        /PeerURLs: no match found for existing member/,
      ],
      [
        ['--initial-cluster', `${own},${members.split(',')[0]},${foreign}`, '--initial-cluster-state', 'existing'],
        /names members of different clusters/,
      ],
      [
        ['--initial-cluster', own, '--initial-cluster-state', 'existing'],
        /cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs/,
      ],
      [['--initial-cluster', `${own},${members}`], /cluster ID mismatch/],
      [['--initial-cluster', `m7=http://127.0.0.1:${newcomer.options.peerPort}`], /couldn't find local name \\"m9\\"/],
    ];
    for (const [flags, words] of cases) {
      const end = await endOf(newcomer, flags);
      expect(end.log).toMatch(words);
      expect(end).toMatchObject({ code: 1 });
      expect(end.tookMs).toBeLessThan(soonMs);
      expect(filesIn(newcomer.options.directory)).toEqual([]);
    }
    // The directory of one cluster with the flags of another.
    const misplaced = stranger.member('m1');
    await misplaced.kill('SIGKILL');
    const moved = await endOf(misplaced, [
      '--initial-cluster',
      `${own.replace('m9=', 'm1=')},${members.replace('m1=', 'm7=')}`,
    ]);
    expect(moved.log).toMatch(/the flags lead to another cluster, at \S+ \(cluster [0-9a-f]+\)\. Check --data-dir/);
    expect(moved).toMatchObject({ code: 1 });
    misplaced.start();
    await misplaced.healthy();
    // With a different token, members wait for the old cluster to stop, and then form a new one.
    await cluster.with(await cluster.leader(), (client) => client.put('old', 'value'));
    const recreated = [...cluster.members.values()];
    for (const member of recreated) {
      await member.kill('SIGKILL');
      rmSync(member.options.directory, { recursive: true, force: true });
      member.start({ flags: ['--initial-cluster-token', 'other'] });
      if (member !== recreated[0]) continue;
      const warning = /cluster ID mismatch.*another --initial-cluster-token/;
      await waitFor('the warning', 30_000, async () => warning.test(member.log()) || undefined);
      expect(filesIn(member.options.directory).filter((file) => !isLockFile(file))).toEqual([]);
    }
    await Promise.all(recreated.map((member) => member.healthy()));
    expect(await cluster.with(recreated[0]!, (client) => client.everything())).toEqual([]);
  });
});

describe('--strict-reconfig-check', () => {
  test('rejects a membership change that would lose the quorum', async () => {
    const cluster = await started(3, []);
    const follower = await cluster.follower();
    const down = [...cluster.members.values()].find((member) => member.running && member !== follower)!;
    const leader = await cluster.leader();
    const downer = down === leader ? follower : down;
    const alive = [...cluster.members.values()].filter((member) => member !== downer);
    const aliveFollower = alive.find((member) => member !== leader)!;
    const idOfAlive = await cluster.idOf(aliveFollower.options.name);
    const idOfDown = await cluster.idOf(downer.options.name);
    await downer.kill('SIGKILL');
    await cluster.with(leader, async (client) => {
      expect(await rejectionOf(client.call(memberRemove, MemberRemoveRequest.create({ id: idOfAlive })))).toEqual({
        code: 14,
        details: 'etcdserver: unhealthy cluster',
      });
      expect(await rejectionOf(client.call(memberRemove, MemberRemoveRequest.create({ id: 1n })))).toEqual({
        code: 5,
        details: 'etcdserver: member not found',
      });
      await client.call(memberRemove, MemberRemoveRequest.create({ id: idOfDown }));
      cluster.members.delete(downer.options.name);
      // Two members are added but not started. A third would leave only two of five running.
      const urls = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
      const add = (url: string): MemberAddRequest => MemberAddRequest.create({ peerURLs: [url] });
      await waitFor('a connection of five seconds', 30_000, async () =>
        client.call(memberAdd, add(urls[0]!)).catch(() => undefined),
      );
      expect(await rejectionOf(client.call(memberAdd, add(urls[1]!)))).toEqual({
        code: 9,
        details: 'etcdserver: re-configuration failed due to not enough started members',
      });
      expect(await rejectionOf(client.call(memberAdd, add(urls[0]!)))).toMatchObject({ code: 9 });
    });
  });
});
