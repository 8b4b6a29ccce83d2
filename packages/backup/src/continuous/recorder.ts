/**
 * Keeps a backup directory up to date (`backup run`). It continues the newest series for as long
 * as the cluster continues that history. Otherwise it starts the next series, with its own full
 * backup: after a compaction, a restore, or a switch to another cluster.
 */
import { BackupError, orBackupError } from '../backup-error.ts';
import { accessPartName, listAccessFiles } from './access-files.ts';
import { listSeries } from './catalog.ts';
import { fullPartName } from './file-names.ts';
import { endOf } from './recorded-changes.ts';
import type { RecorderOptions } from './recorder-options.ts';
import { applyRetention } from './retention.ts';
import { SeriesRecorder, type SeriesStart } from './series-recorder.ts';

/**
 * Records until `signal` is aborted, or once. Resolves to the last revision, or 0 if there is
 * none, when everything is durable. Rejects if the disk fails or the cluster rejects a request.
 */
export async function record(options: RecorderOptions): Promise<number> {
  // If the disk is full, nothing can be written before space is freed.
  await options.disk.remove(fullPartName);
  await options.disk.remove(accessPartName);
  await applyRetention(options);
  let start = await resumeSeries(options);
  let lastRevision = 0;
  for (;;) {
    try {
      start ??= await nextSeries(options);
    } catch (error) {
      if (options.isOnce || !options.signal.aborted || error !== options.signal.reason) throw error;
      return lastRevision;
    }
    const { revision, reason } = await new SeriesRecorder(options, start).run();
    if (reason === undefined) return revision;
    options.onEvent({ kind: 'broken', reason });
    lastRevision = revision;
    start = undefined;
  }
}

/** Finds the end of the newest series. Undefined if there is none that could continue. */
async function resumeSeries({ disk, onEvent }: RecorderOptions): Promise<SeriesStart | undefined> {
  const series = (await listSeries(disk)).at(-1);
  const file = series?.changes.at(-1);
  if (series === undefined || file === undefined) return undefined;
  const end = await orBackupError(endOf(disk, file));
  if (end instanceof BackupError) {
    onEvent({ kind: 'broken', reason: 'corrupt' });
    return undefined;
  }
  return {
    series: series.number,
    clusterId: end.clusterId,
    revision: end.revision,
    timeMs: end.timeMs,
    isNew: false,
    // A file with an unreadable tail is left as it is.
    appendTo: end.unreadableBytes > 0 ? undefined : file,
    lastFullMs: series.fulls.at(-1)?.timeMs,
  };
}

/** Starts the next series at the current revision of the cluster. */
async function nextSeries({ disk, cluster, clock, signal }: RecorderOptions): Promise<SeriesStart> {
  const { clusterId, revision } = (await cluster.kv.get('\0', { keysOnly: true }, { signal })).header;
  // Access files can outlast their series, because releases up to 0.17.0 do not delete them.
  const used = [(await listSeries(disk)).at(-1)?.number, (await listAccessFiles(disk)).at(-1)?.series];
  const series = Math.max(...used.map((number) => number ?? 0)) + 1;
  return {
    series,
    clusterId,
    revision,
    timeMs: clock.wallMs(),
    isNew: true,
    appendTo: undefined,
    lastFullMs: undefined,
  };
}
