/** The results of the growth benchmark for operations, and their table. */
import { count, times } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';
import type { Usage } from './usage.ts';

/** The cost of one operation. */
export interface Cost {
  readonly member: Usage;
  readonly client: Usage;
}

export interface OperationGrowthRow {
  readonly operation: string;
  /** What there are `size` of. */
  readonly grows: string;
  readonly size: number;
  readonly small: Cost;
  /** The cost at ten times the size. */
  readonly large: Cost;
}

export function formatOperationGrowth(rows: readonly OperationGrowthRow[]): string {
  const lines = rows.map(({ operation, grows, size, small, large }) => {
    const cell = (read: (cost: Cost) => number, format: (value: number) => string): string =>
      `${format(read(small))} → ${format(read(large))} (${times(read(large) / read(small))})`;
    const amount = (value: number): string => (value < 10 ? value.toFixed(1) : count(value));
    return [
      operation,
      `${count(size)} ${grows}`,
      cell(({ member }) => member.cpuMicros, amount),
      cell(({ client }) => client.cpuMicros, amount),
      cell(({ member, client }) => (member.allocatedBytes + client.allocatedBytes) / 1_024, amount),
    ];
  });
  return markdownTable(['operation', 'n', 'member CPU (µs)', 'client CPU (µs)', 'heap allocated (KiB)'], lines);
}
