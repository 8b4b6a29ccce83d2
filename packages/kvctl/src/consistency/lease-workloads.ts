/** Clients that contend for one lock, and clients that attach keys to leases. */
import { sleep } from '@quorate/base';
import type { Caller, LeaseHistory, LockHold, Span } from '@quorate/checker';
import { type Client, Mutex, op, Session } from '@quorate/client';
import { type CheckContext, keyIn } from './context.ts';

/** Lease TTL in seconds. Two is the minimum that etcd grants by default. */
const leaseTtl = 2;
const lockTtl = 5;
const lockMaxMs = 10_000;
/** Maximum time to poll a key whose lease should have expired. */
const watchedMaxMs = 20_000;

/** A lock or lease client. `client` identifies it in the history. */
interface Owner {
  readonly client: number;
  readonly stop: AbortSignal;
}

/** Acquires the lock repeatedly, rotating through the endpoints, until stopped. */
export async function useLock(context: CheckContext, { client, stop }: Owner, holds: LockHold[]): Promise<void> {
  const { endpoints, clock, stepDelayMs } = context;
  const clients = endpoints.map((endpoint) => context.open(endpoint));
  for (let turn = client; !stop.aborted; turn += 1) {
    const by = { client, endpoint: endpoints[turn % endpoints.length]! };
    // After a failure, continue on the next endpoint. An abandoned lock expires with its lease.
    await holdOnce(context, { by, connection: clients[turn % endpoints.length]!, holds }).catch(() => {});
    await sleep(clock, stepDelayMs);
  }
}

async function holdOnce(
  context: CheckContext,
  { by, connection, holds }: { readonly by: Caller; readonly connection: Client; readonly holds: LockHold[] },
): Promise<void> {
  const session = await Session.open(connection, { ttl: lockTtl, timeoutMs: lockMaxMs });
  try {
    const mutex = new Mutex(session, keyIn(context, 'lock', ''));
    await mutex.lock({ timeoutMs: lockMaxMs });
    const fromRevision = mutex.header!.revision;
    await sleep(context.clock, context.random.below(context.stepDelayMs));
    const success = [op.put(keyIn(context, 'lock', 'ed'), String(by.client))];
    const { succeeded, header } = await connection.kv.txn({ compare: [mutex.isOwner()], success }, context.call);
    holds.push({ by, fromRevision, toRevision: succeeded ? header.revision : fromRevision });
    await mutex.unlock({ timeoutMs: lockMaxMs });
  } finally {
    await session.close({ timeoutMs: lockMaxMs }).catch(() => {});
  }
}

/** Repeatedly grants a lease and attaches a key to it, until stopped. */
export async function useLeases(context: CheckContext, { client, stop }: Owner, lives: LeaseHistory[]): Promise<void> {
  const { endpoints, clock, stepDelayMs } = context;
  const clients = endpoints.map((endpoint) => context.open(endpoint));
  for (let turn = client; !stop.aborted; turn += 1) {
    const by = { client, endpoint: endpoints[turn % endpoints.length]! };
    await liveOnce(context, { by, connection: clients[turn % endpoints.length]!, stop, turn, lives }).catch(() => {});
    await sleep(clock, stepDelayMs);
  }
}

interface LeaseRun {
  readonly by: Caller;
  readonly connection: Client;
  readonly stop: AbortSignal;
  readonly turn: number;
  readonly lives: LeaseHistory[];
}

/**
 * Records the life of one lease, which is renewed once and then either revoked or left to expire.
 */
async function liveOnce(context: CheckContext, { by, connection, stop, turn, lives }: LeaseRun): Promise<void> {
  const { clock, call, random } = context;
  const timed = async <T>(work: () => Promise<T>): Promise<[Span, T]> => {
    const invokeMs = clock.nowMs();
    const result = await work();
    return [{ invokeMs, returnMs: clock.nowMs() }, result];
  };
  const key = keyIn(context, 'lease/', `${by.client}.${turn}`);
  const [granted, { id, ttl }] = await timed(() => connection.lease.grant(leaseTtl, {}, call));
  const { header } = await connection.kv.put(key, '', { lease: id }, call);
  const renewals = [granted];
  const reads: LeaseHistory['reads'][number][] = [];
  const life = { by, ttlMs: ttl * 1_000, renewals, reads, term: header.raftTerm, revoked: undefined };
  const read = async (): Promise<boolean> => {
    const [
      span,
      {
        kvs,
        header: { raftTerm: term },
      },
    ] = await timed(() => connection.kv.get(key, {}, call));
    reads.push({ ...span, isThere: kvs.length > 0, term });
    return kvs.length > 0;
  };
  lives.push(life);
  const untilMs = clock.nowMs() + watchedMaxMs;
  const renewAtMs = clock.nowMs() + random.below(life.ttlMs);
  while (!stop.aborted && clock.nowMs() < untilMs && (await read())) {
    await sleep(clock, context.stepDelayMs);
    if (renewals.length > 1 || clock.nowMs() < renewAtMs) continue;
    const [renewed] = await timed(() => connection.lease.keepAliveOnce(id, call));
    renewals.push(renewed);
    if (random.below(2) === 0) continue;
    const [revoked] = await timed(() => connection.lease.revoke(id, { ...call, retry: 'always' }));
    lives[lives.indexOf(life)] = { ...life, revoked };
    await read();
    return;
  }
}
