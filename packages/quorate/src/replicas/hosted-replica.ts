/** Starts the replica in a member's thread. */
import type { Replica } from '@quorate/fleet';
import { startInThisThread } from './locked-replica.ts';
import type { ExclusiveStorage, Platform, ThreadStartup } from './platform.ts';
import { type ApplicationPort, type HostContext, ThreadHost } from './thread/thread-host.ts';

/** The main function of a member's thread. `platform` opens the directory that the application has locked. */
export function hostReplica(platform: Platform, startup: ThreadStartup, port: ApplicationPort): ThreadHost {
  const { options, settings, hasLogger, isLeaving, isTakeover = false } = startup;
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
      isTakeover,
      onRejected: context.onFatal,
    });
  };
  return new ThreadHost({ clock: platform.clock, port, hasLogger, start, release: async () => opened?.release() });
}
