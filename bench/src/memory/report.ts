/** Formats the results of the `memory` benchmark. */
import { count, megabytes, pair, seconds } from '../common/format.ts';
import { markdownTable } from '../common/report.ts';
import type { Kind } from '../servers/programs.ts';

/** The results of one server. Sizes in bytes are RSS, except for `diskBytes`. */
export interface MemoryRow {
  readonly kind: Kind;
  readonly sizes: { readonly keys: number; readonly watches: number; readonly leases: number };
  readonly emptyBytes: number;
  readonly watchesBytes: number;
  readonly leasesBytes: number;
  readonly loadedBytes: number;
  readonly restartedBytes: number;
  readonly diskBytes: number;
  readonly killedStartMs: number;
  readonly cleanStartMs: number;
}

export function formatMemory(rows: readonly MemoryRow[]): string {
  const byKind: Partial<Record<Kind, MemoryRow>> = Object.fromEntries(rows.map((row) => [row.kind, row]));
  const size = (field: keyof MemoryRow & `${string}Bytes`): string =>
    `${pair(byKind, (row) => megabytes(row[field]))} MB`;
  const { keys, watches, leases } = rows[0]!.sizes;
  return markdownTable(
    ['one member', 'quorate / etcd'],
    [
      ['RSS when empty', size('emptyBytes')],
      [`RSS with ${count(watches)} watches`, size('watchesBytes')],
      [`RSS with ${count(leases)} leases`, size('leasesBytes')],
      [`RSS after loading ${count(keys)} keys`, size('loadedBytes')],
      ['RSS with those keys, after a restart', size('restartedBytes')],
      ['data directory', size('diskBytes')],
      ['startup after a clean shutdown', pair(byKind, (row) => seconds(row.cleanStartMs))],
      ['startup after SIGKILL', pair(byKind, (row) => seconds(row.killedStartMs))],
    ],
  );
}
