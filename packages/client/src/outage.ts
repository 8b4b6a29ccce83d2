/** Diagnoses a timeout, for example one caused by a missing leader. */
import { maintenanceService } from '@quorate/proto';
import type { Caller } from './call.ts';
import { RpcError } from './errors.ts';

const { status } = maintenanceService.methods;

export const statusPath: string = status.path;

/** Queries the status of each endpoint and returns a one-line summary. Never rejects. */
export async function explainOutage(caller: Caller, endpoints: readonly string[], timeoutMs: number): Promise<string> {
  const leaders = new Set<boolean>();
  const found = await Promise.all(
    endpoints.map(async (endpoint) => {
      try {
        const { leader } = await caller.unary(status, {}, { endpoint, timeoutMs, retry: 'never' });
        leaders.add(leader !== 0n);
        return `${endpoint} is reachable${leader === 0n ? ' but has no leader' : ''}`;
      } catch (error) {
        return `${endpoint} is unreachable (${error instanceof RpcError ? error.details : String(error)})`;
      }
    }),
  );
  const isLeaderless = leaders.has(false) && !leaders.has(true);
  return `${isLeaderless ? 'the cluster has no leader; ' : ''}${found.join(', ')}`;
}
