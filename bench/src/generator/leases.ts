/** Grants a large number of leases from 100 concurrent callers. */
import { LeaseGrantRequest, services } from '@quorate/proto';
import type { Connection } from './connection.ts';

const callers = 100;

/** Grants leases with ids 1 to `count`. Rejects if a grant fails. */
export async function grantLeases(
  connections: readonly Connection[],
  { count, ttl }: { readonly count: number; readonly ttl: number },
): Promise<void> {
  let next = 0;
  const caller = async (connection: Connection): Promise<void> => {
    while (next < count) {
      const id = BigInt(++next);
      const request = LeaseGrantRequest.encode(LeaseGrantRequest.create({ id, ttl }));
      await connection.request(services.lease.methods.leaseGrant.path, request);
    }
  };
  await Promise.all(Array.from({ length: callers }, (_, i) => caller(connections[i % connections.length]!)));
}
