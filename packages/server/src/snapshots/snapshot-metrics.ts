/** Metrics for reading, saving and installing snapshots, under etcd's names. */
import { type Clock, exponentialBuckets, type Gauge, type Histogram, type Meter } from '@quorate/base';

/** Returns the histogram that backups and snapshots for other members share. */
export function backendSnapshotDuration(meter: Meter): Histogram {
  const help = 'Time taken to stream the store to a backup client or another member.';
  return meter.histogram(
    { name: 'etcd_disk_backend_snapshot_duration_seconds', help },
    exponentialBuckets(0.01, 2, 17),
  );
}

export class SnapshotMetrics {
  readonly #clock: Pick<Clock, 'nowMs'>;
  readonly #save: Histogram;
  readonly #fsync: Histogram;
  readonly #applying: Gauge;

  constructor(clock: Pick<Clock, 'nowMs'>, meter: Meter) {
    this.#clock = clock;
    this.#save = meter.histogram(
      {
        name: 'etcd_snap_db_save_total_duration_seconds',
        help: 'Time taken to receive a snapshot and make it durable.',
      },
      exponentialBuckets(0.1, 2, 10),
    );
    this.#fsync = meter.histogram(
      {
        name: 'etcd_snap_db_fsync_duration_seconds',
        help: 'Time taken by the final commit and fsync of a received snapshot.',
      },
      exponentialBuckets(0.001, 2, 14),
    );
    this.#applying = meter.gauge({
      name: 'etcd_server_snapshot_apply_in_progress_total',
      help: '1 while a received snapshot is being installed, otherwise 0.',
    });
  }

  /** Runs `save` and records its duration if it succeeds. */
  saving<T>(save: () => Promise<T>): Promise<T> {
    return this.#timed(this.#save, save);
  }

  /** Runs `sync` and records its duration if it succeeds. */
  syncing(sync: () => Promise<void>): Promise<void> {
    return this.#timed(this.#fsync, sync);
  }

  async applying(apply: () => Promise<void>): Promise<void> {
    this.#applying.set(1);
    try {
      await apply();
    } finally {
      this.#applying.set(0);
    }
  }

  async #timed<T>(histogram: Histogram, run: () => Promise<T>): Promise<T> {
    const startedMs = this.#clock.nowMs();
    const result = await run();
    histogram.observe((this.#clock.nowMs() - startedMs) / 1_000);
    return result;
  }
}
