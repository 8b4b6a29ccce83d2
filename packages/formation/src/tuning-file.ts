/**
 * The `tuning` file, in which a data directory remembers its compaction setting, quota and request
 * limits, so that a script that opens it without them cannot harm the store.
 *
 * Invariants:
 * - Only the holder of the directory's lock reads or writes the file.
 * - It is written only after a member has started, so a failed startup leaves it unchanged.
 * - It is replaced atomically: after a crash or a failed write, it has the old or the new settings.
 * - A setting that the library was given stays until a program is given another value for it,
 *   except that kvd removes the default retention.
 */
import { CorruptionError, type Disk, StorageError } from '@quorate/base';
import { type MemberConfig, memberDefaults } from '@quorate/server';
import { readText, replaceFile } from './discovery-file.ts';

const limitNames = ['quotaBackendBytes', 'maxTxnOps', 'maxRequestBytes'] as const;

/** The names of the settings that a directory remembers. */
export const rememberedNames: readonly ['autoCompaction', ...typeof limitNames] = ['autoCompaction', ...limitNames];

export interface TuningRecord {
  /** The program whose defaults apply to the directory. */
  readonly program: 'kvd' | 'library';
  /** Values of the `tuning` option of `open`, which validates them. Unknown ones are preserved. */
  readonly tuning: Readonly<Record<string, unknown>>;
}

const fileName = 'tuning';

/** Returns undefined if the directory remembers nothing. Rejects with StorageError or CorruptionError. */
export async function readTuningFile(disk: Disk): Promise<TuningRecord | undefined> {
  const text = await readText(disk, fileName).catch((error: Error) => {
    throw new StorageError('data-dir', 'read', error.message, { file: fileName }, error);
  });
  if (text === undefined) return undefined;
  let record: Partial<TuningRecord> | null;
  try {
    record = JSON.parse(text, (_name, value) =>
      value === 'Infinity' || value === '-Infinity' ? Number(value) : value,
    );
  } catch {
    throw corruptTuningError('it is not JSON');
  }
  const { program, tuning } = record ?? {};
  if ((program !== 'kvd' && program !== 'library') || typeof tuning !== 'object' || !tuning || Array.isArray(tuning))
    throw corruptTuningError('its fields are missing or invalid');
  return { program, tuning };
}

/** Durably replaces `stored` with `record`, unless they are equal. Rejects with StorageError. */
export async function updateTuningFile(
  disk: Disk,
  stored: TuningRecord | undefined,
  record: TuningRecord,
): Promise<void> {
  const text = format(record);
  if (stored !== undefined && format(stored) === text) return;
  await replaceFile(disk, fileName, text).catch((error: Error) => {
    throw new StorageError('data-dir', 'write', error.message, { file: fileName }, error);
  });
}

/**
 * Records the limits of kvd, which itself follows only its flags, as etcd does. Its retention is not
 * recorded, because `open` would also compact a nearly full store, which kvd does not.
 *
 * In a directory of the library, it keeps the application's settings, so that an inspection does not
 * turn off compaction. It forgets only the default retention, which the history may now outgrow.
 */
export async function recordKvdTuning(disk: Disk, config: MemberConfig): Promise<void> {
  const stored = await readTuningFile(disk);
  const base: TuningRecord =
    stored?.program === 'library' ? stored : { program: 'kvd', tuning: { autoCompaction: false } };
  const given = limitNames.filter((name) => config[name] !== memberDefaults[name]);
  const tuning = { ...base.tuning, ...Object.fromEntries(given.map((name) => [name, config[name]])) };
  if (tuning['autoCompaction'] === true) delete tuning['autoCompaction'];
  await updateTuningFile(disk, stored, { ...base, tuning });
}

/** Returns the error for a file whose settings are unknown. Guessing them could discard history. */
export function corruptTuningError(problem: string): CorruptionError {
  const advice = `delete that file, then start the application with the ${rememberedNames.join(', ')} that it needs`;
  return new CorruptionError('data-dir', `the file "${fileName}" is corrupt, because ${problem}; ${advice}`, {
    file: fileName,
  });
}

function format({ program, tuning }: TuningRecord): string {
  // JSON would turn an infinite limit into null.
  const replacer = (_name: string, value: unknown): unknown =>
    typeof value === 'number' && !Number.isFinite(value) ? String(value) : value;
  return `${JSON.stringify({ program, tuning }, replacer)}\n`;
}
