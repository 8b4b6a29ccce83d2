/**
 * Checks that a password that was set, used, mistyped and changed appears in no file, snapshot,
 * log, output, error or process heap.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { type CommandResult, runCommand, runKvctl } from '../../support/cli/kvctl.ts';
import { httpRequest } from '../../support/clients/http-request.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

/** All passwords share a prefix, which the test searches for in plain text and base64. */
const canary = 'cAnArY';
const traces = [canary, Buffer.from(canary).toString('base64')];
const [right, wrong, later] = [`${canary}-right`, `${canary}-wrong`, `${canary}-later`];

/** Heap snapshots take a while. */
const limitMs = 120_000;
const directory = mkdtempSync(join(tmpdir(), 'kvd-passwords-'));
const heaps = join(directory, 'heaps');
const watched = {
  NODE_OPTIONS: `--import ${new URL('../../support/servers/heap-snapshots.mjs', import.meta.url).href}`,
  HEAP_SNAPSHOTS: heaps,
};

/** This client must keep its password to renew its tokens. */
const program = `
  import { Client } from 'quorate/client';
  const { env } = process;
  const as = (name) => new Client({ endpoints: [env.ENDPOINT], username: 'root', password: env[name] });
  globalThis.clients = [as('RIGHT'), as('WRONG')];
  await clients[0].kv.put('a', '1');
  await clients[0].auth.userAdd('ann', env.RIGHT);
  await clients[1].kv.put('a', '1').catch(console.error);
  process.exit();
`;

let cluster: KvdCluster | undefined;
afterAll(async () => {
  await cluster?.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Returns the files under `place` that contain a password. */
function tracesIn(place: string): string[] {
  const files = readdirSync(place, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return files
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => {
      const bytes = readFileSync(path);
      return traces.some((trace) => bytes.includes(trace));
    });
}

test('no program retains or prints a password', async () => {
  mkdirSync(heaps);
  cluster = await KvdCluster.create(1, ['--bcrypt-cost', '4', '--log-level', 'debug']);
  const member = cluster.members[0]!;
  member.start({ env: watched });
  await member.healthy();
  const endpoint = member.endpoint;

  const said: string[] = [];
  const heard = ({ code, stdout, stderr }: CommandResult): void => void said.push(`${code} ${stdout}${stderr}`);
  const kvctl = async (line: string, input = '', env: Record<string, string> = {}): Promise<void> => {
    const args = ['--endpoints', endpoint, '--debug', '--command-timeout=60s', ...line.split(' ')];
    heard(await runKvctl(args, { input, env, limitMs }));
  };
  const asRoot = { KVCTL_USER: 'root', KVCTL_PASSWORD: right };
  await kvctl('user add root --interactive=false', `${right}\n`, watched);
  await kvctl('user grant-role root root');
  await kvctl('auth enable');
  await kvctl('--user root get a', `${right}\n`, watched);
  await kvctl('--user root get a', `${wrong}\n`);
  await kvctl(`snapshot save ${join(directory, 'backup')}`, '', asRoot);

  const env = { ...watched, ENDPOINT: endpoint, RIGHT: right, WRONG: wrong };
  heard(await runCommand(process.execPath, ['--input-type=module', '-e', program], { env, limitMs }));

  const authenticate = async (body: string): Promise<void> => {
    const { status, text } = await httpRequest(endpoint, { path: '/v3/auth/authenticate', body });
    said.push(`${status} ${text}`);
  };
  await authenticate(JSON.stringify({ name: 'root', password: right }));
  await authenticate(JSON.stringify({ name: 'root', password: wrong }));
  await authenticate(JSON.stringify({ name: 'root', password: [wrong] }));
  await authenticate(`{"name":"root","password":${wrong}}`);
  await kvctl('user passwd root --interactive=false', `${later}\n`, { ...watched, ...asRoot });

  member.signal('SIGUSR2');
  await waitFor('the heaps of the member', limitMs, async () =>
    readdirSync(heaps).includes('written') ? true : undefined,
  );
  // Confirms that the heap snapshots exist: three of kvctl, one of the client, and two of member
  // threads.
  expect(readdirSync(heaps).length).toBe(7);
  expect(said.map((text) => text.split(' ')[0]).join(' ')).toBe('0 0 0 0 2 0 0 200 400 400 400 0');
  expect(said.filter((text) => traces.some((trace) => text.includes(trace)))).toEqual([]);
  expect(tracesIn(dirname(member.logPath))).toEqual([]);
  expect(tracesIn(directory)).toEqual([]);
}, 600_000);
