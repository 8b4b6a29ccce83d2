/** Implements `shared: true`: compares the processes' options and starts the owner's replica. */
import nodeProcess from 'node:process';
import type { Replica } from '@quorate/fleet';
import { rememberedNames } from '@quorate/formation';
import { type DurableOptions, memberConfigOf } from '../options.ts';
import { DirectoryOwner } from './directory-owner.ts';
import type { ReplicaContext } from './platform.ts';
import { type ReplicaPlan, rememberedPartOf } from './remembered-tuning.ts';
import { impliedSettings, type Settings } from './shared-protocol.ts';
import { SharedReplica } from './shared-replica.ts';

/** A process that differs in these could not run the member, or would lock the others out. */
const requiredSettings = ['name', 'cluster', 'the user id'];
const secretSettings = ['cluster.token'];

/** Becomes the owner of the directory, or attaches to the process that is. */
export async function startShared(
  options: DurableOptions,
  context: Omit<ReplicaContext, 'storage'>,
  start: (context: ReplicaContext) => Promise<Replica>,
): Promise<SharedReplica> {
  const { platform, logs, stop, broken, onFatal, onWait } = context;
  const { logger, notices } = logs;
  const settings = settingsOf(options);
  const directory = await platform.shareStorage(
    options,
    logs,
    (storage) => (stop, isLeaving, isTakeover) => start({ ...context, storage, stop, isLeaving, isTakeover }),
  );
  const reporting = { logger, notices, broken, onFatal, onWait };
  const comparison = { settings, requiredSettings, secretSettings };
  return SharedReplica.start({ ...reporting, ...comparison, clock: platform.clock, directory }, stop);
}

/** Starts the replica of a directory that this process has locked, and serves it to the others. */
export function startOwner(
  { options, start }: ReplicaPlan,
  settings: Settings,
  context: ReplicaContext,
): Promise<Replica> {
  const { platform, storage, logs, broken, isLeaving = false } = context;
  const inEffect = Object.entries({ ...settings, ...settingsIn('tuning.', rememberedPartOf(options.tuning ?? {})) });
  return DirectoryOwner.start({
    clock: platform.clock,
    settings: Object.fromEntries(inEffect.filter(([name, value]) => value !== impliedSettings[name])),
    rememberedSettings: rememberedNames.map((name) => `tuning.${name}`),
    broken,
    isLeaving,
    watchLoop: () => (options.thread === true ? undefined : platform.watchOwnerLoop?.(logs.notices)),
    listen: (methods) => storage.listen!(methods, logs),
    startReplica: (isLeavingNow, onOwnerWait, hasSuccessor) => {
      const onWait: ReplicaContext['onWait'] = (obstacle) => {
        context.onWait(obstacle);
        onOwnerWait(obstacle);
      };
      return start({ ...context, isLeaving: isLeavingNow, onWait, hasSuccessor });
    },
  });
}

/** Lists the options that configure the member rather than one handle. */
export function settingsOf(options: DurableOptions): Settings {
  const { dataDir, shared, inMemory, signal, timeoutMs, logger, meter, onFatal, cluster, tuning, ...member } = options;
  const settings = {
    ...settingsIn('', { ...member, name: memberConfigOf(options).name, 'the user id': nodeProcess.geteuid?.() }),
    ...settingsIn('cluster.', cluster),
    ...settingsIn('tuning.', tuning),
  };
  return cluster === undefined ? settings : { ...settings, cluster: 'set' };
}

function settingsIn(prefix: string, values: object = {}): Settings {
  const entries = Object.entries(values).filter(([, value]) => value !== undefined);
  return Object.fromEntries(entries.map(([name, value]) => [prefix + name, JSON.stringify(value)]));
}
