import type { RowRun } from '@quorate/backend';
import { type LogFields, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import type { ScrubSlice } from '@quorate/mvcc';
import { expect, test } from 'vitest';
import type { StateMachine } from '../state/state-machine.ts';
import { Scrubber } from './scrubber.ts';

/**
 * Scrubs a fake store that yields these slices in each pass. `log` records each read and its time.
 */
function scrubberOf(slices: () => Iterable<ScrubSlice>, options: { readonly intervalMs?: number } = {}) {
  const clock = new ManualClock();
  const log: string[] = [];
  const live: { state: StateMachine | undefined } = { state: undefined };
  const disk = { reads: 0 };
  const startedMs = clock.nowMs();
  function* reading(): Generator<ScrubSlice> {
    for (const slice of slices()) {
      log.push(`${slice.rows} rows at ${clock.nowMs() - startedMs}`);
      yield slice;
    }
  }
  const pinRows = () => ({
    prefetch: async (runs: readonly RowRun[]) => void log.push(`prefetched ${runs.map(({ from }) => from)}`),
    close: () => log.push('given back'),
  });
  const stateOf = (): StateMachine => ({ store: { scrub: reading, pinRows } }) as unknown as StateMachine;
  live.state = stateOf();
  const scrubber = new Scrubber({
    clock,
    logger: { ...silentLogger, debug: (message: string, _fields?: LogFields) => void log.push(message) },
    meter: silentMeter,
    state: () => live.state,
    intervalMs: options.intervalMs ?? 1_000,
    bytesPerSecond: 1_000_000,
    countDiskReads: () => disk.reads,
    onFatal: (error) => void log.push(`fatal: ${String(error)}`),
  });
  scrubber.start();
  const run = (ms: number): void => {
    for (let i = 0; i < ms; i++) clock.advance(1);
  };
  return { clock, disk, run, log, live, stateOf, scrubber };
}

const slice = (rows: number, sizeBytes: number): ScrubSlice => ({ rows, sizeBytes });

test('limits the scrub rate and starts the next pass after the interval', () => {
  const { run, log } = scrubberOf(() => [slice(1, 99_488), slice(2, 98_976)]);
  run(2_350);
  expect(log).toEqual([
    '1 rows at 1000',
    '2 rows at 1100',
    'background scrub found no corruption',
    '1 rows at 2200',
    '2 rows at 2300',
  ]);
});

test('charges a fixed cost per row, so tiny rows are rate-limited too', () => {
  const { run, log } = scrubberOf(() => [slice(1_000, 0), slice(1, 0)]);
  run(1_600);
  expect(log.slice(0, 2)).toEqual(['1000 rows at 1000', '1 rows at 1512']);
});

const before = (from: string): ScrubSlice => ({
  ...slice(1, 99_488),
  next: () => [{ from, rowsMax: 1, sizeBytes: 1 }],
});

test('does not prefetch after a slow slice that read nothing from disk', async () => {
  const { clock, log } = scrubberOf(function* () {
    yield before('b');
    clock.skip(20);
    yield before('c');
    yield before('d');
  });
  await clock.run(1_400);
  expect(log).toEqual(['1 rows at 1000', '1 rows at 1120', '1 rows at 1220', 'background scrub found no corruption']);
});

test('prefetches the remaining slices after one had to wait for the disk', async () => {
  const { clock, disk, log } = scrubberOf(function* () {
    yield before('b');
    disk.reads++;
    clock.skip(20);
    yield before('c');
    yield before('d');
  });
  await clock.run(1_400);
  expect(log).toEqual([
    ...['1 rows at 1000', '1 rows at 1120'],
    ...['prefetched c', 'given back', '1 rows at 1220'],
    ...['prefetched d', 'given back', 'background scrub found no corruption'],
  ]);
});

test('reports corruption once and stops reading', () => {
  const { run, log } = scrubberOf(() => {
    throw new Error('damaged');
  });
  run(5_000);
  expect(log).toEqual(['fatal: Error: damaged']);
});

test('abandons a pass when the store is replaced, and starts none while no store is open', () => {
  const { run, log, live, stateOf } = scrubberOf(() => [slice(1, 99_488), slice(2, 99_488)]);
  run(1_050);
  live.state = stateOf();
  run(1_000);
  expect(log).toEqual(['1 rows at 1000']);
  live.state = undefined;
  run(1_100);
  live.state = stateOf();
  run(1_200);
  expect(log).toEqual(['1 rows at 1000', '1 rows at 4100', '2 rows at 4200', 'background scrub found no corruption']);
});

test('does not scrub when the interval is 0 or after stop()', () => {
  const off = scrubberOf(() => [slice(1, 1)], { intervalMs: 0 });
  off.run(10_000);
  expect(off.log).toEqual([]);
  const stopped = scrubberOf(() => [slice(1, 99_488), slice(2, 99_488)]);
  stopped.run(1_050);
  stopped.scrubber.stop();
  stopped.run(10_000);
  expect(stopped.log).toEqual(['1 rows at 1000']);
});
