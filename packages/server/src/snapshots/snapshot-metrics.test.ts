import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { CountingMeter } from '../testing/counting-meter.ts';
import { SnapshotMetrics } from './snapshot-metrics.ts';

test('sets the in-progress gauge during installation and clears it even on failure', async () => {
  const meter = new CountingMeter();
  const metrics = new SnapshotMetrics(new ManualClock(), meter);
  const shown = (): number | undefined => meter.value('etcd_server_snapshot_apply_in_progress_total');
  const during: unknown[] = [];
  await metrics.applying(async () => void during.push(shown()));
  during.push(shown());
  const failing = metrics.applying(() => Promise.reject(new Error('no')));
  during.push(shown());
  await expect(failing).rejects.toThrow('no');
  expect([...during, shown()]).toEqual([1, 0, 1, 0]);
});

test('records save and fsync durations only on success', async () => {
  const meter = new CountingMeter();
  const metrics = new SnapshotMetrics(new ManualClock(), meter);
  await metrics.saving(() => metrics.syncing(() => Promise.resolve()));
  await expect(metrics.saving(() => metrics.syncing(() => Promise.reject(new Error('no'))))).rejects.toThrow('no');
  expect(meter.value('etcd_snap_db_save_total_duration_seconds')).toBe(1);
  expect(meter.value('etcd_snap_db_fsync_duration_seconds')).toBe(1);
});
