/** Growth scenarios for locks and elections. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, Election, LockNameConflictError, Mutex, Session } from 'quorate/client';
import { burst, countdown, fill, repeat, type Scenario, sample, type Trial } from './scenario.ts';

/** Long enough that no lease is renewed during a trial. */
const ttl = 600;
/** Like etcd, a member rejects writes while more than 5,000 committed entries are unapplied. */
const campaignBatchSize = 1_000;

export const lockScenarios: readonly Scenario[] = [
  {
    operation: '`withLock`',
    grows: 'waiters',
    size: 1_000,
    async run(trial) {
      const order: number[] = [];
      await queueUp(trial, (i) => trial.client.withLock('lock', () => order.push(i), { ttl }));
      assert(order.length === trial.size && order.every((call, i) => call === i), 'the calls ran out of order');
    },
  },
  {
    operation: '`withLock`, one waiter per client',
    grows: 'clients',
    size: 100,
    async run(trial) {
      const clients = Array.from({ length: trial.size }, trial.connect);
      await repeat(trial.size, (i) => clients[i]!.kv.put('connected', ''));
      await queueUp(trial, (i) => clients[i]!.withLock('lock', () => {}, { ttl }));
    },
  },
  {
    operation: '`Mutex`',
    grows: 'waiters',
    size: 300,
    async run(trial) {
      const sessions = await openSessions(trial);
      await queueUp(trial, async (i) => {
        const mutex = new Mutex(sessions[i]!, 'lock');
        await mutex.lock();
        await mutex.unlock();
      });
    },
  },
  {
    operation: '`Election.leader`',
    grows: 'candidates',
    size: 1_000,
    async run(trial) {
      const elections = (await openSessions(trial)).map((session) => new Election(session, 'lock'));
      for (let first = 0; first < trial.size; first += campaignBatchSize) {
        const batch = elections.slice(first, first + campaignBatchSize);
        // Closing the client ends the campaigns. An earlier failure fails the trial.
        const campaigns = Promise.all(batch.map((election) => election.campaign('candidate')));
        await Promise.race([campaigns, untilQueued(trial.client, first + batch.length)]);
      }
      await sleep(1_000);
      await sample(trial, () => elections[0]!.leader());
    },
  },
  {
    operation: '`withLock`, uncontended',
    grows: 'lock names',
    size: 5_000,
    run: ({ client, size, measure }) =>
      measure(size, () => burst(size, (i) => client.withLock(`locks/${i}`, () => {}, { ttl }))),
  },
  {
    operation: '`withLock`, one waiter per name',
    grows: 'lock names',
    size: 1_000,
    async run({ client, connect, size, measure }) {
      const [held, release] = [countdown(size), countdown(1)];
      const hold = (): Promise<void> => {
        held.tick();
        return release.done;
      };
      const holder = connect();
      const holding = burst(size, (i) => holder.withLock(`lock/${i}`, hold, { ttl }));
      await held.done;
      await measure(size, async () => {
        const waiting = burst(size, (i) => client.withLock(`lock/${i}`, () => {}, { ttl }));
        await untilQueued(client, 2 * size);
        release.tick();
        await Promise.all([holding, waiting]);
      });
    },
  },
  {
    operation: 'lock name conflict',
    grows: 'keys',
    size: 1_000,
    async run(trial) {
      await fill(trial);
      await sample(trial, () =>
        assert.rejects(
          trial.client.withLock('data', () => {}, { ttl }),
          LockNameConflictError,
        ),
      );
    },
  },
];

/** Measures `size` waiters that all join the queue before the lock is released. */
function queueUp({ client, size, measure }: Trial, wait: (i: number) => Promise<unknown>): Promise<void> {
  return measure(size, async () => {
    let waiting: Promise<unknown> | undefined;
    const holdUntilQueued = async (): Promise<void> => {
      waiting = burst(size, wait);
      await Promise.race([waiting, untilQueued(client, size + 1)]);
    };
    await client.withLock('lock', holdUntilQueued, { ttl });
    await waiting;
  });
}

async function untilQueued({ kv }: Client, keyCount: number): Promise<void> {
  while ((await kv.get('lock/', { prefix: true, countOnly: true })).count < keyCount) await sleep(20);
}

async function openSessions({ client, size }: Trial): Promise<Session[]> {
  const sessions: Session[] = [];
  await repeat(size, async () => sessions.push(await Session.open(client, { ttl })));
  return sessions;
}
