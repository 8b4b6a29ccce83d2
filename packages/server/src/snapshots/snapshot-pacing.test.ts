import type { Backend } from '@quorate/backend';
import { type LogFields, type Logger, type MetricSpec, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Message, Status } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import { describe, expect, test } from 'vitest';
import type { SnapshotChunks } from '../peers/peer-transport.ts';
import { SnapshotPacing, slowestRate, TransferRate } from './snapshot-pacing.ts';

const message = Message.create({ from: 1n, to: 2n });
const state = { sizeInUseBytes: () => 1_000_000 } as Backend;

const hooks = { onIndex: () => {}, isWanted: () => true };

/** Sends chunks of these sizes to member 2 and records their arrival times. */
function setUp(bytesPerSecond: number, sizes: readonly number[] = [], isConnected = true) {
  const views = { closed: 0 };
  const clock = new ManualClock();
  const arrived: { atMs: number; bytes: number }[] = [];
  const counts = new Map<string, number>();
  const gauges = new Map<string, () => number>();
  const lines: LogFields[] = [];
  const labelOf = ({ name, labels }: MetricSpec): string => `${name} ${JSON.stringify(labels)}`;
  const add = (spec: MetricSpec) => ({
    add: () => void counts.set(labelOf(spec), (counts.get(labelOf(spec)) ?? 0) + 1),
    observe: (value: number) => void counts.set(labelOf(spec), value),
  });
  const meter = {
    ...silentMeter,
    counter: add,
    histogram: add,
    observedGauge: (spec: MetricSpec, read: () => number) => void gauges.set(labelOf(spec), read),
  };
  const logger: Logger = { ...silentLogger, info: (text, fields) => void lines.push({ text, ...fields }) };
  const take = async (chunks: SnapshotChunks): Promise<void> => {
    for await (const chunk of chunks) arrived.push({ atMs: clock.nowMs() - 1_000, bytes: chunk.length });
  };
  const stream = async function* (): AsyncGenerator<Buffer> {
    for (const size of sizes) yield Buffer.alloc(size);
  };
  const transfer = new SnapshotPacing({
    clock,
    logger,
    meter,
    bytesPerSecond,
    wal: { syncStartedAtMs: undefined, latency: { recent: () => ({ writes: 0, slow: 0, longestMs: 0, tookMs: 0 }) } },
    peers: {
      sendSnapshot: (_message, chunks) => (isConnected ? take(chunks) : Promise.reject(new Error('not connected'))),
    },
    snapshotter: {
      prepare: (one) => Promise.resolve({ message: one, chunks: stream(), close: () => void views.closed++ }),
      receive: async (_message, chunks, offer) => {
        await take(chunks);
        if (!(await offer())) throw new Error('not wanted');
      },
    },
  });
  /** Advances the clock until `done`. */
  const until = async (done: Promise<void>): Promise<void> => {
    let isDone = false;
    const settled = done.finally(() => (isDone = true)).catch(() => {});
    while (!isDone) {
      for (let i = 0; i < 20; i++) await Promise.resolve();
      if (!isDone) clock.advance(10);
    }
    await settled;
  };
  return { clock, arrived, counts, gauges, lines, transfer, until, stream, views };
}

test('sends at the configured rate, with a burst of at most 100 ms', async () => {
  const sizes = Array.from({ length: 50 }, (_, i) => 1_000 * (1 + (i % 7)));
  const { arrived, transfer, until } = setUp(10_000, sizes);
  await until(transfer.send(message, state, hooks));
  expect(arrived.map(({ bytes }) => bytes)).toEqual(sizes);
  let before = 0;
  for (const { atMs, bytes } of arrived) {
    expect(before).toBeLessThanOrEqual((10_000 * (atMs + 110)) / 1_000);
    before += bytes;
  }
  expect(arrived.at(-1)!.atMs).toBeLessThan((before * 1_000) / 10_000 + 100);
});

test('sends 400 MB within 10 s when there is no limit and WAL writes are fast', async () => {
  const chunk = 1_000_000;
  const sizes = Array.from({ length: 400 }, () => chunk);
  const { arrived, transfer, until } = setUp(0, sizes);
  await until(transfer.send(message, state, hooks));
  expect(arrived).toHaveLength(400);
  expect(arrived.at(-1)!.atMs).toBeLessThan(10_000);
});

test('aborts a transfer that is no longer needed', async () => {
  const { arrived, transfer } = setUp(0, [10, 10, 10]);
  const isWanted = (): boolean => arrived.length < 2;
  await expect(transfer.send(message, state, { ...hooks, isWanted })).rejects.toThrow('the leader changed');
  expect(arrived).toHaveLength(2);
});

