/** The figures in the README, which takes a few favorable and unfavorable ratios from several steps. */
import type { Workload } from '../callers/report.ts';
import { times } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';
import type { Operation } from '../one-member/operations.ts';
import {
  cachedKeyCount,
  cachedRowCount,
  ratioToSqlite,
  uncachedKeyCount,
  uncachedRowCount,
} from '../one-member/report.ts';
import type { Figures } from './figures.ts';

const notMeasured = 'not measured';

export function formatHeadline(figures: Figures): string {
  const sqlite = (operation: Operation, keyCount: number, callers: number): string =>
    againstSqlite(figures, operation, keyCount, callers);
  const lists = (operation: Operation): string =>
    `${sqlite(operation, cachedRowCount, 1)} cached, ${sqlite(operation, uncachedRowCount, 1)} uncached`;
  const table = markdownTable(
    ['setup', 'compared with', 'reads', 'writes'],
    [
      [
        'embedded',
        'SQLite',
        `${sqlite('get', cachedKeyCount, 1)} cached, ${sqlite('get', uncachedKeyCount, 1)} uncached`,
        `${sqlite('put', cachedKeyCount, 1)} with one caller, ${sqlite('put', cachedKeyCount, 100)} with 100`,
      ],
      ['embedded, lists of 10 keys', 'SQLite', lists('map-10'), '–'],
      ['embedded, lists of 10,000 keys', 'SQLite', lists('map-10000'), '–'],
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

function againstSqlite(figures: Figures, operation: string, keyCount: number, callers: number): string {
  const rows = [figures['one-member'], figures['typed-calls']].flatMap((step) => step?.rows ?? []);
  const row = rows.find(
    (each) => each.operation === operation && each.keyCount === keyCount && each.callers === callers,
  );
  return row ? times(ratioToSqlite(row, 'quorate')) : notMeasured;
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
