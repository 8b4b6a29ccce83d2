/**
 * Downloads a snapshot that contains every write that was acknowledged before the download began.
 * The Snapshot RPC alone, in etcd too, sends whatever its member has applied, even without a leader.
 */
import type { Clock } from '@quorate/base';
import type { KvError, SnapshotResponse } from '@quorate/proto';
import type { CallOptions } from '../calls/call-options.ts';
import { isUnavailable, lacksQuorum } from '../calls/call-retry.ts';
import { isTransient } from '../common/error-kinds.ts';
import { kvCodeOf, RpcError } from '../common/errors.ts';
import type { Kv } from '../kv/kv.ts';
import type { Maintenance } from './maintenance.ts';

/** Options of a backup. */
export interface BackupOptions extends CallOptions {
  /**
   * Saves the member's data even if it may lack acknowledged writes, as on a learner or without a
   * quorum. Default: false.
   */
  readonly allowStale?: boolean | undefined;
}

export interface SnapshotOptions extends BackupOptions {
  /** The candidates, unless `endpoint` is set. */
  readonly endpoints: readonly string[];
  /** Timeout for a member to show that it is caught up. Default: `timeoutMs`. */
  readonly confirmTimeoutMs?: number | undefined;
}

interface Source {
  readonly clock: Clock;
  readonly kv: Kv;
  readonly maintenance: Maintenance;
}

/** A member is reachable, but cannot show that it has every acknowledged write. */
export class StaleMemberError extends RpcError {
  /** The explanation, without the name of the option that overrides the check. */
  readonly reason: string;

  constructor(endpoint: string, cause: KvError | RpcError) {
    const why = isLearner(cause) ? 'is a learner' : 'has no quorum or is lagging';
    const reason = `the member ${why}, so its snapshot may lack acknowledged writes`;
    const explanation = `${reason}; use another member, or pass allowStale: true to save it anyway`;
    const details = cause instanceof RpcError ? cause.details : cause.message;
    super({ status: cause.status, details, endpoint, sent: true, explanation }, { cause });
    this.reason = reason;
  }
}

/** Maximum attempts to start the download. */
const attemptsMax = 3;

/** Streams the snapshot of a member that is caught up. Throws StaleMemberError if none is. */
export async function* currentSnapshot(
  source: Source,
  { allowStale, endpoints, confirmTimeoutMs, ...call }: SnapshotOptions,
): AsyncGenerator<SnapshotResponse, void, undefined> {
  if (allowStale === true) return yield* source.maintenance.snapshot(call);
  const candidates = call.endpoint === undefined ? endpoints : [call.endpoint];
  const startMs = source.clock.nowMs();
  const remainingMs = (): number | undefined =>
    call.timeoutMs && Math.max(call.timeoutMs - (source.clock.nowMs() - startMs), 1);
  for (let attempt = 1; ; attempt++) {
    const endpoint = await firstCaughtUp(source, candidates, { ...call, timeoutMs: confirmTimeoutMs ?? remainingMs() });
    // One endpoint can lead to several members, as a balancer or a spare does, so a retry must repeat the read.
    const chunks = source.maintenance.snapshot({ ...call, endpoint, timeoutMs: remainingMs(), retry: 'never' });
    let hasBegun = false;
    try {
      for await (const chunk of chunks) {
        hasBegun = true;
        yield chunk;
      }
      return;
    } catch (error) {
      if (hasBegun || !isUnavailable(error) || call.retry === 'never' || attempt === attemptsMax) throw error;
    }
  }
}

/**
 * Returns the first endpoint to serve a linearizable read, after which its member has applied every
 * committed entry. Unlike a member's view of the leader, the read waits out an election, fails on a
 * member that has not noticed its isolation yet, and succeeds during an alarm.
 */
async function firstCaughtUp({ kv }: Source, endpoints: readonly string[], call: CallOptions): Promise<string> {
  const done = new AbortController();
  const signal = call.signal === undefined ? done.signal : AbortSignal.any([call.signal, done.signal]);
  const confirm = async (endpoint: string): Promise<string> => {
    try {
      await kv.get('\0', { countOnly: true }, { ...call, endpoint, signal });
      return endpoint;
    } catch (error) {
      throw mayBeStale(error) ? new StaleMemberError(endpoint, error) : error;
    }
  };
  try {
    return await Promise.any(endpoints.map(confirm));
  } catch (error) {
    call.signal?.throwIfAborted();
    const { errors } = error as AggregateError;
    // An unreachable endpoint explains the least.
    throw errors.find((one) => one instanceof StaleMemberError || !isTransient(one)) ?? errors[0];
  } finally {
    done.abort();
  }
}

/** Returns true if a call that needs a quorum reached a member that could not serve it. */
export function mayBeStale(error: unknown): error is KvError | RpcError {
  if (isLearner(error)) return true;
  if (!isTransient(error)) return false;
  return !(error instanceof RpcError) || error.sent || lacksQuorum(error.cause);
}

/** A call that has been retried reports its last failure as the cause. */
function isLearner(error: unknown): boolean {
  return error instanceof Error && (kvCodeOf(error) ?? kvCodeOf(error.cause)) === 'learner';
}
