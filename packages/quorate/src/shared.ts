/** Implements `shared: true` on Node.js, with the lock and the socket of a real data directory. */
import { resolve } from 'node:path';
import { geteuid } from 'node:process';
import { ownerChannel } from '@quorate/client/internal';
import { nodeClock, SharedDataDir } from '@quorate/runtime';
import { type Settings, type SharedDirectory, SharedReplica } from '@quorate/server';
import type { ReplicaContext } from './embedded-member.ts';
import { type DurableOptions, memberConfigOf } from './options.ts';
import { startReplica } from './start-replica.ts';

/** A process that differs in these could not run the member, or would lock the others out. */
const requiredSettings = ['name', 'cluster', 'the user id'];

/** Becomes the owner of the directory, or attaches to the process that is. */
export async function startShared(
  options: DurableOptions,
  context: Omit<ReplicaContext, 'directory'>,
): Promise<SharedReplica> {
  const { logs, stop, broken, onFatal } = context;
  const { logger, notices } = logs;
  const settings = settingsOf(options);
  const dataDir = await SharedDataDir.open(resolve(options.dataDir), nodeClock);
  const { socket } = dataDir;
  const directory: SharedDirectory = {
    dial: async () => ((await socket.exists()) ? ownerChannel(socket.address) : undefined),
    tryLock: async () => {
      const locked = await dataDir.tryLock();
      if (locked === undefined) return undefined;
      return {
        listen: (methods) => socket.listen(methods, logger),
        start: (stop) => startReplica(options, { ...context, directory: locked, stop }),
        release: () => locked.release(),
      };
    },
    checkOwner: () => dataDir.checkOwner(),
    close: () => socket.close(),
  };
  const reporting = { logger, notices, broken, onFatal };
  return SharedReplica.start({ ...reporting, clock: nodeClock, directory, settings, requiredSettings }, stop);
}

/** Lists the options that configure the member rather than one handle. None contains a secret. */
function settingsOf(options: DurableOptions): Settings {
  const { dataDir, shared, inMemory, signal, timeoutMs, logger, meter, onFatal, cluster, tuning, ...member } = options;
  const nested = (prefix: string, values: object = {}): [string, unknown][] =>
    Object.entries(values).map(([name, value]) => [`${prefix}.${name}`, value]);
  const entries = [
    ...Object.entries({ ...member, name: memberConfigOf(options).name, 'the user id': geteuid?.() }),
    ...nested('cluster', cluster),
    ...nested('tuning', tuning),
  ].filter(([, value]) => value !== undefined);
  const settings = Object.fromEntries(entries.map(([name, value]) => [name, JSON.stringify(value)]));
  return cluster === undefined ? settings : { ...settings, cluster: 'set' };
}
