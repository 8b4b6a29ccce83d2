/**
 * Tests locks, elections, transactional memory and mirrors while the leader of three members is
 * killed.
 */
import { type AtomicTransaction, atomically, Client, Election, Mirror, Mutex, RpcError, Session } from 'quorate/client';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { neutralEnvironment, runBytes } from '../../support/cli/byte-command.ts';
import { leaderOf } from '../../support/cluster/storm.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const oracle = installedEtcds().at(-1);
const clients: Client[] = [];

function connect(endpoints: readonly string[]): Client {
  const client = new Client({ endpoints, timeoutMs: 30_000 });
  clients.push(client);
  return client;
}

afterEach(() => {
  for (const client of clients.splice(0)) client.close();
});

async function increment(client: Client, key: string): Promise<void> {
  await atomically(client, async (atomic) => {
    atomic.put(key, String(Number((await atomic.get(key))?.toString() ?? 0) + 1));
  });
}

async function numberAt(client: Client, key: string): Promise<number> {
  return Number((await client.kv.get(key)).kvs[0]?.value.toString() ?? 0);
}

describe('with three members and a killed leader', () => {
  let cluster: KvdCluster;
  beforeAll(async () => {
    cluster = await KvdCluster.start(3);
  });
  afterAll(async () => {
    await cluster?.close();
  });

  /** Kills the leader during `work`, and restarts it afterward. */
  async function whileLeaderDies(work: () => Promise<unknown>, isUnderWay: () => boolean): Promise<void> {
    const leader = await leaderOf(cluster);
    const working = work();
    await waitFor('work under way', 30_000, async () => (isUnderWay() ? true : undefined));
    await leader.kill('SIGKILL');
    await working;
    leader.start();
    await cluster.healthy();
  }

  test('a lock has one holder at a time', async () => {
    let holders = 0;
    let turns = 0;
    const take = async (client: Client): Promise<void> => {
      const session = await Session.open(client, { ttl: 20, timeoutMs: 40_000 });
      const mutex = new Mutex(session, 'lock');
      for (let i = 0; i < 40; i += 1) {
        await mutex.lock({ timeoutMs: 40_000 });
        holders += 1;
        expect(holders).toBe(1);
        await client.kv.get('lock/', { prefix: true, countOnly: true });
        turns += 1;
        holders -= 1;
        await mutex.unlock({ timeoutMs: 40_000 });
      }
      await session.close({ timeoutMs: 40_000 });
    };
    const takers = Array.from({ length: 3 }, () => connect(cluster.endpoints));
    await whileLeaderDies(
      () => Promise.all(takers.map(take)),
      () => turns >= 10,
    );
    expect(turns).toBe(120);
    expect((await takers[0]!.kv.get('lock/', { prefix: true })).count).toBe(0);
  });

  test('transactional memory counts every increment once, except those with an unknown outcome', async () => {
    let known = 0;
    let unknown = 0;
    const add = async (client: Client): Promise<void> => {
      for (let i = 0; i < 60; i += 1) {
        try {
          await increment(client, 'stm/n');
          known += 1;
        } catch (error) {
          if (error instanceof RpcError && !error.sent) throw error;
          unknown += 1;
        }
      }
    };
    const adders = Array.from({ length: 3 }, () => connect(cluster.endpoints));
    await whileLeaderDies(
      () => Promise.all(adders.map(add)),
      () => known >= 10,
    );
    const total = await numberAt(adders[0]!, 'stm/n');
    expect(total).toBeGreaterThanOrEqual(known);
    expect(total).toBeLessThanOrEqual(known + unknown);
    expect(known).toBeGreaterThan(100);
  });

  test('an election fails over when its leader stops renewing, and observers see it', async () => {
    const [first, second, third] = [1, 2, 3].map(() => connect(cluster.endpoints)) as [Client, Client, Client];
    const sessions = await Promise.all(
      [first, second, third].map((client) => Session.open(client, { ttl: client === first ? 3 : 20 })),
    );
    const [a, b, c] = sessions.map((session) => new Election(session, 'post')) as [Election, Election, Election];
    const seen: string[] = [];
    const abort = new AbortController();
    const observing = (async () => {
      for await (const { kv } of c.observe({ signal: abort.signal })) seen.push(kv.value.toString());
    })().catch((error: unknown) => error);
    await a.campaign('a');
    await waitFor('the first leader', 30_000, async () => (seen.includes('a') ? true : undefined));
    const campaign = b.campaign('b', { timeoutMs: 30_000 });
    // Simulates a crash: the lease is neither renewed nor revoked.
    first.close();
    await whileLeaderDies(
      () => campaign,
      () => true,
    );
    expect(a.isLeader).toBe(false);
    await waitFor('the second leader', 30_000, async () => (seen.includes('b') ? true : undefined));
    expect(seen).toEqual(['a', 'b']);
    expect((await c.leader()).value.toString()).toBe('b');
    abort.abort(new Error('seen'));
    expect(await observing).toMatchObject({ message: 'seen' });
  });

  test('a mirror matches the keys despite concurrent writes', async () => {
    const client = connect(cluster.endpoints);
    const source = client.namespace('source/');
    const target = client.namespace('target/');
    for (let i = 0; i < 50; i += 1) await source.kv.put(`k${i}`, 'before');
    const mirror = new Mirror(source, { pageKeys: 7 });
    const end = 'the end';
    let at = 0;
    const copy = async (): Promise<void> => {
      for await (const page of mirror.base()) {
        for (const { key, value } of page) await target.kv.put(key, value, {}, { retry: 'always' });
        await source.kv.put(`k${at}`, 'during', {}, { retry: 'always' });
        await source.kv.delete(`k${at + 20}`, {}, { retry: 'always' });
        at += 1;
      }
      await source.kv.put(end, '', {}, { retry: 'always' });
      for await (const update of mirror.updates()) {
        if (update.kind !== 'events') continue;
        for (const { type, kv } of update.events) {
          if (type === 1) await target.kv.delete(kv!.key, {}, { retry: 'always' });
          else await target.kv.put(kv!.key, kv!.value, {}, { retry: 'always' });
        }
        if (update.events.some(({ kv }) => kv!.key.toString() === end)) break;
      }
    };
    await whileLeaderDies(copy, () => at >= 2);
    const [ours, theirs] = await Promise.all([source, target].map((space) => space.kv.get('', { prefix: true })));
    const pairs = ({ kvs }: NonNullable<typeof ours>): string[] => kvs.map(({ key, value }) => `${key}=${value}`);
    expect(pairs(theirs!)).toEqual(pairs(ours!));
    expect(ours!.count).toBe(43);
  });
});

