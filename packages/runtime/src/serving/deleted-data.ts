/**
 * Warns when the data directory of a running member has been emptied. Linux keeps open files
 * accessible, so the member continues normally but loses its data when it exits.
 */
import { readdir } from 'node:fs/promises';
import { type Clock, isMacMetadata, type Meter, type Problems, type Timer } from '@quorate/base';
import { hasCode } from '../file-errors.ts';

const pollIntervalMs = 1_000;
const message = 'the data files of this member were deleted: it keeps serving, but will lose its data on exit';
const advice =
  'if the other members are healthy, replace this one; otherwise first back it up with kvctl snapshot save --allow-stale';
const metric = {
  name: 'quorate_files_deleted',
  help: 'Whether the data files of this member were deleted while it was running.',
};

export interface DeletedDataOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly problems: Problems;
}

/** Polls directories that are currently not empty. Returns a function that stops polling. */
export function watchDeletedData(directories: readonly string[], options: DeletedDataOptions): () => void {
  const { clock, meter, problems } = options;
  let isStopped = false;
  let timer: Timer;
  const check = async (): Promise<void> => {
    for (const path of directories) {
      const isDeleted = await isEmpty(path);
      meter.gauge({ ...metric, labels: { path } }).set(Number(isDeleted));
      const facts = { path, advice };
      problems.report(`files in ${path}`, isDeleted ? { level: 'error', message, facts } : undefined);
    }
    if (!isStopped) next();
  };
  const next = (): void => {
    timer = clock.after(pollIntervalMs, () => void check());
  };
  next();
  return () => {
    isStopped = true;
    timer.cancel();
  };
}

/** Treats a missing directory as empty, and an unreadable one as not empty. */
async function isEmpty(path: string): Promise<boolean> {
  try {
    return (await readdir(path)).every(isMacMetadata);
  } catch (error) {
    return hasCode(error, 'ENOENT');
  }
}
