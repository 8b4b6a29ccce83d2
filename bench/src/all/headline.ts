/** The figures in the README, which takes a few favorable and unfavorable ratios from several steps. */
import type { Workload } from '../callers/report.ts';
import { times } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';
import { largeKeyCount, ratioToSqlite, smallKeyCount } from '../sweep/published.ts';
import type { Setup } from '../sweep/suite.ts';
import type { Figures } from './figures.ts';

const notMeasured = 'not measured';

export function formatHeadline(figures: Figures): string {
  const sqlite = (name: string, keyCount: number, setup: Setup): string => {
    const ratio = ratioToSqlite(figures.sweep?.rows ?? [], name, keyCount, setup);
    return ratio === undefined ? notMeasured : times(ratio);
  };
  const keys = (title: string, setup: Setup): string[] => [
    title,
    'SQLite',
    sqlite('text.get, any key', largeKeyCount, setup),
    `${sqlite('text.put', smallKeyCount, setup)} with one caller, ${sqlite('text.put, 100 callers', smallKeyCount, setup)} with 100`,
  ];
  const list = (size: string): string => `${sqlite(`map ${size}`, largeKeyCount, 'owner')} for ${size} keys`;
  const records = (name: string): string => sqlite(name, smallKeyCount, 'owner');
  const table = markdownTable(
    ['setup', 'compared with', 'reads', 'writes'],
    [
      keys('embedded', 'owner'),
      ['embedded, lists', 'SQLite', `${list('10')}, ${list('10,000')}`, '–'],
      [
        'embedded, a collection',
        'SQLite',
        `${records('find by a unique field')} for \`find\`, ${records('page of 20')} for a page of 20`,
        `${records('insert, 32 callers')} with 32 callers`,
      ],
      keys('a second process of a shared directory', 'second'),
      [
        'three servers',
        'etcd',
        `${againstEtcd(figures, 'get-1000')} with 1,000 callers`,
        `${againstEtcd(figures, 'put-leader')} with one caller, ${againstEtcd(figures, 'put-1000')} with 1,000`,
      ],
      [
        'three servers',
        'Redis, which waits for neither its disk nor its replicas',
        `${againstRedis(figures, 'get-100')} with 100 callers`,
        `${againstRedis(figures, 'put-100')} with 100 callers`,
      ],
    ],
  );
  const [one, three] = [againstBullMq(figures, 1), againstBullMq(figures, 3)];
  return `${table}\n\nThe job queue runs at ${one} of BullMQ's rate on one member, and at ${three} on three with added network latency.`;
}

function againstEtcd(figures: Figures, name: string): string {
  const row = figures['go-client']?.rows.find((each) => each.name === name);
  return row ? times(row.kvd.perSecond / row.etcd.perSecond) : notMeasured;
}

function againstRedis(figures: Figures, workload: Workload): string {
  const { client, redis } = figures.callers?.rows.find((row) => row.workload === workload)?.results ?? {};
  return client && redis ? times(client.perSecond / redis.perSecond) : notMeasured;
}

/** Formats the range of the loads' ratios. Light loads have a fixed rate, so they do not count. */
function againstBullMq(figures: Figures, members: number): string {
  const ratios = (figures['queue-workers']?.rows ?? [])
    .filter((row) => row.members === members && row.load.name !== 'light')
    .map(({ results }) => results.quorate.rateRatio);
  return ratios.length === 0 ? notMeasured : `${times(Math.min(...ratios))} to ${times(Math.max(...ratios))}`;
}
