import { expect, test } from 'vitest';
import { formatBusy } from './report.ts';

const settings = { taskMs: 5, blockMs: 2_000 };

test('forms ratios within each turn, because the speed of the host varies', () => {
  const table = formatBusy({ ...settings, samples: { busyPutMs: { redis: [1, 2, 8], thread: [3, 9, 8] } } });
  expect(table).toContain('| mean put latency, 5 ms tasks | 2.0 ms | – | 8.0 ms (3.00×) |');
});

test('reports the longest put and any election of all trials', () => {
  const blockedPutMs = { redis: [1, 3], default: [1_100, 900], thread: [12, 19] };
  const blockedElections = { redis: [0, 0], default: [0, 1], thread: [0, 0] };
  expect(formatBusy({ ...settings, samples: { blockedPutMs, blockedElections } })).toContain(
    '2 s | 3.0 ms | 1,100 ms, election | 19 ms, no election |',
  );
});
