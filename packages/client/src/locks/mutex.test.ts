import { hostname } from 'node:os';
import { pid } from 'node:process';
import { Deferred, SeededRandom, sleep } from '@quorate/base';
import { Status } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { replaceSystem, system } from '../common/system.ts';
import { op } from '../kv/txn.ts';
import { type Fault, MiniCluster } from '../testing/mini-cluster.ts';
import { Mutex } from './mutex.ts';
import { Session } from './session.ts';

async function setup(count = 3) {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const sessions = await Promise.all(Array.from({ length: count }, () => Session.open(client)));
  const mutexes = sessions.map((session) => new Mutex(session, 'lock'));
  return { cluster, clock: cluster.clock, client, sessions, mutexes };
}

/** Tracks whether a promise has resolved or rejected. */
function watched(promise: Promise<unknown>): { state: string } {
  const seen = { state: 'waiting' };
  promise.then(
    () => {
      seen.state = 'held';
    },
    (error: unknown) => {
      seen.state = String((error as Error).message);
    },
  );
  return seen;
}

describe('Mutex', () => {
  test('grants the lock to one holder at a time, in FIFO order', async () => {
    const { clock, mutexes } = await setup();
    const states: { state: string }[] = [];
    for (const mutex of mutexes) {
      states.push(watched(mutex.lock()));
      await clock.run(1);
    }
    expect(states.map(({ state }) => state)).toEqual(['held', 'waiting', 'waiting']);
    await mutexes[0]!.unlock();
    await clock.run(1);
    expect(states.map(({ state }) => state)).toEqual(['held', 'held', 'waiting']);
    expect(mutexes.map((mutex) => mutex.isHeld)).toEqual([false, true, false]);
    await mutexes[1]!.unlock();
    await clock.run(1);
    expect(states[2]!.state).toBe('held');
  });

  test('names its key after the lock and the lease id in hexadecimal', async () => {
    const { sessions, mutexes, cluster } = await setup(1);
    await mutexes[0]!.lock();
    expect(Object.keys(cluster.state)).toEqual([`lock/${sessions[0]!.lease.toString(16)}`]);
    expect(mutexes[0]!.key.toString()).toBe(`lock/${sessions[0]!.lease.toString(16)}`);
  });

  test('stores the host and process of the holder as its value', async () => {
    const { mutexes, cluster } = await setup(1);
    await mutexes[0]!.lock();
    expect(Object.values(cluster.state)).toEqual([`${hostname()}, process ${pid}`]);
  });

  test('passes the lock on when the session of the holder expires', async () => {
    const { cluster, clock, sessions, mutexes } = await setup(2);
    await mutexes[0]!.lock();
    const next = watched(mutexes[1]!.lock());
    await clock.run(1);
    cluster.endLease(sessions[0]!.lease);
    await clock.run(1);
    expect(next.state).toBe('held');
  });

  test('does not grant the lock to a session that expired while waiting', async () => {
    const { cluster, clock, sessions, mutexes } = await setup(2);
    await mutexes[0]!.lock();
    const next = watched(mutexes[1]!.lock());
    await clock.run(1);
    cluster.endLease(sessions[1]!.lease);
    await mutexes[0]!.unlock();
    await clock.run(1);
    expect(next.state).toMatch(/requested lease not found/);
    expect(mutexes[1]!.isHeld).toBe(false);
  });

  test('cleanup of a lost position does not delete a later one of the same session', async () => {
    const { clock, client, sessions, mutexes } = await setup(2);
    await mutexes[0]!.lock();
    const lost = watched(mutexes[1]!.lock());
    await clock.run(1);
    await client.kv.delete(mutexes[1]!.key);
    const later = watched(new Mutex(sessions[1]!, 'lock').lock());
    await clock.run(1);
    await mutexes[0]!.unlock();
    await clock.run(1);
    expect([lost.state, later.state]).toEqual(['etcdserver: requested lease not found', 'held']);
    expect((await client.kv.get(mutexes[1]!.key)).count).toBe(1);
  });

  test('does not grant the lock to an ended session', async () => {
    const { sessions, mutexes } = await setup(1);
    await sessions[0]!.close();
    await expect(mutexes[0]!.lock()).rejects.toThrow('the session is closed');
  });

  test('removes a waiter from the queue when it gives up', async () => {
    const { cluster, clock, mutexes } = await setup(3);
    await mutexes[0]!.lock();
    const abort = new AbortController();
    const second = watched(mutexes[1]!.lock({ signal: abort.signal }));
    await clock.run(1);
    const third = watched(mutexes[2]!.lock({ timeoutMs: 500 }));
    await clock.run(1);
    abort.abort(new Error('enough'));
    await clock.run(1);
    expect(second.state).toBe('enough');
    await clock.run(500);
    expect(third.state).toBe("context deadline exceeded: the lock 'lock' was not acquired");
    expect(Object.keys(cluster.state)).toEqual([mutexes[0]!.key.toString()]);
    expect(cluster.watches.watchCount).toBe(0);
  });

  test('tryLock acquires a free lock and returns false for a held one', async () => {
    const { cluster, mutexes } = await setup(2);
    expect(await mutexes[0]!.tryLock()).toBe(true);
    expect(await mutexes[1]!.tryLock()).toBe(false);
    expect(Object.keys(cluster.state)).toHaveLength(1);
    await mutexes[0]!.unlock();
    expect(await mutexes[1]!.tryLock()).toBe(true);
  });

  test('tryLock does not wait out an outage', async () => {
    const cluster = new MiniCluster();
    const { clock, network } = cluster;
    const client = cluster.client({ timeoutMs: 500 });
    const mutex = new Mutex(await Session.open(client), 'lock');
    for (const endpoint of client.endpoints) network.behavior.set(endpoint, 'refused');
    const beganMs = clock.nowMs();
    expect(await clock.outcome(mutex.tryLock())).toMatchObject({ reason: { status: Status.DEADLINE_EXCEEDED } });
    // Cleaning up after the attempt takes another five seconds.
    expect(clock.nowMs() - beganMs).toBe(5_500);
  });

  test('acquires and releases the lock despite lost responses', async () => {
    const { cluster, mutexes } = await setup(2);
    const faults: Fault[] = ['after', 'before', 'none'];
    cluster.fault = () => faults.shift() ?? 'none';
    await cluster.clock.outcome(mutexes[0]!.lock());
    faults.push('after', 'before');
    await cluster.clock.outcome(mutexes[0]!.unlock());
    expect(cluster.state).toEqual({});
    expect(await mutexes[1]!.tryLock()).toBe(true);
  });

  describe('a request that arrives after the release', () => {
    async function delayed() {
      const context = await setup(2);
      const { cluster, clock, mutexes } = context;
      const faults: Fault[] = ['before'];
      cluster.fault = () => faults.shift() ?? 'none';
      await clock.settle(mutexes[0]!.lock());
      const { endpoint, path, request } = cluster.network.seen.find((seen) => seen.path.endsWith('Txn'))!;
      return { ...context, arrive: () => cluster.network.serveUnary(endpoint, path, request) };
    }

    test('does not block the lock', async () => {
      const { cluster, clock, mutexes, arrive } = await delayed();
      await clock.run(5_000);
      expect(Object.keys(cluster.state)).toHaveLength(1);
      await mutexes[0]!.unlock();
      arrive();
      const next = watched(mutexes[1]!.lock());
      await clock.run(1_000);
      expect(next.state).toBe('held');
    });

    test('does not cost another session with the same lease its lock', async () => {
      const { cluster, clock, sessions, mutexes } = await delayed();
      await mutexes[0]!.unlock();
      const twin = new Mutex(await Session.open(cluster.client(), { lease: sessions[0]!.lease }), 'lock');
      await twin.lock();
      await clock.run(60_000);
      expect(Object.keys(cluster.state)).toEqual([twin.key.toString()]);
    });

    test('is not cleaned up once its key has been adopted, even by a delayed delete', async () => {
      const { cluster, clock, mutexes, arrive } = await delayed();
      const { network } = cluster;
      await mutexes[0]!.unlock();
      arrive();
      network.dropsRequest = (path) => path.endsWith('Txn');
      await clock.run(1_000);
      const { endpoint, path, request } = network.seen.findLast((seen) => seen.path.endsWith('Txn'))!;
      network.dropsRequest = () => false;
      await clock.settle(mutexes[0]!.lock());
      network.serveUnary(endpoint, path, request);
      expect(Object.keys(cluster.state)).toEqual([mutexes[0]!.key.toString()]);
    });
  });

  test.each(['the same', 'another'])(
    'a release that arrives after %s handle has locked again is harmless',
    async (who) => {
      const { cluster, clock, sessions, mutexes } = await setup(2);
      const { network } = cluster;
      const [mutex, rival] = mutexes as [Mutex, Mutex];
      await mutex.lock();
      network.dropsRequest = (path) => path.endsWith('Txn');
      await expect(clock.settle(mutex.unlock({ timeoutMs: 100 }))).rejects.toThrow();
      const { endpoint, path, request } = network.seen.findLast((seen) => seen.path.endsWith('Txn'))!;
      network.dropsRequest = () => false;
      const holder = who === 'the same' ? mutex : new Mutex(sessions[0]!, 'lock');
      await clock.settle(holder.lock());

      network.serveUnary(endpoint, path, request);

      expect([holder.isHeld, await clock.settle(rival.tryLock())]).toEqual([true, false]);
    },
  );

  test('keeps a lock that it acquires while an earlier unlock is delayed', async () => {
    const { cluster, clock, client, mutexes } = await setup(1);
    const mutex = mutexes[0]!;
    await mutex.lock();
    const txn = client.kv.txn.bind(client.kv);
    const locked = new Deferred<void>();
    vi.spyOn(client.kv, 'txn').mockImplementationOnce(async (...args) => {
      await locked.promise;
      return txn(...args);
    });
    await clock.settle(Promise.all([mutex.unlock(), mutex.lock().then(() => locked.resolve())]));
    expect([mutex.isHeld, Object.keys(cluster.state)]).toEqual([true, [mutex.key.toString()]]);
  });

  test('a transaction with isOwner fails once the lock is lost', async () => {
    const { cluster, client, sessions, mutexes } = await setup(1);
    expect(() => mutexes[0]!.isOwner()).toThrow('the lock is not held');
    await expect(mutexes[0]!.unlock()).rejects.toThrow('the lock is not held');
    await mutexes[0]!.lock();
    const guarded = { compare: [mutexes[0]!.isOwner()], success: [op.put('k', 'v')] };
    expect((await client.kv.txn(guarded)).succeeded).toBe(true);
    cluster.endLease(sessions[0]!.lease);
    expect((await client.kv.txn(guarded)).succeeded).toBe(false);
  });

  test('notices a release between the read and the watch', async () => {
    const { cluster, clock, sessions, mutexes } = await setup(2);
    await mutexes[0]!.lock();
    const { serveStream } = cluster.network;
    cluster.network.serveStream = (stream) => {
      if (stream.path.includes('Watch')) cluster.endLease(sessions[0]!.lease);
      serveStream(stream);
    };
    const next = watched(mutexes[1]!.lock());
    await clock.run(1);
    expect(next.state).toBe('held');
  });

  test('acquires the lock when the watched revision is compacted', async () => {
    const { cluster, clock, mutexes } = await setup(2);
    await mutexes[0]!.lock();
    let isFirst = true;
    const { serveStream } = cluster.network;
    cluster.network.serveStream = (stream) => {
      if (isFirst && stream.path.includes('Watch')) {
        isFirst = false;
        cluster.put('other', '1');
        cluster.put('other', '2');
        cluster.compact();
      }
      serveStream(stream);
    };
    const next = watched(mutexes[1]!.lock());
    await clock.run(1);
    await mutexes[0]!.unlock();
    await clock.run(1);
    expect(next.state).toBe('held');
  });

  describe.each(['one object', 'one session', 'one lease', 'one key through a namespace'])(
    'callers of %s',
    (shared) => {
      async function callers() {
        const cluster = new MiniCluster();
        const client = cluster.client();
        const session = await Session.open(client);
        const first = new Mutex(session, 'ns/lock');
        const another = async (): Promise<Mutex> => {
          if (shared === 'one object') return first;
          if (shared === 'one session') return new Mutex(session, 'ns/lock');
          const [space, name] = shared === 'one lease' ? [client, 'ns/lock'] : [client.namespace('ns/'), 'lock'];
          return new Mutex(await Session.open(space, { lease: session.lease }), name);
        };
        return { cluster, clock: cluster.clock, session, first, second: await another(), third: await another() };
      }

      test('hold the lock one at a time, in order, with increasing tokens', async () => {
        const { cluster, clock, first, second, third } = await callers();
        const events: string[] = [];
        const tokens: number[] = [];
        const use = async (mutex: Mutex, i: number): Promise<void> => {
          await mutex.lock();
          events.push(`+${i}`);
          tokens.push(mutex.token!);
          await sleep(clock, 100);
          events.push(`-${i} ${mutex.isHeld}`);
          await mutex.unlock();
        };
        await clock.settle(Promise.all([first, second, third].map(use)));
        expect(events).toEqual(['+0', '-0 true', '+1', '-1 true', '+2', '-2 true']);
        expect([tokens[0]! < tokens[1]!, tokens[1]! < tokens[2]!, cluster.state]).toEqual([true, true, {}]);
      });

      test('give up without releasing the lock of the holder', async () => {
        const { cluster, clock, first, second, third } = await callers();
        await first.lock();
        const abort = new AbortController();
        const waiters = [second.lock({ signal: abort.signal }), second.lock({ timeoutMs: 50 }), third.lock()].map(
          watched,
        );
        abort.abort(new Error('enough'));
        await clock.run(100);
        expect(await second.tryLock()).toBe(false);
        expect(waiters.map(({ state }) => state)).toEqual(['enough', expect.stringMatching('not acquired'), 'waiting']);
        expect([first.isHeld, Object.keys(cluster.state)]).toEqual([true, [first.key.toString()]]);
        await first.unlock();
        await clock.run(1);
        expect(waiters[2]!.state).toBe('held');
      });

      test('get a higher token after an unlock that sent no request', async () => {
        const { cluster, clock, first, second } = await callers();
        await first.lock();
        const token = first.token!;
        const next = second.lock();
        await expect(first.unlock({ signal: AbortSignal.abort(new Error('enough')) })).rejects.toThrow('enough');
        await clock.settle(next);
        await clock.run(10_000);
        expect([second.token! > token, Object.keys(cluster.state)]).toEqual([true, [first.key.toString()]]);
      });
    },
  );

  test('an orphaned session keeps the key of its holder, and another session of the lease can take it over', async () => {
    const { cluster, clock, client, sessions, mutexes } = await setup(1);
    await mutexes[0]!.lock();
    const waiter = watched(new Mutex(sessions[0]!, 'lock').lock());
    sessions[0]!.orphan();
    await clock.run(1);
    expect([waiter.state, Object.keys(cluster.state).length]).toEqual(['the session is closed', 1]);
    expect(await new Mutex(await Session.open(client, { lease: sessions[0]!.lease }), 'lock').tryLock()).toBe(true);
  });

  test('one name in two namespaces is two locks, also on one lease', async () => {
    const { client, sessions, mutexes } = await setup(1);
    await mutexes[0]!.lock();
    const inside = await Session.open(client.namespace('ns/'), { lease: sessions[0]!.lease });
    expect(await new Mutex(inside, 'lock').tryLock()).toBe(true);
  });

  test('two stores with the same lease id have separate locks', async () => {
    const { client, sessions, mutexes } = await setup(1);
    await mutexes[0]!.lock();
    const other = new MiniCluster();
    const { lease } = sessions[0]!;
    other.leases.set(lease, 60);
    const session = await Session.open(other.client({ clock: client.clock }), { lease });
    expect(await new Mutex(session, 'lock').tryLock()).toBe(true);
  });

  test('completes a failed unlock in the background', async () => {
    const { cluster, clock, mutexes } = await setup(1);
    await mutexes[0]!.lock();
    cluster.network.dropsRequest = (path) => path.endsWith('Txn');
    await expect(clock.settle(mutexes[0]!.unlock({ timeoutMs: 100 }))).rejects.toThrow('deadline');
    cluster.network.dropsRequest = () => false;
    await clock.run(2_000);
    expect(cluster.state).toEqual({});
  });

  test('never has two holders, despite expiring sessions and lost responses', async () => {
    await fc.assert(
      fc.asyncProperty(fc.integer(), fc.array(fc.nat(11), { minLength: 5, maxLength: 40 }), async (seed, plan) => {
        const { cluster, clock, sessions, mutexes } = await setup(4);
        const random = new SeededRandom(seed);
        const doing = mutexes.map(() => false);
        cluster.fault = () => (['none', 'none', 'before', 'after'] as const)[random.below(4)]!;
        const act = async (i: number, kind: number): Promise<void> => {
          const mutex = mutexes[i]!;
          doing[i] = true;
          try {
            if (mutex.isHeld) await mutex.unlock();
            else if (kind === 0) await mutex.lock({ timeoutMs: 5_000 });
            else await mutex.tryLock({ timeoutMs: 5_000 });
          } catch {
            // Lost sessions and timeouts are expected in this test.
          }
          doing[i] = false;
        };
        for (const step of plan) {
          const i = step % 4;
          if (step >= 11) cluster.endLease(sessions[i]!.lease);
          else if (doing[i] === false) void act(i, step >> 2);
          await clock.run(random.below(400));
          const holders = mutexes.filter((mutex, at) => mutex.isHeld && cluster.leases.has(sessions[at]!.lease));
          expect(holders.length).toBeLessThanOrEqual(1);
        }
      }),
      { numRuns: 100 },
    );
  });
});

