/** Runs the clients of `check consistency`, and collects their observations. */
import { checkClusters, History, type LeaseHistory, type LockHold, type Run } from '@quorate/checker';
import type { KeyValue } from '@quorate/proto';
import { runLoad } from '../write-load.ts';
import { type CheckContext, keyIn, nameOf } from './context.ts';
import { KvWorkload } from './kv-workload.ts';
import { useLeases, useLock } from './lease-workloads.ts';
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
export async function observe(context: CheckContext, firstRevision: number, load: Load): Promise<Run> {
  const { clock } = context;
  const calls = new History();
  const callers = new KvWorkload(context, { history: calls, count: callerCount });
  const shortMs = Math.max(load.durationMs / shortWatches, shortMinMs);
  const watchers = new Watchers(context, { firstRevision, shortMs });
  const holds: LockHold[] = [];
  const leases: LeaseHistory[] = [];
  const stop = new AbortController();
  const owner = (index: number): { client: number; stop: AbortSignal } => ({
    client: callerCount + index,
    stop: stop.signal,
  });
  const owners = [
    ...Array.from({ length: lockerCount }, (_, i) => useLock(context, owner(i), holds)),
    ...Array.from({ length: leaserCount }, (_, i) => useLeases(context, owner(lockerCount + i), leases)),
  ];
  const { perSecond, durationMs, signal, onCall } = load;
  const plan = { perSecond, durationMs };
  const write = (client: number): Promise<void> => callers.callAny(client);
  await runLoad({ clock, connections: callerCount, plan, write, signal, onWrite: onCall }, String);
  stop.abort();
  await Promise.all(owners);
  await callers.callLast();
  const lastRevision = calls.completed().reduce((last, { result }) => Math.max(last, result.revision), 0);
  // With several clusters, the check has already failed, and some watches would never get the last write.
  const isOneCluster = checkClusters(calls.completed()).length === 0;
  const late = await watchers.finish(isOneCluster ? lastRevision : 0);
  const kvs = await stored(context);
  return { calls, firstRevision, watches: watchers.logs, holds, leases, end: { lastRevision, kvs, late } };
}

/** Reads the final keys, or returns undefined if no member responds. */
async function stored(context: CheckContext): Promise<KeyValue[] | undefined> {
  const client = context.open();
  try {
    const { kvs } = await client.kv.get(keyIn(context, 'key/', ''), { prefix: true }, context.call);
    return kvs.map((kv) => ({ ...kv, key: Buffer.from(nameOf(context, kv.key), 'latin1') }));
  } catch {
    return undefined;
  }
}
