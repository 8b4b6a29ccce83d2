import { expect, test } from 'vitest';
import { formatBusy } from './report.ts';

const settings = { taskMs: 5, blockMs: 2_000 };

test('forms ratios within each turn, because the speed of the host varies', () => {
  const table = formatBusy({ ...settings, samples: { busyPutMs: { redis: [1, 2, 8], thread: [3, 9, 8] } } });
  expect(table).toContain('| mean put latency, 5 ms tasks | 2.0 ms | 8.0 ms (3.00×) |');
});

test('reports gets of a written key separately, and omits what was not measured', () => {
  const samples = { busyGetMs: { redis: [4], local: [1] }, busyWrittenGetMs: { redis: [4], local: [6] } };
  expect(
    formatBusy({ ...settings, samples })
      .split('\n\n')[0]!
      .split('\n'),
  ).toEqual([
    '| busy application | Redis | `thread` and `localReads` |',
    '| --- | --- | --- |',
    '| mean get latency, 5 ms tasks | 4.0 ms | 1.0 ms (0.25×) |',
    '| the same for a key that is being written | 4.0 ms | 6.0 ms (1.50×) |',
  ]);
});

test('reports the longest put and any election of all trials', () => {
  const blockedPutMs = { redis: [1, 3], default: [1_100, 900], thread: [12, 19] };
  const blockedElections = { redis: [0, 0], default: [0, 1], thread: [0, 0] };
  expect(formatBusy({ ...settings, samples: { blockedPutMs, blockedElections } })).toContain(
    '2 s | 3.0 ms | 1,100 ms, election | 19 ms, no election |',
  );
});
