/** Runs the clients of `check consistency`, and collects their observations. */
import { History, type Hold, type LeaseLife, type Run } from '@quorate/checker';
import type { KeyValue } from '@quorate/proto';
import { runLoad } from '../write-load.ts';
import { Callers } from './callers.ts';
import { useLeases, useLock } from './owners.ts';
import { keyIn, nameOf, type Scene } from './scene.ts';
import { Watchers } from './watchers.ts';

export interface Load {
  readonly perSecond: number;
  readonly durationMs: number;
  /** Stops new calls when aborted. */
  readonly signal: AbortSignal;
  readonly onCall: (done: number) => void;
}

/** Number of key-value clients, in addition to the lock and lease clients. */
const callerCount = 10;
const lockerCount = 3;
const leaserCount = 2;
/** Number of short watches per endpoint, kept low so that each can be compared with every write. */
const shortWatches = 20;
const shortMinMs = 2_000;

/** Runs the workload. `firstRevision` is the first revision after the prefix was found empty. */
export async function observe(scene: Scene, firstRevision: number, load: Load): Promise<Run> {
  const { clock } = scene;
  const calls = new History();
  const callers = new Callers(scene, { history: calls, count: callerCount });
  const shortMs = Math.max(load.durationMs / shortWatches, shortMinMs);
  const watchers = new Watchers(scene, { firstRevision, shortMs });
  const holds: Hold[] = [];
  const leases: LeaseLife[] = [];
  const stop = new AbortController();
  const owner = (place: number): { client: number; stop: AbortSignal } => ({
    client: callerCount + place,
    stop: stop.signal,
  });
  const owners = [
    ...Array.from({ length: lockerCount }, (_, i) => useLock(scene, owner(i), holds)),
    ...Array.from({ length: leaserCount }, (_, i) => useLeases(scene, owner(lockerCount + i), leases)),
  ];
  const { perSecond, durationMs, signal, onCall } = load;
  const plan = { perSecond, durationMs };
  const write = (client: number): Promise<void> => callers.callAny(client);
  await runLoad({ clock, connections: callerCount, plan, write, signal, onWrite: onCall }, String);
  stop.abort();
  await Promise.all(owners);
  await callers.callLast();
  const lastRevision = calls.answered().reduce((last, { answer }) => Math.max(last, answer.revision), 0);
  const late = await watchers.finish(lastRevision);
  const kvs = await stored(scene);
  return { calls, firstRevision, watches: watchers.logs, holds, leases, end: { lastRevision, kvs, late } };
}

/** Reads the final keys, or returns undefined if no member responds. */
async function stored(scene: Scene): Promise<KeyValue[] | undefined> {
  const client = scene.open();
  try {
    const { kvs } = await client.kv.get(keyIn(scene, 'key/', ''), { prefix: true }, scene.call);
    return kvs.map((kv) => ({ ...kv, key: Buffer.from(nameOf(scene, kv.key), 'latin1') }));
  } catch {
    return undefined;
  }
}
