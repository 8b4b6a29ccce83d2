/** Starts the replica of a locked data directory, in the application's thread or in a worker thread. */
import { invariant } from '@quorate/base';
import type { Replica } from '@quorate/fleet';
import { cloneableOptions, type OpenOptions } from '../options.ts';
import type { ReplicaContext } from './embedded-member.ts';
import type { ExclusiveStorage, Platform, ThreadStartup } from './platform.ts';
import { settingsOf, startOwner } from './shared.ts';
import type { Settings } from './shared-protocol.ts';
import { startReplica } from './start-replica.ts';
import { type ApplicationPort, type HostContext, ThreadHost } from './thread/thread-host.ts';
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
    const startup = { ...given, memoryLimitBytes, isLeaving: context.isLeaving === true };
    return ThreadReplica.start({
      ...context,
      clock: platform.clock,
      memoryLimitBytes,
      startThread: (listener) => startThread(context.storage, startup, listener),
    });
  };
}

/** The main function of a member's thread. `platform` opens the directory that the application has locked. */
export function hostReplica(platform: Platform, startup: ThreadStartup, port: ApplicationPort): ThreadHost {
  const { options, settings, hasLogger, isLeaving } = startup;
  let opened: ExclusiveStorage | undefined;
  const start = async ({ applicationStallMs, ...context }: HostContext): Promise<Replica> => {
    const own = await platform.openStorage(options);
    opened = own;
    const createRuntime: typeof own.createRuntime = async (...given) => ({
      ...(await own.createRuntime(...given)),
      applicationStallMs,
    });
    const storage = { ...own, createRuntime };
    return startInThisThread(options, settings, {
      ...context,
      platform,
      storage,
      isLeaving,
      onRejected: context.onFatal,
    });
  };
  return new ThreadHost({ clock: platform.clock, port, hasLogger, start, release: async () => opened?.release() });
}

function startInThisThread(
  options: OpenOptions,
  settings: Settings | undefined,
  context: ReplicaContext,
): Promise<Replica> {
  return settings === undefined ? startReplica(options, context) : startOwner(options, settings, context);
}
