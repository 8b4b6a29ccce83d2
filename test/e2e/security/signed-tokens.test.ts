/**
 * Tests JWT tokens after user changes: what a leaked token still allows, and that clients and
 * single-token scripts keep working.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { httpRequest } from '../../support/clients/http-request.ts';
import { enableUsers } from '../../support/security/users.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvd-signed-tokens-'));
const secret = join(directory, 'secret');

let cluster: KvdCluster;
beforeAll(async () => {
  writeFileSync(secret, 'known to all members');
  const token = `jwt,sign-method=HS256,priv-key=${secret},ttl=1h`;
  cluster = await KvdCluster.start(1, ['--bcrypt-cost', '4', '--auth-token', token]);
  await enableUsers(cluster.endpoints[0]!, []);
});
afterAll(async () => {
  await cluster?.close();
  rmSync(directory, { recursive: true });
});

/** Returns the status and text of an error. */
async function call(path: string, request: object, token?: string): Promise<{ status: number; text: string }> {
  const headers: Record<string, string> = token === undefined ? {} : { authorization: token };
  return httpRequest(cluster.endpoints[0]!, { path: `/v3/${path}`, body: JSON.stringify(request), headers });
}

const logIn = async (password: string): Promise<string> => {
  const { text } = await call('auth/authenticate', { name: 'root', password });
  return (JSON.parse(text) as { token: string }).token;
};

test('a root token lasts for a whole script, and expires when the password changes', async () => {
  const client = new Client({ endpoints: cluster.endpoints, username: 'root', password: 'root' });
  const leaked = await logIn('root');
  for (const name of ['one', 'two']) {
    expect(await call('auth/user/add', { name, password: name }, leaked)).toMatchObject({ status: 200 });
    await client.auth.userAdd(`${name} of the client`, name);
    await client.kv.put(name, 'v');
  }
  await client.auth.userChangePassword('root', 'new');
  client.close();

  const everything: [string, object][] = [
    ['auth/user/add', { name: 'intruder', password: 'x' }],
    ['maintenance/snapshot', {}],
    ['cluster/member/list', {}],
    ['lease/grant', { TTL: 60 }],
    ['kv/range', { key: 'YQ==' }],
  ];
  for (const [path, request] of everything) {
    expect([path, (await call(path, request, leaked)).text]).toEqual([
      path,
      expect.stringContaining('invalid auth token'),
    ]);
  }
  const current = await logIn('new');
  await cluster.members[0]!.kill('SIGKILL');
  cluster.members[0]!.start();
  await cluster.healthy();
  expect((await call('auth/user/list', {}, leaked)).text).toContain('invalid auth token');
  expect(JSON.parse((await call('auth/user/list', {}, current)).text)).toMatchObject({
    users: ['one', 'one of the client', 'root', 'two', 'two of the client'],
  });
});
