import { expect, test } from 'vitest';
import { formatSweep, type Rounds, type SweepRow } from './report.ts';

const rounds = (rates: number[], cpuMicros = 10): Rounds => ({ rates, cpuMicros });

function row(name: string, results: SweepRow['results'], baseline: SweepRow['baseline'] = {}): SweepRow {
  return { suite: 'embedded', name, keyCount: 10_000, peer: 'sqlite', results, baseline };
}

test('forms ratios within each round, and lists the worst first', () => {
  const rows = [
    row('get', { sqlite: rounds([100, 200, 800]), owner: rounds([300, 900, 800], 5), second: rounds([5, 10, 40], 40) }),
    row('put', { sqlite: rounds([10_000]), owner: rounds([5_000]) }),
  ];
  expect(formatSweep(rows).split('\n').slice(2)).toEqual([
    '| embedded: get | second | sqlite | 0.050× | 0.25× | 100 ms | 5.00 ms |',
    '| embedded: put | owner | sqlite | 0.50× | 1.00× | 200 µs | 100 µs |',
    '| embedded: get | owner | sqlite | 3.00× | 2.00× | 1.25 ms | 5.00 ms |',
  ]);
});

test('compares with the baseline only in the rows that it has', () => {
  const results = { sqlite: rounds([100]), owner: rounds([200]) };
  const [, , old, added] = formatSweep([row('old', results, { owner: rounds([50], 30) }), row('new', results)]).split(
    '\n',
  );
  expect(old).toMatch(/old .* \| 4\.00× \| 3\.00× \|$/);
  expect(added).toMatch(/new .* \| – \| – \|$/);
});

test('gives a confidence interval from six runs, but not from the rounds of one process', () => {
  const rates = [90, 95, 100, 100, 105, 110];
  const run = (own: number[]): SweepRow => {
    const steady = rounds(own.map(() => 100));
    return row('get', { sqlite: steady, owner: rounds(own) }, { owner: steady });
  };
  expect(formatSweep(rates.map((rate) => run([rate])))).toContain('1.00× (95% interval 0.90× to 1.10×)');
  expect(formatSweep([run(rates)])).not.toContain('interval');
});
