/** Tests clusters that mix earlier versions with the current one, as docs/upgrades.md describes. */
import { copyFileSync, cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Logger, silentLogger } from '@quorate/base';
import { open, type Quorate } from 'quorate';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type CommandResult, runKvctlHere } from '../../support/cli/kvctl.ts';
import { httpRequest } from '../../support/clients/http-request.ts';
import { freePorts } from '../../support/ports.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';
import { capable, first, MixedCluster, second, soon } from '../../support/upgrades/mixed-cluster.ts';

const shallow = 'needs git, and the history of the repository back to 0.1.0';

let directory: string;
/** Closed in order after each test. */
const running: { close(): Promise<void> }[] = [];
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-upgrade-'));
});
afterEach(async () => {
  for (const one of running.splice(0)) await one.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Covers the upgrade and the rollback, with a margin for slow startups on a busy host. */
test.for([first, second])(
  'members of $version upgrade in any order without data loss, and users are gated until the last one',
  { timeout: 400_000 },
  async (earlier, { skip }) => {
    skip(earlier.open === undefined, shallow);
    const cluster = new MixedCluster(earlier, directory, await freePorts(3));
    running.push(cluster);
    await cluster.start();
    await cluster.underWrites(async () => {
      for (const order of earlier.orders) {
        // A snapshot for a 0.1.0 member may include its own startup proposal, for whose response it
        // then waits 11 seconds.
        const absence = order === earlier.orders[0] ? 'long' : 'short';
        for (const at of order) await cluster.replace(Number(at), 'new', 'long');
        for (const at of order) await cluster.replace(Number(at), 'old', absence);
      }
      await cluster.replace(1, 'new', 'long');
    });
    expect([...cluster.statesSent].sort()).toEqual(['new to new', 'new to old', 'old to new', 'old to old']);
    await cluster.expectEqual();
    await cluster.expectBackups();
    await cluster.clear();
    await cluster.expectEqual();

    const users = await cluster.underWrites(async () => {
      for (const at of [0, 2]) await cluster.replace(at, 'new', 'short');
      return cluster.addUsers();
    });
    expect(users).toEqual([0, 1, 2].map(() => ['of m0', 'of m1', 'of m2']));
    await cluster.expectEqual();
  },
);

test('once a user exists, 0.1.0 refuses to start, names the required version, and changes nothing', async ({
  skip,
}) => {
  skip(first.open === undefined, shallow);
  const [url = '', ...others] = (await freePorts(4)).map((port) => `http://127.0.0.1:${port}`);
  const dataDir = join(directory, 'm0');
  const options = { name: 'm0', dataDir, cluster: { members: { m0: url } } };
  const old = await first.open!(options);
  await old.kv.put('kept', 'from 0.1.0');
  await old.close();
  const [store, storeBefore] = [join(dataDir, 'db'), join(directory, 'db before')];
  copyFileSync(store, storeBefore);

  const upgraded = await open(options);
  running.push(upgraded);
  await upgraded.auth.userAdd('root');
  const cluster = { members: { m0: url, m1: others[0]! }, state: 'existing' } as const;
  const joining = first.open!({ name: 'm1', dataDir: join(directory, 'm1'), cluster });
  await expect(joining).rejects.toThrow('this cluster needs kvd 0.3.0 or later, upgrade this member');
  await upgraded.close();

  // A 0.1.0 member that failed to open holds its port until the process exits.
  const openElsewhere = (listenUrl: string): Promise<Quorate> =>
    first.open!({ ...options, cluster: { ...options.cluster, listenPeerUrls: [listenUrl] } });
  const advice = 'in use by kvd 0.3.0: nothing is damaged, install that version or a later one';
  await expect(openElsewhere(others[1]!)).rejects.toThrow(advice);
  const again = await open(options);
  running.push(again);
  expect([await again.text.get('kept'), (await again.auth.userList()).users]).toEqual(['from 0.1.0', ['root']]);
  await again.close();

  // After a crash, the feature agreement may exist only in the WAL, where 0.1.0 reads it as a
  // version.
  rmSync(store);
  rmSync(`${store}-lock`);
  copyFileSync(storeBefore, store);
  const unaware = await openElsewhere(others[2]!);
  expect((await unaware.kv.put('written', 'by 0.1.0')).header!.revision).toBe(3);
  await unaware.close();
  await expect(open(options)).rejects.toThrow(
    'kvd 0.1.0 ran on this store and skipped entries that it does not support',
  );
});

test('an old learner or a stopped member blocks users, also through the gateway and kvctl', async ({ skip }) => {
  skip(second.open === undefined, shallow);
  const cluster = await KvdCluster.start(1, ['--exactly-once=off']);
  running.push(cluster);
  const { endpoint, options: voter } = cluster.members[0]!;
  const kvctl = (line: string): Promise<CommandResult> => runKvctlHere({ args: line.split(' ') }, endpoint);
  const addUser = async (): Promise<string> => {
    const { status, text } = await httpRequest(endpoint, {
      path: '/v3/auth/user/add',
      body: '{"name":"root","password":"p"}',
    });
    const { code = 0, message = '' } = JSON.parse(text) as { code?: number; message?: string };
    return `${status} ${code} ${message}`;
  };
  const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  await kvctl(`member add m2 --learner --peer-urls=${url}`);
  expect(await addUser()).toMatch(new RegExp(`^400 9 ${capable} [0-9a-f]+ is not connected$`));

  const members = { m1: `http://127.0.0.1:${voter.peerPort}`, m2: url };
  const dataDir = join(directory, 'm2');
  const learner = { name: 'm2', dataDir, cluster: { members, state: 'existing' } } as const;
  const old = await second.open!(learner);
  running.push(old);
  const rejected = `Error: rpc error: code = FailedPrecondition desc = ${capable} m2 has 0.2.0\n`;
  await expect.poll(async () => (await kvctl('user add root --no-password')).stderr, soon).toBe(rejected);
  await old.close();
  await expect.poll(addUser, soon).toBe(`400 9 ${capable} m2 is not connected`);
  const before = join(directory, 'm2 before');
  cpSync(dataDir, before, { recursive: true });

  const upgraded = await open(learner);
  running.push(upgraded);
  await expect.poll(addUser, soon).toMatch(/^200 0 $|user name already exists/);
  await kvctl('put kept v');
  const kept = async (member: Quorate): Promise<string> =>
    String((await member.kv.get('kept', { serializable: true })).kvs[0]?.value);
  await expect.poll(() => kept(upgraded), soon).toBe('v');
  await upgraded.close();
  const needed = 'the cluster needs kvd 0.3.0 or later: upgrade this member';
  await expect(second.open!(learner)).rejects.toThrow('the cluster needs kvd 0.3.0; install a version that knows it');
  // Starts from data that predates the change.
  const reported = new AbortController();
  const warn: Logger['warn'] = (_message, fields) => {
    if (String(fields?.['reason']).startsWith(needed)) reported.abort(new Error(needed));
  };
  const logger: Logger = { ...silentLogger, warn, with: () => logger };
  const unaware = second.open!({ ...learner, dataDir: before, logger, signal: reported.signal });
  await expect(unaware).rejects.toThrow(needed);
  const again = await open(learner);
  running.push(again);
  expect(await kept(again)).toBe('v');
});
