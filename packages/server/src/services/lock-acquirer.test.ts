/** Interleaves the requests of calls that share a lease, as members that pause would. */
import { SeededRandom } from '@quorate/base';
import type { Space } from '@quorate/client';
import { MiniCluster } from '@quorate/client/testing';
import { expect, test } from 'vitest';
import { LockAcquirer } from './lock-acquirer.ts';

const name = Buffer.from('job');
const lease = 7n;
const key = 'job/7';
const rivalKey = 'job/rival';

/** A Lock or Campaign call. Each of its reads and writes pauses before and after it is applied. */
class Call {
  outcome: 'running' | 'returned' | 'failed' = 'running';
  readonly #cluster: MiniCluster;
  readonly #canceled = new AbortController();
  #resume: (() => void) | undefined;

  constructor(cluster: MiniCluster, value?: string, acquirer = new LockAcquirer()) {
    this.#cluster = cluster;
    const client = cluster.client();
    const pause = (): Promise<void> => new Promise((resolve) => (this.#resume = resolve));
    const gated =
      <Args extends unknown[], Result>(send: (...args: Args) => Promise<Result>) =>
      (...args: Args): Promise<Result> =>
        pause().then(() => send(...args).finally(pause));
    const { storeReplacement } = client.kv;
    const kv = {
      get: gated(client.kv.get.bind(client.kv)),
      txn: gated(client.kv.txn.bind(client.kv)),
      storeReplacement,
    };
    const space = { kv, clock: client.clock, watch: client.watch.bind(client) } as unknown as Space;
    const contender = { space, lease, done: this.#canceled.signal, isAlive: true, waitsForAnyKey: true };
    acquirer.acquire(contender, name, value === undefined ? undefined : Buffer.from(value)).then(
      () => (this.outcome = 'returned'),
      () => (this.outcome = 'failed'),
    );
  }

  cancel(): this {
    this.#canceled.abort(new Error('canceled'));
    return this;
  }

  /** Lets the next request or response pass, `count` times. */
  async step(count = 1): Promise<this> {
    for (let i = 0; i < count; i++) {
      const resume = this.#resume;
      this.#resume = undefined;
      resume?.();
      await this.#cluster.clock.run(1);
    }
    return this;
  }

  /** Runs until the call ends or waits for another key. */
  async run(): Promise<this> {
    do await this.step();
    while (this.#resume !== undefined);
    return this;
  }
}

function clusterWith({ rival }: { rival: boolean }): MiniCluster {
  const cluster = new MiniCluster();
  cluster.leases.set(lease, 60);
  if (rival) cluster.put(rivalKey, '');
  return cluster;
}

async function releaseRival(cluster: MiniCluster): Promise<void> {
  await cluster.clock.settle(cluster.client().kv.delete(rivalKey));
}

test.each([0, 1, 2, 3, 4])('a call that is canceled after %i steps leaves no key', async (steps) => {
  const cluster = clusterWith({ rival: steps > 1 });
  const call = await new Call(cluster).step(steps);
  await call.cancel().run();
  expect([call.outcome, cluster.state[key]]).toEqual(['failed', undefined]);
});

test('a late cleanup keeps the key that a retry has returned', async () => {
  const cluster = clusterWith({ rival: false });
  const first = await new Call(cluster).step();
  const retry = await new Call(cluster).run();
  await first.cancel().run();
  expect([first.outcome, retry.outcome, cluster.state]).toEqual(['failed', 'returned', { [key]: '' }]);
});

test('a canceled call whose writes commit after those of its retry keeps the returned key', async () => {
  const cluster = clusterWith({ rival: false });
  const first = new Call(cluster);
  const retry = await new Call(cluster).run();
  await first.step(3);
  await first.cancel().run();
  expect([first.outcome, retry.outcome, cluster.state]).toEqual(['failed', 'returned', { [key]: '' }]);
});

test('a waiter claims its key again if a late call has claimed it', async () => {
  const cluster = clusterWith({ rival: true });
  const first = new Call(cluster);
  const retry = await new Call(cluster).run();
  await first.run();
  await releaseRival(cluster);
  await retry.run();
  await first.cancel().run();
  expect([first.outcome, retry.outcome, cluster.state]).toEqual(['failed', 'returned', { [key]: '' }]);
});

test('a retry creates the key again if the cleanup overtakes its claim', async () => {
  const cluster = clusterWith({ rival: false });
  const first = await new Call(cluster).step();
  const retry = await new Call(cluster).step();
  await first.cancel().run();
  await retry.run();
  expect([retry.outcome, cluster.state]).toEqual(['returned', { [key]: '' }]);
});

test('a call and its retry that both time out while commits stall leave no key', async () => {
  const cluster = clusterWith({ rival: false });
  const calls = [new Call(cluster).cancel(), new Call(cluster).cancel()];
  for (const call of calls) await call.step();
  for (const call of calls) await call.run();
  expect(cluster.state).toEqual({});
});

test('a canceled retry removes the waiting key of a call whose member has crashed', async () => {
  const cluster = clusterWith({ rival: true });
  await new Call(cluster).run();
  const retry = await new Call(cluster).run();
  await retry.cancel().run();
  expect(cluster.state).toEqual({ [rivalKey]: '' });
});

test('repeating a successful campaign on its member writes only a new value', async () => {
  const cluster = clusterWith({ rival: false });
  const acquirer = new LockAcquirer();
  const seen: unknown[] = [];
  for (const value of ['a', 'a', 'b', 'b']) {
    const { outcome } = await new Call(cluster, value, acquirer).run();
    seen.push([outcome, cluster.revision, cluster.state[key]]);
  }
  expect(seen).toEqual([
    ['returned', 2, 'a'],
    ['returned', 2, 'a'],
    ['returned', 3, 'b'],
    ['returned', 3, 'b'],
  ]);
});

test('no interleaving of three calls deletes a returned key, or leaves a waiting one', async () => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = new SeededRandom(seed);
    const cluster = clusterWith({ rival: random.below(4) > 0 });
    const acquirers = [new LockAcquirer(), new LockAcquirer()];
    const calls = ['a', 'a', 'b'].map((value) => new Call(cluster, value, acquirers[random.below(2)]));
    const expectKept = (): void => {
      if (calls.some(({ outcome }) => outcome === 'returned'))
        expect(cluster.state, `seed ${seed}`).toHaveProperty([key]);
    };
    for (let i = 0; i < 20; i++, expectKept()) {
      const [call, action] = [calls[random.below(3)]!, random.below(10)];
      if (action === 0) call.cancel();
      else if (action === 1) await releaseRival(cluster);
      else await call.step(1 + random.below(3));
    }
    for (const call of calls) await call.cancel().run().then(expectKept);
    if (rivalKey in cluster.state) expect(cluster.state, `seed ${seed}`).toEqual({ [rivalKey]: '' });
  }
});