describe('a Mutex that is called while it holds the lock', () => {
  const warning = expect.stringMatching(/^a Mutex cannot acquire the lock 'lock'.*isHeld.*unlock.*Election/);

  async function holding() {
    const warnings: string[] = [];
    onTestFinished(replaceSystem({ ...system(), warn: (text) => warnings.push(text) }));
    const { clock, mutexes } = await setup(2);
    const [holder, other] = mutexes as [Mutex, Mutex];
    await holder.lock();
    return { warnings, clock, holder, other };
  }

  test('warns once if it is polled', async () => {
    const { warnings, clock, holder } = await holding();
    for (let tick = 0; tick < 10; tick++) {
      await clock.run(1_000);
      expect(await holder.tryLock()).toBe(false);
    }
    expect(warnings).toEqual([warning]);
  });

  test('warns at the first poll after a minute', async () => {
    const { warnings, clock, holder } = await holding();
    await clock.run(60_000);
    expect([await holder.tryLock(), warnings]).toEqual([false, [warning]]);
  });

  test('does not warn if the first run of a periodic task overruns a few intervals', async () => {
    const { warnings, clock, holder } = await holding();
    for (let tick = 0; tick < 7; tick++) {
      await clock.run(5_000);
      expect(await holder.tryLock()).toBe(false);
    }
    await holder.unlock();
    expect([await holder.tryLock(), warnings]).toEqual([true, []]);
  });

  test('warns after a second lock has waited for a minute', async () => {
    const { warnings, clock, holder } = await holding();
    const second = watched(holder.lock());
    await clock.run(59_000);
    expect(warnings).toEqual([]);
    await clock.run(2_000);
    expect([second.state, warnings]).toEqual(['waiting', [warning]]);
  });

  test('does not warn about other objects, concurrent callers, or callers that unlock', async () => {
    const { warnings, clock, holder, other } = await holding();
    const burst = await Promise.all(Array.from({ length: 20 }, () => holder.tryLock()));
    const results = [burst.includes(true)];
    const next = watched(holder.lock());
    await clock.run(1_000);
    results.push(await other.tryLock());
    await holder.unlock();
    await clock.run(120_000);
    results.push(await holder.tryLock());
    expect([results, next.state, warnings]).toEqual([[false, false, false], 'held', []]);
  });
});
