/** Creates a regular client for a server, and sets up authentication for benchmarks. */
import { readFileSync } from 'node:fs';
import { Client } from '@quorate/client';
import { AuthenticateRequest, services } from '@quorate/proto';
import type { Server } from './servers.ts';

/** A user with read and write access to all keys. */
export const benchUser = { name: 'caller', password: 'bench' } as const;

/** Returns a client for the member at `endpoint`, which defaults to the leader. */
export function clientOf({ endpoints, certificate }: Server, endpoint: string = endpoints[0]!): Client {
  if (certificate === undefined) return new Client({ endpoints: [endpoint] });
  const cert = readFileSync(certificate.certFile);
  return new Client({ endpoints: [endpoint], tls: { ca: cert, cert, key: readFileSync(certificate.keyFile) } });
}

/** Enables authentication and resolves with a token for {@link benchUser}. */
export async function tokenOfUser(server: Server): Promise<string> {
  const { name, password } = benchUser;
  const client = clientOf(server);
  try {
    await client.auth.userAdd('root', password);
    await client.auth.roleAdd('root');
    await client.auth.userGrantRole('root', 'root');
    await client.auth.userAdd(name, password);
    await client.auth.roleAdd('all-keys');
    await client.auth.roleGrantPermission('all-keys', 'READWRITE', '', { prefix: true });
    await client.auth.userGrantRole(name, 'all-keys');
    await client.auth.enable();
    const { token } = await client.unary(services.auth.methods.authenticate, AuthenticateRequest.create(benchUser));
    return token;
  } finally {
    client.close();
  }
}
