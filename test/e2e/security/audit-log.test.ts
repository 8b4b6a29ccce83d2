/** Checks that the audit log identifies who deleted a key, for every way of deleting it. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

let directory: string;
let file: string;
let cluster: KvdCluster;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'audit-'));
  file = join(directory, 'audit.log');
  cluster = await KvdCluster.start(1, ['--audit-log-path', file]);
});
afterAll(async () => {
  await cluster.close();
  rmSync(directory, { recursive: true });
});

async function kvctl(line: string, user = 'root:pw'): Promise<string> {
  const { stdout } = await runKvctlHere({ args: ['--user', user, ...line.split(' ')] }, cluster.endpoints[0]!);
  return stdout;
}

/** Returns the matching lines once they are written. */
async function linesAbout(key: string, count: number): Promise<Record<string, unknown>[]> {
  return waitFor(`${count} lines about ${key}`, 10_000, async () => {
    const lines = readFileSync(file, 'utf8')
      .split('\n')
      .filter((line) => line.includes(`"${key}"`));
    return lines.length < count ? undefined : lines.map((line) => JSON.parse(line) as Record<string, unknown>);
  });
}

test('a single grep finds who deleted a key', async () => {
  for (const name of ['root', 'alice']) await kvctl(`user add ${name}:pw`);
  await kvctl('role add root');
  await kvctl('user grant-role root root');
  await kvctl('auth enable');
  await kvctl('put app/config secret-value');
  await kvctl('del app/ --prefix', 'alice:pw');
  await kvctl('del app/ --prefix');
  const [lease] = /[0-9a-f]{10,}/.exec(await kvctl('lease grant 1'))!;
  await kvctl(`put session x --lease ${lease}`);

  const address = expect.stringMatching(/^127\.0\.0\.1:\d+$/);
  expect(await linesAbout('app/config', 2)).toMatchObject([
    { method: 'Put', user: 'root', address, key: 'app/config', result: 'OK' },
    { method: 'DeleteRange', user: 'root', address, key: 'app/', deleted: ['app/config'], result: 'OK' },
  ]);
  expect(await linesAbout('app/', 2)).toMatchObject([
    { method: 'DeleteRange', user: 'alice', result: 'etcdserver: permission denied' },
    { method: 'DeleteRange', user: 'root' },
  ]);
  expect(await linesAbout('session', 2)).toMatchObject([
    { method: 'Put', key: 'session' },
    { method: 'lease expired', deleted: ['session'] },
  ]);
  const text = readFileSync(file, 'utf8');
  expect(text).not.toContain('secret-value');
  expect(text).not.toContain('"pw"');
});
