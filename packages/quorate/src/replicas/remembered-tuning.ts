/**
 * Starts a replica with the settings that its data directory remembers.
 *
 * Invariants:
 * - Each setting has the value that `open` was given, else the remembered one, else its default.
 * - The given values are durable before `open` resolves, and before another process can attach,
 *   unless the disk is full.
 * - The default retention is applied and remembered only if the history already fits it.
 */
import { type Disk, isDiskFull } from '@quorate/base';
import type { Replica } from '@quorate/fleet';
import {
  corruptTuningError,
  readTuningFile,
  rememberedNames,
  type TuningRecord,
  updateTuningFile,
} from '@quorate/formation';
import type { Member } from '@quorate/server';
import { type OpenOptions, parseTuning, type Tuning } from '../options.ts';
import type { ReplicaContext } from './platform.ts';
import { startReplica } from './start-replica.ts';

/** The options that a replica runs with, and the function that starts it. */
export interface ReplicaPlan {
  readonly options: OpenOptions;
  readonly start: (context: ReplicaContext) => Promise<Replica>;
}

/** Reads the settings of a locked directory. Rejects with StorageError or CorruptionError. */
export async function planWithRememberedTuning(
  given: OpenOptions,
  disk: Disk,
  { logs }: ReplicaContext,
): Promise<ReplicaPlan> {
  const stored = await readTuningFile(disk);
  const own = rememberedPartOf(given.tuning ?? {});
  const options = { ...given, tuning: { ...given.tuning, ...parseRemembered(stored), ...own } };
  const followsKvd = stored?.program === 'kvd' && own.autoCompaction === undefined;
  const start = async (context: ReplicaContext): Promise<Replica> => {
    const { platform } = context;
    let member: Member | undefined;
    const onMemberStarted = (started: Member): void => {
      member = started;
      platform.onMemberStarted?.(started);
    };
    const replica = await startReplica(options, { ...context, platform: { ...platform, onMemberStarted } });
    const keepsFoundHistory = member?.keepsFoundHistory() === true;
    const tuning = { ...(keepsFoundHistory ? {} : { autoCompaction: true }), ...stored?.tuning, ...own };
    try {
      await updateTuningFile(disk, stored, { program: followsKvd ? 'kvd' : 'library', tuning });
    } catch (error) {
      if (!isDiskFull(error)) {
        await replica.close();
        throw error;
      }
      // The application must be able to read, and to delete keys to free space.
      logs.notices.warn(
        'the disk is full, so the data directory cannot remember its tuning; free space, and restart the application before you run a script',
      );
    }
    if (keepsFoundHistory)
      logs.notices.warn(
        'the store has more history than the default retention allows, and keeps it until the quota is reached; set tuning.autoCompaction to true to compact it, or to your retention',
      );
    if (followsKvd && options.tuning.autoCompaction === false)
      logs.notices.warn(
        'the store keeps all history, because kvd has used it; set tuning.autoCompaction to true to compact it, or to false to confirm',
      );
    return replica;
  };
  return { options, start };
}

/** Returns the settings that are set, of those that a directory remembers. */
export function rememberedPartOf(tuning: Tuning): Tuning {
  const names = rememberedNames.filter((name) => tuning[name] !== undefined);
  return Object.fromEntries(names.map((name) => [name, tuning[name]]));
}

function parseRemembered(stored: TuningRecord | undefined): Tuning {
  try {
    return parseTuning(rememberedPartOf(stored?.tuning ?? {}));
  } catch (error) {
    throw corruptTuningError((error as Error).message);
  }
}
