/** Formats the results of the `clients` benchmark. */
import type { EmbeddedResult, EmbeddedTask, NodeClient } from './embedded-load.ts';
import { count, times } from './format.ts';
import { markdownTable } from './report.ts';

/** Median results of one client for one workload. */
export interface ClientRow extends EmbeddedResult, Pick<EmbeddedTask, 'operation' | 'callers'> {
  readonly client: NodeClient;
}

/** Returns the first client's row for the same workload, which is the baseline for ratios. */
function baseOf(rows: readonly ClientRow[], { operation, callers }: ClientRow): ClientRow {
  return rows.find((row) => row.operation === operation && row.callers === callers)!;
}

export function formatClients(rows: readonly ClientRow[]): string {
  const lines = rows.map((row) => {
    const base = baseOf(rows, row);
    return [
      row.operation,
      count(row.callers),
      row.client,
      count(row.perSecond),
      times(row.perSecond / base.perSecond),
      `${row.p50Ms.toFixed(2)} ms`,
      times(row.p50Ms / base.p50Ms),
      `${row.p99Ms.toFixed(2)} ms`,
      `${row.cpuMicrosPerOperation.toFixed(0)} µs`,
    ];
  });
  return markdownTable(
    ['operation', 'callers', 'client', 'requests/s', 'ratio', 'p50', 'ratio', 'p99', 'client CPU'],
    lines,
  );
}
