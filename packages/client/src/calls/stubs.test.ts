import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type AnyMethod, services } from '@quorate/proto';
import { expect, test } from 'vitest';

test('every KV, lease, cluster, auth and maintenance RPC has a high-level method', () => {
  const directory = join(import.meta.dirname, '..');
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter(
    (name) => name.endsWith('.ts') && !/\.test\.ts$|^testing/.test(name),
  );
  const sources = files.map((name) => readFileSync(join(directory, name), 'utf8')).join('\n');
  const used = [...sources.matchAll(/const \{([^}]*)\} = \w+Service\.methods;|\bmethods\.(\w+)/g)];
  const names = new Set(used.flatMap(([, several, one]) => several?.split(/\W+/) ?? one!));
  const { auth, cluster, kv, lease, maintenance } = services;
  const all = [auth, cluster, kv, lease, maintenance].flatMap(({ methods }) => Object.entries<AnyMethod>(methods));
  const missing = all.filter(([name]) => !names.has(name)).map(([, { path }]) => path);
  // Clients log in automatically, and hashKV supersedes the hash of the whole store.
  expect(missing).toEqual(['/etcdserverpb.Auth/Authenticate', '/etcdserverpb.Maintenance/Hash']);
});
