/** Computes chart data and space usage from a member's metrics. */
import { type Labels, type Metrics, quantile } from '../api/metrics.ts';
import type { Snapshot } from './snapshot.ts';

/** One point in the charts. A field is undefined if nothing was observed. */
export interface DataPoint {
  readonly at: Date;
  readonly reads: number | undefined;
  readonly writes: number | undefined;
  readonly events: number | undefined;
  readonly writeP50: number | undefined;
  readonly writeP99: number | undefined;
  readonly readP50: number | undefined;
  readonly readP99: number | undefined;
  readonly syncs: number | undefined;
  readonly syncP99: number | undefined;
  readonly commits: number | undefined;
  readonly commitP99: number | undefined;
  readonly loopP99: number | undefined;
  readonly cpu: number | undefined;
  readonly memoryBytes: number | undefined;
  readonly receivedBytes: number | undefined;
  readonly sentBytes: number | undefined;
}

export type Series = Exclude<keyof DataPoint, 'at'>;

const calls = 'grpc_server_started_total';
const handled = 'etcd_server_request_duration_seconds';
const sync = 'etcd_disk_wal_fsync_duration_seconds';
const commit = 'etcd_disk_backend_commit_duration_seconds';

export function dataPointOf({ at, metrics: now }: Snapshot, { at: then, metrics: before }: Snapshot): DataPoint {
  const seconds = Math.max(0.001, (at.getTime() - then.getTime()) / 1_000);
  const rate = (name: string, labels?: Labels): number | undefined => {
    const [last, first] = [now.value(name, labels), before.value(name, labels)];
    return last === undefined ? undefined : Math.max(0, last - (first ?? 0)) / seconds;
  };
  const callsOf = (labels: Labels): number => rate(calls, labels) ?? 0;
  const readOnlyTxns = rate(`${handled}_count`, { type: 'ReadonlyTxn' }) ?? 0;
  const reads = callsOf({ grpc_method: 'Range' }) + callsOf({ grpc_method: 'RangeStream' }) + readOnlyTxns;
  const latency = (share: number, name: string, labels?: Labels): number | undefined =>
    quantile(share, now, before, name, labels);
  return {
    at,
    reads,
    writes: Math.max(0, callsOf({ grpc_service: 'etcdserverpb.KV' }) - reads),
    events: rate('etcd_debugging_mvcc_events_total'),
    writeP50: latency(0.5, handled, { type: 'Put' }) ?? latency(0.5, handled, { type: 'Txn' }),
    writeP99: latency(0.99, handled, { type: 'Put' }) ?? latency(0.99, handled, { type: 'Txn' }),
    readP50: latency(0.5, handled, { type: 'Range' }),
    readP99: latency(0.99, handled, { type: 'Range' }),
    syncs: rate(`${sync}_count`),
    syncP99: latency(0.99, sync),
    commits: rate(`${commit}_count`),
    commitP99: latency(0.99, commit),
    loopP99: latency(0.99, 'quorate_event_loop_delay_seconds'),
    cpu: rate('process_cpu_seconds_total'),
    memoryBytes: now.value('process_resident_memory_bytes'),
    receivedBytes: rate('etcd_network_client_grpc_received_bytes_total'),
    sentBytes: rate('etcd_network_client_grpc_sent_bytes_total'),
  };
}

/** The space usage of a member's database. */
export interface Space {
  /** Bytes that count against the quota. */
  readonly usedBytes: number;
  /** The part of `usedBytes` taken by old versions; undefined if the member does not report it. */
  readonly historyBytes: number | undefined;
  /** Size of the database file, including free pages. */
  readonly fileBytes: number;
  /** Undefined if there is no quota. */
  readonly quotaBytes: number | undefined;
}

export function spaceOf({ status, metrics }: Pick<Snapshot, 'status' | 'metrics'>): Space {
  const quota = Number(status.dbSizeQuota ?? 0);
  return {
    usedBytes: Number(status.dbSizeInUse ?? 0),
    historyBytes: historyOf(metrics),
    fileBytes: Number(status.dbSize ?? 0),
    quotaBytes: quota > 0 ? quota : undefined,
  };
}

/** Returns the revision of the last compaction, or 0 if there has been none. */
export function compactedRevision({ metrics }: Snapshot): number {
  return Math.max(0, metrics.value('etcd_debugging_mvcc_compact_revision') ?? 0);
}

function historyOf(metrics: Metrics): number | undefined {
  return metrics.value('quorate_history_size_in_bytes');
}