describe('compared with etcd', needsEtcd, () => {
  let cluster: KvdCluster;
  let etcd: EtcdProcess;
  beforeAll(async () => {
    const etcdLimit = ['--max-txn-ops', '128'];
    [cluster, etcd] = await Promise.all([KvdCluster.start(1, etcdLimit), EtcdProcess.start({ installation: oracle! })]);
  });
  afterAll(async () => {
    await cluster?.close();
    etcd?.stop();
  });

  test('locks, elections and transactional memory end in the same state', async () => {
    const reported = await Promise.all(
      [...cluster.endpoints, etcd.endpoint].map((endpoint) => scenario(connect([endpoint]))),
    );
    expect(reported[0]).toEqual(reported[1]);
  });

  async function scenario(client: Client): Promise<unknown> {
    const [one, two] = await Promise.all([
      Session.open(client, { lease: (await client.lease.grant(60, { id: 17n })).id }),
      Session.open(client, { lease: (await client.lease.grant(60, { id: 18n })).id }),
    ]);
    const [first, second] = [new Mutex(one, 'm'), new Mutex(two, 'm')];
    await first.lock();
    const tried = await second.tryLock();
    const second2 = second.lock();
    await waitFor('a second in line', 30_000, async () =>
      (await client.kv.get('m/', { prefix: true })).count === 2 ? true : undefined,
    );
    await first.unlock();
    await second2;
    const owned = await client.kv.txn({ compare: [second.isOwner()] });
    const election = new Election(one, 'e');
    await election.campaign('x');
    await election.proclaim('y');
    const space = client.namespace('ns/');
    await Promise.all(Array.from({ length: 10 }, () => atomically(space, (atomic) => add(atomic))));
    await two.close();
    const { kvs } = await client.kv.get('', { prefix: true });
    const leader = await election.leader();
    return {
      tried,
      owned: owned.succeeded,
      leader: [leader.key.toString(), leader.value.toString()],
      pairs: kvs.map(({ key, value, lease, version }) => [key.toString(), value.toString(), lease, version]),
    };
  }

  async function add(atomic: Parameters<Parameters<typeof atomically>[1]>[0]): Promise<void> {
    atomic.put('n', String(Number((await atomic.get('n'))?.toString() ?? 0) + 1));
  }

  describe.each(['kvd', 'etcd'])('ranges in atomically on %s', (server) => {
    const spaceOf = (name: string) =>
      connect(server === 'kvd' ? cluster.endpoints : [etcd.endpoint])
        .namespace('ranges/')
        .namespace(`${name}/`);

    test.each([
      ['put', 'g', { reverse: true, limit: 2 }, ['fd', 'gf']],
      ['put', 'c', { reverse: true, limit: 2 }, ['fd']],
      ['delete', 'd', { limit: 2 }, ['bd', 'bf']],
      ['delete', 'f', { limit: 2 }, ['bd']],
      ['put', 'x', { start: 'w' }, ['', 'x']],
      ['put', 'e', { start: 'f', end: 'b' }, ['']],
    ] as const)('with a concurrent %s of %s, the attempts of %j read %j', async (change, key, options, expected) => {
      const space = spaceOf(key);
      await space.text.putAll(['b', 'd', 'f'].map((name) => [name, '']));
      const seen: string[] = [];
      await atomically(space, async ({ text }) => {
        seen.push([...(await text.map('', options)).keys()].join(''));
        text.put('result', '');
        if (seen.length === 1) await (change === 'put' ? space.text.put(key, '') : space.text.delete(key));
      });
      expect(seen).toEqual(expected);
    });

    test('a slow transaction on a range commits while another client keeps winning', async () => {
      const [fast, slow] = [spaceOf('fair'), spaceOf('fair')];
      let isDone = false;
      const append = async ({ json }: AtomicTransaction): Promise<void> => {
        const [last = 0] = (await json.map<number>('log/', { reverse: true, limit: 1 })).values();
        json.put(`log/${String(last + 1).padStart(6, '0')}`, last + 1);
      };
      const keepWinning = async (): Promise<void> => {
        while (!isDone) await atomically(fast, append);
      };
      const appendSlowly = async (atomic: AtomicTransaction): Promise<void> => {
        await append(atomic);
        // These writes take longer than a transaction of the other client.
        for (let i = 0; i < 5; i++) await slow.text.put('delay', '');
      };
      const slowly = atomically(slow, appendSlowly, { timeoutMs: 30_000 }).finally(() => (isDone = true));
      await Promise.all([keepWinning(), slowly]);
      const log = [...(await slow.json.map('log/')).values()];
      expect(log).toEqual(log.map((_, i) => i + 1));
    });

    test('127 keys fit even if they are read twice, and 128 are rejected without a write', async () => {
      const space = spaceOf('large');
      await space.json.putAll(Array.from({ length: 128 }, (_, i) => [String(i), i]));
      const take = (limit: number): Promise<void> =>
        atomically(space, async (atomic) => {
          await atomic.json.map('', { limit: 100 });
          for (const key of (await atomic.json.map('', { limit })).keys()) atomic.delete(key);
        });
      const message = expect.stringContaining('to check: 129, writes: 128); give map a limit');
      await expect(take(128)).rejects.toMatchObject({ code: 'tooManyOps', message });
      await take(127);
      expect([...(await space.json.map(''))]).toEqual([['99', 99]]);
    });
  });

  test('etcdctl waits for a lock that the client holds', async () => {
    const client = connect(cluster.endpoints);
    const session = await Session.open(client);
    const mutex = new Mutex(session, 'shared');
    await mutex.lock();
    let isDone = false;
    const waiting = runBytes(
      [oracle!.etcdctl, '--endpoints', cluster.endpoints[0]!, 'lock', 'shared', 'echo', 'mine'],
      {
        env: { ...neutralEnvironment(), ETCDCTL_API: '3' },
      },
    ).finally(() => {
      isDone = true;
    });
    await waitFor('etcdctl in line', 30_000, async () =>
      (await client.kv.get('shared/', { prefix: true })).count === 2 ? true : undefined,
    );
    expect(isDone).toBe(false);
    await mutex.unlock();
    expect(await waiting).toMatchObject({ code: 0, stdout: 'mine\n' });
    await session.close();
  });
});
