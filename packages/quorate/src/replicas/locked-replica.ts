/** Starts the replica of a locked data directory, in the application's thread or in a worker thread. */
import { invariant } from '@quorate/base';
import type { Replica } from '@quorate/fleet';
import { cloneableOptions, type OpenOptions } from '../options.ts';
import type { Platform, ReplicaContext } from './platform.ts';
import { settingsOf, startOwner } from './shared.ts';
import type { Settings } from './shared-protocol.ts';
import { ThreadReplica } from './thread/thread-replica.ts';

export type Starter = (context: ReplicaContext) => Promise<Replica>;

/**
 * Returns the function that starts the replica. Rejects with StartError if its code or `thread` is
 * unavailable, which a process that shares its directory must not learn only at a takeover.
 */
export async function replicaStarter(options: OpenOptions, platform: Platform): Promise<Starter> {
  const settings = options.shared === true ? settingsOf(options) : undefined;
  if (options.thread !== true) return starterInThisThread(options, settings, platform);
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
      memoryLimitBytes,
      startThread: (listener) => startThread(context.storage, startup, listener),
    });
  };
}

/** With `settings`, the replica also serves the other processes of a shared directory. */
export async function starterInThisThread(
  options: OpenOptions,
  settings: Settings | undefined,
  platform: Platform,
): Promise<Starter> {
  const start = await platform.loadReplica(options);
  return (context) =>
    settings === undefined ? start(options, context) : startOwner(options, settings, context, start);
}
