import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { ClusterTime } from './cluster-time.ts';

const hourMs = 3_600_000;
type Peer = number | 'down' | 'hung';

/** `offsets` are those of the voters' clocks, starting with the local one. */
function setUp(offsets: Peer[]) {
  const manual = new ManualClock();
  const wallOf = (id: bigint): number => manual.wallMs() + Number(offsets[Number(id)]);
  const asked: bigint[] = [];
  const time = new ClusterTime({
    clock: { nowMs: () => manual.nowMs(), wallMs: () => wallOf(0n) },
    memberId: 0n,
    voters: () => offsets.map((_, i) => BigInt(i)),
    peers: {
      connectedSinceMs: (id) => (offsets[Number(id)] === 'down' ? undefined : 0),
      fetchWallMs: (id) => {
        asked.push(id);
        return offsets[Number(id)] === 'hung' ? new Promise(() => {}) : Promise.resolve(wallOf(id));
      },
    },
    timeoutMs: 1_000,
  });
  const errors = async (): Promise<number[] | undefined> => {
    const bounds = await time.read();
    return bounds && [bounds.earliestMs - manual.wallMs(), bounds.latestMs - manual.wallMs()];
  };
  return { clock: manual, errors, asked };
}

test.for<[Peer[], number[] | undefined]>([
  [[hourMs], [hourMs, hourMs]],
  [
    [hourMs, 0],
    [0, hourMs],
  ],
  [
    [-hourMs, 0],
    [-hourMs, 0],
  ],
  [
    [hourMs, 0, 0],
    [0, 0],
  ],
  [
    [0, -hourMs, 0],
    [0, 0],
  ],
  [
    [hourMs, 0, 'down'],
    [0, hourMs],
  ],
  [
    [0, 'hung', 0],
    [0, 0],
  ],
  [
    [hourMs, hourMs, 0, 0, 0],
    [0, 0],
  ],
  [[0, 'down'], undefined],
  [[0, 0, 'down', 'down'], undefined],
])('clocks that are off by %j give bounds that are off by %j', async ([offsets, expected]) => {
  expect(await setUp(offsets).errors()).toEqual(expected);
});

test('polls each peer once per second', async () => {
  const { clock, errors, asked } = setUp([0, 0]);
  for (let i = 0; i < 20; i++) {
    expect(await errors()).toEqual([0, 0]);
    clock.advance(100);
  }
  expect(asked).toEqual([1n, 1n]);
});

test('polls again after a suspend, in which only the wall clocks have advanced', async () => {
  const offsets = [0, 0, 0];
  const { errors } = setUp(offsets);
  await errors();
  offsets.fill(hourMs);
  expect(await errors()).toEqual([hourMs, hourMs]);
});

test('uses a peer as soon as it connects', async () => {
  const offsets: Peer[] = [0, 'down'];
  const { errors } = setUp(offsets);
  await errors();
  offsets[1] = 0;
  expect(await errors()).toEqual([0, 0]);
});
