import { expect, onTestFinished, test } from 'vitest';
import { Maintenance } from '../admin/maintenance.ts';
import type { Caller } from '../calls/caller.ts';
import { Kv } from '../kv/kv.ts';
import { collectGarbage } from '../testing/collect-garbage.ts';
import { VirtualClock } from '../testing/virtual-clock.ts';
import { replaceSystem, system } from './system.ts';

/** A caller whose streams never end, and the number of those that are open. */
function setUp() {
  const streams = { open: 0 };
  async function* serverStream() {
    streams.open++;
    try {
      for (;;) yield { rangeResponse: { kvs: [] } };
    } finally {
      streams.open--;
    }
  }
  return { streams, caller: { clock: new VirtualClock(), serverStream } as unknown as Caller };
}

const streamsOf = {
  getStream: (caller: Caller) => new Kv(caller).getStream('k'),
  snapshot: (caller: Caller) => new Maintenance(caller).snapshot(),
};

test.for(['getStream', 'snapshot'] as const)('garbage collection closes a dropped %s, and no other', async (name) => {
  const { streams, caller } = setUp();
  const kept = streamsOf[name](caller);
  await kept.next();
  await Promise.all([1, 2, 3].map(() => streamsOf[name](caller).next()));
  await expect.poll(() => collectGarbage().then(() => streams.open), { timeout: 10_000 }).toBe(1);
  expect(await kept.next()).toMatchObject({ done: false });
  await kept.return();
  expect(streams.open).toBe(0);
});

test('garbage collection closes nothing in a simulation', async () => {
  onTestFinished(replaceSystem({ ...system(), observesGc: false }));
  const { streams, caller } = setUp();
  await Promise.all([1, 2, 3].map(() => streamsOf.getStream(caller).next()));
  await collectGarbage();
  await collectGarbage();
  expect(streams.open).toBe(3);
});
