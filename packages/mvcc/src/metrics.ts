/** Store metrics, with etcd's names. */
import { type Counter, exponentialBuckets, type Gauge, type Histogram, type Meter } from '@quorate/base';

/** Values that are read only when the metrics are collected. */
export interface ObservedValues {
  readonly currentRevision: number;
  readonly compactRevision: number;
  readonly keyCount: number;
  readonly historyBytes: number;
}

/** The metric handles of one store. */
export class StoreMetrics {
  readonly ranges: Counter;
  readonly puts: Counter;
  readonly deletes: Counter;
  readonly transactions: Counter;
  readonly compactedKeys: Counter;
  readonly compactionLast: Gauge;
  readonly compactionPauseMs: Histogram;
  readonly compactionTotalMs: Histogram;
  readonly hashSeconds: Histogram;
  /** Total size of the keys and values put since startup. */
  putBytes = 0;

  constructor(meter: Meter, observed: ObservedValues) {
    const counter = (name: string, help: string): Counter => meter.counter({ name, help });
    const observe = (name: string, help: string, read: () => number): void => meter.observedGauge({ name, help }, read);
    const rangesHelp = 'Ranges seen by this member.';
    const ranges = counter('etcd_mvcc_range_total', rangesHelp);
    const debuggingRanges = counter('etcd_debugging_mvcc_range_total', rangesHelp);
    // etcd exports this counter under both its current and its legacy name.
    this.ranges = {
      add: (amount) => {
        ranges.add(amount);
        debuggingRanges.add(amount);
      },
    };
    this.puts = counter('etcd_mvcc_put_total', 'Puts seen by this member.');
    this.deletes = counter('etcd_mvcc_delete_total', 'Deletes seen by this member.');
    this.transactions = counter('etcd_mvcc_txn_total', 'Transactions of more than one operation seen by this member.');
    this.compactedKeys = counter('etcd_debugging_mvcc_db_compaction_keys_total', 'Versions removed by compaction.');
    this.compactionLast = meter.gauge({
      name: 'etcd_debugging_mvcc_db_compaction_last',
      help: 'Unix time of the last finished compaction, in seconds.',
    });
    this.compactionPauseMs = meter.histogram(
      {
        name: 'etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds',
        help: 'Time for which one compaction batch blocked the event loop, in milliseconds.',
      },
      exponentialBuckets(1, 2, 13),
    );
    this.compactionTotalMs = meter.histogram(
      {
        name: 'etcd_debugging_mvcc_db_compaction_total_duration_milliseconds',
        help: 'Total duration of a compaction including pauses, in milliseconds.',
      },
      exponentialBuckets(100, 2, 14),
    );
    this.hashSeconds = meter.histogram(
      { name: 'etcd_mvcc_hash_rev_duration_seconds', help: 'Time taken to hash the key history, in seconds.' },
      exponentialBuckets(0.01, 2, 15),
    );
    observe('etcd_debugging_mvcc_keys_total', 'Number of live keys.', () => observed.keyCount);
    observe('etcd_debugging_mvcc_current_revision', 'Current revision.', () => observed.currentRevision);
    observe('etcd_debugging_mvcc_compact_revision', 'Last compact revision.', () => observed.compactRevision);
    observe(
      'quorate_history_size_in_bytes',
      'Size of superseded versions and tombstones, in bytes.',
      () => observed.historyBytes,
    );
    observe(
      'etcd_debugging_mvcc_total_put_size_in_bytes',
      'Total size of the keys and values put, in bytes.',
      () => this.putBytes,
    );
  }
}
