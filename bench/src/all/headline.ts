/** The table in the README, which takes a few favorable and unfavorable rows from several steps. */
import type { Workload } from '../callers/report.ts';
import { count, times } from '../common/format.ts';
import { markdownTable, median } from '../common/report.ts';
import { cachedKeyCount, ratioToSqlite } from '../one-member/report.ts';
import { describeWorkers } from '../queue-workers/report.ts';
import type { Figures, StepName } from './figures.ts';

/** Operations per second of quorate and of the alternative, as the step's own table shows them. */
interface Rates {
  readonly own: number;
  readonly other: number;
  readonly ratio: number;
}

/** The rates are undefined if the load was not measured. */
type Line = readonly [load: string, alternative: string, rates: Rates | undefined];

export const headlineSteps: readonly StepName[] = ['go-client', 'callers', 'one-member', 'queue-workers'];

export function formatHeadline(figures: Figures): string {
  const lines: Line[] = [
    ['put, one caller', 'etcd', againstEtcd(figures, 'put-leader')],
    ['put, 1,000 callers', 'etcd', againstEtcd(figures, 'put-1000')],
    ['put, 100 callers', 'Redis', againstRedis(figures, 'put-100')],
    ['embedded put, one caller', 'SQLite', againstSqlite(figures)],
    againstBullMq(figures, 'best'),
    againstBullMq(figures, 'worst'),
  ];
  const cells = lines.map(([load, alternative, rates]) =>
    rates === undefined
      ? [load, 'Not measured yet', alternative, '–']
      : [load, `${count(rates.own)}/s`, `${alternative}: ${count(rates.other)}/s`, times(rates.ratio)],
  );
  return markdownTable(['load', 'quorate', 'alternative', 'ratio'], cells);
}

function againstEtcd(figures: Figures, name: string): Rates | undefined {
  const row = figures['go-client']?.rows.find((each) => each.name === name);
  return row && ratesOf(row.kvd.perSecond, row.etcd.perSecond);
}

function againstRedis(figures: Figures, workload: Workload): Rates | undefined {
  const { client, redis } = figures.callers?.rows.find((row) => row.workload === workload)?.results ?? {};
  return client && redis && ratesOf(client.perSecond, redis.perSecond);
}

function againstSqlite(figures: Figures): Rates | undefined {
  const row = figures['one-member']?.rows.find(
    (each) => each.operation === 'put' && each.keyCount === cachedKeyCount && each.callers === 1,
  );
  return row && ratesOf(median(row.rates.quorate!), median(row.rates.sqlite!), ratioToSqlite(row, 'quorate'));
}

/** Selects the load with the highest or the lowest ratio. Light loads have a fixed rate, so they do not count. */
function againstBullMq(figures: Figures, which: 'best' | 'worst'): Line {
  const row = figures['queue-workers']?.rows
    .filter(({ load }) => load.name !== 'light')
    .sort((a, b) => b.results.quorate.rateRatio - a.results.quorate.rateRatio)
    .at(which === 'best' ? 0 : -1);
  if (row === undefined) return [`jobs, ${which} case`, 'BullMQ', undefined];
  const { quorate, BullMQ } = row.results;
  return [
    `jobs, ${which} case: ${row.members === 1 ? 'one member' : 'three members'}, ${describeWorkers(row.load)}`,
    'BullMQ',
    ratesOf(quorate.perSecond, BullMQ.perSecond, quorate.rateRatio),
  ];
}

function ratesOf(own: number, other: number, ratio: number = own / other): Rates {
  return { own, other, ratio };
}
