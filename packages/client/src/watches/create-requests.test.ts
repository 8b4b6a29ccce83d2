import { sleep } from '@quorate/base';
import { ResponseHeader, WatchRequest, WatchResponse } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { fakeClient } from '../testing/fake-client.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { WatchMembers } from '../testing/watch-members.ts';
import type { Watcher } from './watch.ts';

function setUp() {
  const { clock, network, client } = fakeClient(['a:1']);
  network.behavior.set('a:1', Buffer.alloc(0));
  return { clock, network, client, members: new WatchMembers(network) };
}

/** Collects a watch's events as `key@revision`, and the error that ends it. */
function collect(watcher: Watcher): string[] {
  const seen: string[] = [];
  const read = async (): Promise<void> => {
    for await (const update of watcher)
      if (update.kind === 'events') seen.push(...update.events.map(({ kv }) => `${kv.key}@${kv.modRevision}`));
  };
  read().catch((error: Error) => seen.push(error.name));
  return seen;
}

test('each watch gets its own events or rejection, in whatever order a proxy responds', async () => {
  const plan = fc.record({ delayMs: fc.nat(3), pauseMs: fc.nat(2), fate: fc.constantFrom('kept', 'denied', 'left') });
  await fc.assert(
    fc.asyncProperty(fc.array(plan, { minLength: 1, maxLength: 8 }), async (plans) => {
      const { clock, network, client, members } = setUp();
      members.delaysCreate = ({ key }) => sleep(clock, plans[Number(key)]!.delayMs);
      network.serveStream = (stream) => {
        members.serve(stream);
        const { onRequest } = stream;
        const rejection = WatchResponse.create({ watchId: -1n, created: true, canceled: true });
        stream.onRequest = (bytes) => {
          const isDenied = plans[Number(WatchRequest.decode(bytes).createRequest?.key)]?.fate === 'denied';
          if (isDenied) stream.send(WatchResponse.encode(rejection));
          else onRequest(bytes);
        };
      };
      const keys = plans.map((_, i) => `${i}`);
      members.commit(...keys);
      const seen: string[][] = [];
      for (const [i, { pauseMs, fate }] of plans.entries()) {
        const watcher = client.watch(keys[i]!, { startRevision: 2 });
        seen.push(fate === 'left' ? [] : collect(watcher));
        if (pauseMs > 0) await clock.run(pauseMs);
        if (fate === 'left') watcher.cancel();
      }
      await clock.run(100);
      members.cut();
      members.commit(...keys);
      await clock.run(2_000);

      const expected = (i: number) => ({ kept: [`${i}@2`, `${i}@3`], denied: ['WatchCanceledError'], left: [] });
      expect(seen).toEqual(plans.map(({ fate }, i) => expected(i)[fate]));
      expect(members.watchCount).toBe(plans.filter(({ fate }) => fate === 'kept').length);
      client.close();
      await clock.run(1);
      expect(clock.timerCount).toBe(0);
    }),
    { numRuns: 100 },
  );
});

test('thousands of watches start and resume on a member in one round trip, with one request each', async () => {
  const { clock, client, members } = setUp();
  members.delaysCreate = () => sleep(clock, 1_000);
  for (let i = 0; i < 2_000; i++) client.watch(`${i}`);
  await clock.run(1_900);
  expect([members.watchCount, members.creates.length]).toEqual([2_000, 2_000]);
  members.cut();
  await clock.run(1_900);
  expect([members.watchCount, members.creates.length]).toEqual([2_000, 4_000]);
});

test("a member's rejections do not make the client repeat create requests", async () => {
  const { clock, client, members } = setUp();
  members.denial = 'denied';
  const seen = ['a', 'b', 'c'].map((key) => collect(client.watch(key)));
  await clock.run(1);
  expect([seen.flat(), members.creates.length]).toEqual([Array(3).fill('WatchCanceledError'), 3]);
});

test('a proxy that echoes the start revision does not make an idle store look replaced', async () => {
  const cluster = new MiniCluster();
  const { clock, network } = cluster;
  const startRevision = cluster.revision + 1;
  const echo = WatchResponse.create({ header: ResponseHeader.create({ revision: startRevision }), created: true });
  vi.spyOn(network, 'serveStream').mockImplementationOnce((stream) => {
    stream.onRequest = (bytes) => {
      if (WatchRequest.decode(bytes).createRequest === undefined) return;
      stream.send(WatchResponse.encode(echo));
      clock.after(10, () => stream.end());
    };
  });
  const seen = collect(cluster.client().watch('a', { startRevision }));
  await clock.run(1_000);
  cluster.put('a', '1');
  await clock.run(1);
  expect(seen).toEqual(['a@2']);
});
