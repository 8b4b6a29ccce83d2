/** The `table` format, for reports that have columns. */
import { box } from './box.ts';
import { backupRows, fileHashRows, hashRows, healthRows, snapshotRows, statusRows } from './columns.ts';
import { jobRows, queueRows } from './queue.ts';
import type { Output, Printer } from './reports.ts';
import { settingRows, standbyRows } from './standby.ts';
import { overviewTables } from './standby-overview.ts';

export function tablePrinter(output: Output): Printer {
  return {
    endpointHealth: (list) => output.out(box(healthRows(list))),
    endpointStatus: (list) => output.out(box(statusRows(list))),
    endpointHashKv: (list) => output.out(box(hashRows(list))),
    snapshotStatus: (status) => output.out(box(snapshotRows(status))),
    fileHashKv: (hash) => output.out(box(fileHashRows(hash))),
    backupParts: (parts) => output.out(box(backupRows(parts))),
    queueStatus: (queues) => output.out(box(queueRows(queues))),
    queueJobs: (jobs) => output.out(box(jobRows(jobs))),
    standbyStatus: (status, { nowMs }) => output.out(box(standbyRows(status, nowMs))),
    standbyOverview: (overview, { nowMs }) => output.out(overviewTables(overview, nowMs).map(box).join('')),
    standbySettings: (settings) => output.out(box(settingRows(settings))),
  };
}
