/**
 * Runs Debian's Patroni against an authenticated kvd through the JSON gateway. It sets up a
 * PostgreSQL primary and a replica, which takes over when the primary is killed.
 */
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, expect, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { enableUsers } from '../../support/security/users.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';
import { PatroniNode, postgresPrograms } from '../../support/third-party/patroni-node.ts';

const programs = postgresPrograms();
const limitMs = 120_000;

let cluster: KvdCluster | undefined;
let directory: string | undefined;
const nodes: PatroniNode[] = [];
afterAll(async () => {
  await Promise.all(nodes.map((node) => node.kill()));
  await cluster?.close();
  if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
});

test('a replica takes over from a PostgreSQL primary that is killed', {
  timeout: 300_000,
  ...needs('patroni and PostgreSQL', programs !== undefined),
}, async () => {
  cluster = await KvdCluster.start(1);
  const endpoint = cluster.endpoints[0]!;
  await enableUsers(endpoint, [{ name: 'patroni', access: 'READWRITE', prefix: '/service/' }]);
  directory = mkdtempSync(join(tmpdir(), 'patroni-'));
  chmodSync(directory, 0o755);
  const ports = await freePorts(4);
  const start = (name: string, ...own: [number, number]): PatroniNode => {
    // Without `use_proxies`, Patroni 3.0 lists the members before it logs in.
    const etcd3 = { hosts: [endpoint], use_proxies: true, username: 'patroni', password: 'patroni' };
    const node = new PatroniNode({ name, directory: directory!, programs: programs!, ports: own, etcd3 });
    nodes.push(node);
    return node;
  };
  const first = start('first', ports[0]!, ports[1]!);
  await first.is('primary', limitMs);
  await first.query("create table told (what text); insert into told values ('before')");
  const second = start('second', ports[2]!, ports[3]!);
  await second.is('replica', limitMs);
  await first.kill();
  await second.is('primary', limitMs);
  // Patroni reports the new primary before PostgreSQL accepts writes.
  const write = (): Promise<string> => second.query("insert into told values ('after')");
  await waitFor('the new primary to write', limitMs, () => write().catch(() => undefined));
  expect(await second.query('select what from told')).toBe('before\nafter');
});