test("a retry is progress unless the peer's disk was full", async () => {
  const { transfer } = setUp(0, [10, 10]);
  const progressOfAttempt = async (failure?: StatusError): Promise<number> => {
    let bytes = 0;
    const isWanted = (): boolean => {
      bytes = transfer.bytesSentTo(message.to);
      if (failure !== undefined) throw failure;
      return true;
    };
    await transfer.send(message, state, { ...hooks, isWanted }).catch(() => {});
    return bytes;
  };
  const reset = new StatusError(Status.UNAVAILABLE, 'connection reset');
  const full = new StatusError(Status.RESOURCE_EXHAUSTED, 'no space left on device');
  const progress: number[] = [];
  for (const failure of [reset, full, full, undefined, undefined]) progress.push(await progressOfAttempt(failure));
  expect(progress).toEqual([10, 10, 0, 0, 20]);
});

test('both sides count the outcome of a transfer and log its progress', async () => {
  const sizes = Array.from({ length: 100 }, () => 1_000);
  const { counts, gauges, lines, transfer, until } = setUp(10_000, sizes);
  const sending = transfer.send(message, state, hooks);
  expect(gauges.get('etcd_network_snapshot_send_inflights_total {"To":"2"}')!()).toBe(1);
  expect(transfer.problem?.facts).toEqual({ to: '2', bytes: 0, ofAbout: 1_000_000 });
  await until(sending);
  expect(transfer.problem).toBeUndefined();
  expect(gauges.get('etcd_network_snapshot_send_inflights_total {"To":"2"}')!()).toBe(0);
  expect(gauges.get('quorate_snapshot_send_bytes {"To":"2"}')!()).toBe(0);
  expect(counts.get('etcd_network_snapshot_send_success {"To":"2"}')).toBe(1);
  expect(counts.get('etcd_network_snapshot_send_total_duration_seconds {"To":"2"}')).toBeGreaterThan(9);
  expect(lines.map(({ text }) => text)).toEqual(['sending a snapshot', 'sent a snapshot']);
  expect(lines[0]).toMatchObject({ peer: '2', ofAbout: 1_000_000 });
});

test('counts a rejected snapshot as a failure on the side that rejected it', async () => {
  const { counts, gauges, transfer, stream } = setUp(0, [10]);
  await expect(transfer.receive(message, stream(), () => Promise.resolve(false))).rejects.toThrow('not wanted');
  expect(counts.get('etcd_network_snapshot_receive_failures {"From":"1"}')).toBe(1);
  expect(counts.get('etcd_network_snapshot_receive_success {"From":"1"}')).toBeUndefined();
  expect(gauges.get('etcd_network_snapshot_receive_inflights_total {"From":"1"}')!()).toBe(0);
  await transfer.receive(message, stream(), () => Promise.resolve(true));
  expect(counts.get('etcd_network_snapshot_receive_success {"From":"1"}')).toBe(1);
});

test('closes the view if the transport never reads the snapshot', async () => {
  const { transfer, views } = setUp(0, [1], false);
  await expect(transfer.send(message, state, hooks)).rejects.toThrow('not connected');
  expect(views.closed).toBe(1);
});

describe('TransferRate', () => {
  test('raises the rate while WAL writes are fast, and lowers it as soon as they are slow', () => {
    const rate = new TransferRate(0, { writes: 0, tookMs: 0 });
    const after = (fromMs: number, toMs: number, syncingMs: number): number => {
      let last = 0;
      for (let nowMs = fromMs; nowMs < toMs; nowMs += 10) last = rate.next(nowMs, syncingMs);
      return last;
    };
    expect(rate.next(0, 0)).toBe(slowestRate);
    const quick = after(10, 2_000, 5);
    expect(quick).toBeGreaterThan(10 * slowestRate);
    expect(after(2_000, 2_300, 60)).toBeLessThan(quick / 2);
    expect(after(2_300, 10_000, 60)).toBe(slowestRate);
  });

  test.each([
    { usualMs: 0.1, syncingMs: 4, isSlow: false },
    { usualMs: 0.4, syncingMs: 7, isSlow: true },
    { usualMs: 2, syncingMs: 25, isSlow: false },
    { usualMs: 10, syncingMs: 45, isSlow: true },
  ])(
    'with a usual WAL latency of $usualMs ms, a write of $syncingMs ms is slow: $isSlow',
    ({ usualMs, syncingMs, isSlow }) => {
      const rate = new TransferRate(0, { writes: 1_000, tookMs: 1_000 * usualMs });
      expect(rate.next(100, syncingMs) === slowestRate).toBe(isSlow);
    },
  );
});
