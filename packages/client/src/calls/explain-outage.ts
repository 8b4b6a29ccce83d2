/** Describes the state of the members, for the error of a call that timed out. */
import { services } from '@quorate/proto';
import { RpcError } from '../common/errors.ts';
import type { Caller } from './caller.ts';

const memberStatus = services.maintenance.methods.status;

/** Queries the status of each endpoint and returns a one-line summary. Never rejects. */
export async function explainOutage(
  caller: Caller,
  endpoints: readonly string[],
  timeoutMs: number,
  isEmbedded: boolean,
): Promise<string | undefined> {
  const leaders = new Set<boolean>();
  const found = await Promise.all(
    endpoints.map(async (endpoint) => {
      try {
        const { leader } = await caller.unary(memberStatus, {}, { endpoint, timeoutMs, retry: 'never' });
        leaders.add(leader !== 0n);
        return `${endpoint} is reachable${leader === 0n ? ' but has no leader' : ''}`;
      } catch (error) {
        return `${endpoint} is unreachable (${error instanceof RpcError ? error.details : String(error)})`;
      }
    }),
  );
  if (isEmbedded && leaders.has(true)) return undefined;
  const isLeaderless = leaders.has(false) && !leaders.has(true);
  return `${isLeaderless ? 'the cluster has no leader; ' : ''}${found.join(', ')}`;
}
