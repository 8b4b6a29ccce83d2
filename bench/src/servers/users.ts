/** Sets up authentication for benchmarks. */
import { Client } from '@quorate/client';
import { AuthenticateRequest, services } from '@quorate/proto';
import { tlsOptionsOf } from './certificate.ts';
import type { Cluster } from './cluster.ts';

/** A user with read and write access to all keys. */
const benchUser = { name: 'caller', password: 'bench' } as const;

/** Enables authentication and resolves with a token for {@link benchUser}. */
export async function tokenOfUser({ endpoints, options: { certificate } }: Cluster): Promise<string> {
  const { name, password } = benchUser;
  const client = new Client({
    endpoints: endpoints.slice(0, 1),
    ...(certificate && { tls: tlsOptionsOf(certificate) }),
  });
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
