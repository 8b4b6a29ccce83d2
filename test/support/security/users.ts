/** Creates users for tests with authentication. Each user's password is its name. */
import { type Access, Client } from 'quorate/client';

export interface TestUser {
  readonly name: string;
  /** Access to the keys under `prefix`. If undefined, the user gets no role. */
  readonly access?: Access;
  readonly prefix?: string;
}

/** Adds root and `users`, each with a role of the same name. Does not enable authentication. */
export async function addUsers(endpoint: string, users: readonly TestUser[]): Promise<void> {
  const client = new Client({ endpoints: [endpoint] });
  const { auth } = client;
  try {
    await auth.userAdd('root', 'root');
    await auth.userGrantRole('root', 'root');
    for (const { name, access, prefix = '' } of users) {
      await auth.userAdd(name, name);
      if (access === undefined) continue;
      await auth.roleAdd(name);
      await auth.roleGrantPermission(name, access, prefix, { prefix: true });
      await auth.userGrantRole(name, name);
    }
  } finally {
    client.close();
  }
}

/** Adds root and `users`, then enables authentication. */
export async function enableUsers(endpoint: string, users: readonly TestUser[]): Promise<void> {
  await addUsers(endpoint, users);
  const client = new Client({ endpoints: [endpoint] });
  try {
    await client.auth.enable();
  } finally {
    client.close();
  }
}
