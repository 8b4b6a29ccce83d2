/** Starts the replica of a locked data directory, in the application's thread or in a worker thread. */
import { invariant } from '@quorate/base';
import type { Replica } from '@quorate/fleet';
import { cloneableOptions, type OpenOptions } from '../options.ts';
import type { Platform, ReplicaContext } from './platform.ts';
import { planWithRememberedTuning, type ReplicaPlan } from './remembered-tuning.ts';
import { settingsOf, startOwner } from './shared.ts';
import type { Settings } from './shared-protocol.ts';
import { startReplica } from './start-replica.ts';
import { ThreadReplica } from './thread/thread-replica.ts';

/**
 * Returns the function that starts the replica. Throws StartError if `thread` is unavailable, which
 * a process that shares its directory must not learn only at a takeover.
 */
export function replicaStarter(
  options: OpenOptions,
  platform: Platform,
): (context: ReplicaContext) => Promise<Replica> {
  const settings = options.shared === true ? settingsOf(options) : undefined;
  if (options.thread !== true) return (context) => startInThisThread(options, settings, context);
  invariant(platform.prepareThread !== undefined, 'this platform has no threads');
  const startThread = platform.prepareThread();
  const memoryLimitBytes = platform.memoryLimitBytes?.(options);
  const given = { options: cloneableOptions(options), settings, hasLogger: options.logger !== undefined };
  return (context) => {
    const { isLeaving = false, isTakeover = false } = context;
    const startup = { ...given, memoryLimitBytes, isLeaving, isTakeover };
    return ThreadReplica.start({
      ...context,
      clock: platform.clock,
      tableSource: context.storage.tableSource,
      memoryLimitBytes,
      startThread: (listener) => startThread(context.storage, startup, listener),
    });
  };
}

/** With `settings`, the replica also serves the other processes of a shared directory. */
export function startInThisThread(
  options: OpenOptions,
  settings: Settings | undefined,
  context: ReplicaContext,
): Promise<Replica> {
  const run = (plan: ReplicaPlan): Promise<Replica> =>
    settings === undefined ? plan.start(context) : startOwner(plan, settings, context);
  const { disk } = context.storage;
  if (disk === undefined) return run({ options, start: (own) => startReplica(options, own) });
  return planWithRememberedTuning(options, disk, context).then(run);
}
