import { describe, expect, test } from 'vitest';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { Election } from './election.ts';
import { Session } from './session.ts';

async function setup(count = 3) {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const sessions = await Promise.all(Array.from({ length: count }, () => Session.open(client)));
  const elections = sessions.map((session) => new Election(session, 'post'));
  return { cluster, clock: cluster.clock, client, sessions, elections };
}

function observed(election: Election, signal?: AbortSignal): { readonly values: string[]; error: unknown } {
  const seen: { values: string[]; error: unknown } = { values: [], error: undefined };
  const read = async (): Promise<void> => {
    for await (const { kv } of election.observe(signal === undefined ? {} : { signal })) {
      seen.values.push(kv.value.toString());
    }
  };
  read().catch((error: unknown) => {
    seen.error = error;
  });
  return seen;
}

describe('Election', () => {
  test('elects candidates in the order in which they campaign', async () => {
    const { clock, elections } = await setup(2);
    await expect(elections[0]!.leader()).rejects.toMatchObject({ code: 'electionNoLeader' });
    await elections[0]!.campaign('a');
    let isElected = false;
    void elections[1]!.campaign('b').then(() => {
      isElected = true;
    });
    await clock.run(1);
    expect(isElected).toBe(false);
    expect((await elections[1]!.leader()).value.toString()).toBe('a');
    await elections[0]!.resign();
    await clock.run(1);
    expect(isElected).toBe(true);
    expect((await elections[0]!.leader()).value.toString()).toBe('b');
    expect(elections.map((election) => election.isLeader)).toEqual([false, true]);
  });

  test('elects the next candidate when the session of the leader expires, and fences the old leader', async () => {
    const { cluster, clock, sessions, elections } = await setup(2);
    await elections[0]!.campaign('a');
    const campaign = elections[1]!.campaign('b');
    await clock.run(1);
    cluster.endLease(sessions[0]!.lease);
    await clock.outcome(campaign);
    await expect(elections[0]!.proclaim('still me')).rejects.toMatchObject({ code: 'electionNotLeader' });
    expect(elections[0]!.position).toBeUndefined();
    expect(cluster.state).toEqual({ [`post/${sessions[1]!.lease.toString(16)}`]: 'b' });
  });

  test('a leader can proclaim a value and campaign again with another one', async () => {
    const { elections } = await setup(1);
    await expect(elections[0]!.proclaim('x')).rejects.toMatchObject({ code: 'electionNotLeader' });
    await elections[0]!.campaign('a');
    await elections[0]!.proclaim('b');
    expect((await elections[0]!.leader()).value.toString()).toBe('b');
    await elections[0]!.campaign('c');
    expect((await elections[0]!.leader()).value.toString()).toBe('c');
  });

  test('another object of the same session can resume an election', async () => {
    const { client, sessions, elections } = await setup(1);
    await elections[0]!.campaign('a');
    const again = Election.resume(sessions[0]!, 'post', elections[0]!.position!);
    await again.proclaim('b');
    await again.resign();
    expect((await client.kv.get('post/', { prefix: true })).count).toBe(0);
    await again.resign();
  });

  test('candidates of one session lead one at a time, and one that gives up does not depose the leader', async () => {
    const { cluster, clock, sessions, elections } = await setup(1);
    const [first, second] = [elections[0]!, new Election(sessions[0]!, 'post')];
    await first.campaign('a');
    const { revision } = first.position!;
    await expect(clock.settle(second.campaign('b', { timeoutMs: 100 }))).rejects.toThrow('was not won');
    const campaign = second.campaign('c');
    await clock.run(100);
    expect([first.isLeader, second.isLeader, Object.values(cluster.state)]).toEqual([true, false, ['a']]);
    await first.resign();
    await clock.settle(campaign);
    expect([first.isLeader, second.isLeader, Object.values(cluster.state)]).toEqual([false, true, ['c']]);
    expect(second.position!.revision).toBeGreaterThan(revision);
  });

  test('concurrent campaigns of one object are one candidacy', async () => {
    const { cluster, clock, elections } = await setup(1);
    await clock.settle(Promise.all([elections[0]!.campaign('a'), elections[0]!.campaign('b')]));
    expect(Object.values(cluster.state)).toEqual(['b']);
  });

  test.each(['resigns', 'finds its key deleted'])(
    'the next candidate of a session wins once a resumed leader %s',
    async (how) => {
      const { clock, client, sessions, elections } = await setup(1);
      await elections[0]!.campaign('a');
      const resumed = Election.resume(sessions[0]!, 'post', elections[0]!.position!);
      const next = new Election(sessions[0]!, 'post');
      const campaign = next.campaign('b');
      if (how === 'resigns') await resumed.resign();
      else {
        await client.kv.delete(resumed.position!.key);
        await expect(resumed.proclaim('c')).rejects.toMatchObject({ code: 'electionNotLeader' });
      }
      await clock.settle(campaign);
      expect([resumed.isLeader, next.isLeader]).toEqual([false, true]);
    },
  );

  test.each(['after a proclamation', 'through a second handle'])(
    'completes a failed resignation in the background %s',
    async (how) => {
      const { cluster, clock, sessions, elections } = await setup(1);
      let leader = elections[0]!;
      await leader.campaign('a');
      if (how === 'after a proclamation') await leader.proclaim('b');
      else leader = Election.resume(sessions[0]!, 'post', leader.position!);
      cluster.network.dropsRequest = (path) => path.endsWith('Txn');
      await expect(clock.settle(leader.resign({ timeoutMs: 100 }))).rejects.toThrow('deadline');
      cluster.network.dropsRequest = () => false;
      await clock.run(2_000);
      expect([cluster.state, elections[0]!.isLeader]).toEqual([{}, false]);
    },
  );

  test('an aborted campaign leaves no key', async () => {
    const { cluster, clock, elections } = await setup(2);
    await elections[0]!.campaign('a');
    const result = await clock.outcome(elections[1]!.campaign('b', { timeoutMs: 1_000 }));
    expect(result).toMatchObject({
      status: 'rejected',
      reason: { message: expect.stringMatching(/^context deadline exceeded: the election '.+' was not won$/) },
    });
    expect(Object.values(cluster.state)).toEqual(['a']);
    expect(cluster.watches.watchCount).toBe(0);
  });

  test('observe yields every leader and each of its values', async () => {
    const { cluster, clock, sessions, elections } = await setup(3);
    const seen = observed(elections[2]!);
    await clock.run(1);
    await elections[0]!.campaign('a');
    await clock.run(1);
    const campaign = elections[1]!.campaign('b');
    await clock.run(1);
    // This write has a higher revision than the next leader's key.
    await elections[0]!.proclaim('a2');
    await clock.run(1);
    cluster.endLease(sessions[0]!.lease);
    await clock.outcome(campaign);
    await clock.run(1);
    await elections[1]!.resign();
    await clock.run(1);
    await elections[2]!.campaign('c');
    await clock.run(1);
    expect(seen.values).toEqual(['a', 'a2', 'b', 'c']);
  });

  test('observe yields every value of a leader when several arrive in one update', async () => {
    const { cluster, elections } = await setup(1);
    const { serveStream } = cluster.network;
    cluster.network.serveStream = (stream) => {
      if (stream.path.includes('Watch') && cluster.state['post/1'] === undefined) {
        cluster.put('post/1', 'a');
        cluster.put('post/1', 'b');
      }
      serveStream(stream);
    };
    const seen: string[] = [];
    for await (const { kv, header } of elections[0]!.observe()) {
      seen.push(`${kv.value} ${header.revision - kv.modRevision}`);
      if (seen.length === 2) break;
    }
    expect(seen).toEqual(['a 0', 'b 0']);
  });

  test('observe yields the value that a recovery has at the revision of a lost one', async () => {
    const { cluster, clock, elections } = await setup(1);
    await elections[0]!.campaign('a');
    const seen = observed(elections[0]!);
    await clock.run(1);
    const { revision } = cluster;
    await elections[0]!.proclaim('lost');
    await clock.run(1);
    const { key, lease } = await elections[0]!.leader();
    cluster.recover(revision, () => cluster.apply([op.put(key, 'kept', { lease })]));
    await clock.run(5_000);
    expect(seen.values).toEqual(['a', 'lost', 'kept']);
  });

  test('observe survives broken streams and compaction, and stops on abort', async () => {
    const { cluster, clock, elections } = await setup(1);
    const abort = new AbortController();
    const seen = observed(elections[0]!, abort.signal);
    await clock.run(1);
    await elections[0]!.campaign('a');
    await clock.run(1);
    cluster.watches.cut();
    await elections[0]!.proclaim('b');
    cluster.put('other', '1');
    cluster.compact();
    await clock.run(5_000);
    await elections[0]!.proclaim('c');
    await clock.run(1);
    expect(seen.values).toEqual(['a', 'b', 'c']);
    abort.abort(new Error('enough'));
    await clock.run(1);
    expect(seen.error).toMatchObject({ message: 'enough' });
    expect(cluster.watches.watchCount).toBe(0);
  });
});
