/** Runs each cell of the manual's recovery table with the commands that the manual gives for it. */
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { NodeDisk } from '@quorate/runtime';
import { verifyWal } from '@quorate/wal';
import { open, type Quorate } from 'quorate';
import { expect, test } from 'vitest';
import { runCommand, runKvctl } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { silent } from '../../support/fleet/fleet.ts';
import { root } from '../../support/root.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';
import { corruptStore } from '../../support/storage/page-corruption.ts';
import { recoveryCommands } from '../../support/storage/recovery-commands.ts';

const limitMs = 60_000;
const needle = 'the needle in both files';
const manual = readFileSync(join(root, 'docs', 'recovery.md'), 'utf8');

/** Runs a member. `flags` are those that a procedure adds to the usual ones. */
interface Host {
  /** Resolves with the startup error, or undefined once the member serves. */
  start(flags: readonly string[]): Promise<string | undefined>;
  stop(): Promise<unknown>;
}

const deployments = [
  { name: 'standalone kvd', column: 'a standalone member', size: 1, kind: 'kvd' },
  { name: 'standalone embedded member', column: 'a standalone member', size: 1, kind: 'embedded' },
  { name: 'kvd cluster', column: 'a `kvd` member of a cluster', size: 3, kind: 'kvd' },
  { name: 'embedded cluster', column: 'an embedded member of a cluster', size: 3, kind: 'embedded' },
  { name: 'fleet', column: 'an embedded member of a cluster', size: 3, kind: 'fleet' },
] as const;

const [header, , ...rows] = manual
  .slice(manual.indexOf('| store | WAL |'))
  .split('\n\n')[0]!
  .split('\n')
  .map((line) => line.slice(2, -2).split(' | '));

/** The deployments take turns with "corrupt" and "missing", so that each row runs in all of its variants. */
const cases = rows.flatMap((row) => {
  const variants = row[0]!.split(' or ').flatMap((store) => row[1]!.split(' or ').map((wal) => ({ store, wal })));
  // Without either file, the directory looks new.
  const detectable = variants.filter(({ store, wal }) => store !== 'missing' || wal !== 'missing');
  return deployments.map((deployment, i) => {
    const [, procedure, loss] = /^\[(.+)\]\(.+\): loses (.+)$/.exec(row[header!.indexOf(deployment.column)]!)!;
    return { ...deployment, ...detectable[i % detectable.length]!, procedure: procedure!, loss: loss! };
  });
});

test('the table has one row for each combination of bad files', () => {
  const combinations = rows.flatMap(([stores, wals]) =>
    stores!.split(' or ').flatMap((store) => wals!.split(' or ').map((wal) => `${store} ${wal}`)),
  );
  const expected = ['intact', 'corrupt', 'missing']
    .flatMap((store) => ['complete', 'compacted', 'corrupt', 'missing'].map((wal) => `${store} ${wal}`))
    .filter((combination) => !['intact complete', 'intact compacted'].includes(combination));
  expect(combinations.sort()).toEqual(expected.sort());
});

test.concurrent.for(cases)(
  '$name, store $store, WAL $wal: $procedure',
  { timeout: 3 * limitMs },
  async ({ size, kind, store, wal, procedure, loss }, { expect, onTestFinished }) => {
    const snapshotCount = wal === 'compacted' ? 10 : 10_000;
    const logFlags = ['--snapshot-count', String(snapshotCount), '--snapshot-catchup-entries', '1'];
    const cluster = await KvdCluster.create(size, logFlags);
    const hosts = cluster.members.map((member) =>
      kind === 'kvd' ? kvdHost(member) : embeddedHost(member, cluster, { isFleet: kind === 'fleet', snapshotCount }),
    );
    const [host, { endpoint, options }] = [hosts[0]!, cluster.members[0]!];
    const { directory } = options;
    onTestFinished(async () => {
      await Promise.all(kind === 'kvd' ? [] : hosts.map((one) => one.stop()));
      await cluster.close();
    });
    expect(await Promise.all(hosts.map((one) => one.start([])))).toEqual(hosts.map(() => undefined));

    const acknowledged: Record<string, string> = {};
    const put = async (key: string, value: string): Promise<void> => {
      await withClient(endpoint, (client) => client.put(key, value));
      acknowledged[key] = value;
    };
    await put('needle', needle);
    const backedUp = { ...acknowledged };
    if (procedure === 'Restore a backup')
      await runKvctl(['--endpoints', endpoint, 'snapshot', 'save', join(cluster.directory, 'backup.db')]);
    let count = 0;
    await waitFor('enough writes', limitMs, async () => {
      for (let i = 0; i < 10; i++) await put(`key ${count}`, `value ${count++}`);
      return wal !== 'compacted' || (await isCompacted(directory)) ? true : undefined;
    });
    const before = await read(endpoint);
    await host.stop();

    // Without a saved index, the startup reads every row.
    rmSync(join(directory, 'db.index'), { force: true });
    if (store === 'corrupt') corruptStore(directory, 'value', needle);
    if (store === 'missing') rmSync(join(directory, 'db'));
    if (wal === 'corrupt') corruptWal(directory);
    if (wal === 'missing') rmSync(join(directory, 'wal'), { recursive: true });
    const oldStore = store === 'corrupt' ? readFileSync(join(directory, 'db')) : undefined;

    const failure = await host.start([]);
    if (kind === 'fleet' || (store === 'missing' && wal === 'complete')) expect(failure).toBeUndefined();
    else {
      expect(failure).toContain(procedure);
      expect(await host.start(await follow(procedure, directory))).toBeUndefined();
    }

    const after = await read(endpoint);
    expect(after.keys).toEqual(loss === 'the writes since the backup' ? backedUp : acknowledged);
    if (loss === 'nothing') expect(after.memberId).toBe(before.memberId);
    if (loss === 'its ID') expect(after.memberId).not.toBe(before.memberId);
    const setAside = existsSync(`${directory}/set-aside`) ? readdirSync(`${directory}/set-aside`) : [];
    const paths = ['/db.damaged', '/old/db', ...setAside.map((name) => `/set-aside/${name}/db`)];
    const kept = paths.map((path) => directory + path).filter(existsSync);
    expect(kept).toHaveLength(store === 'missing' ? 0 : 1);
    if (oldStore !== undefined) expect(readFileSync(kept[0]!).equals(oldStore)).toBe(true);
  },
);

test.concurrent.for([
  { loss: 'nothing', advice: 'the WAL is complete. For a standalone member, the procedure is "Replay the WAL"' },
  {
    loss: 'its end',
    advice: 'the WAL is corrupt or missing. For a standalone member, the procedure is "Restore a backup"',
  },
])('the files, not the flags, decide the procedure if the WAL has lost $loss', async ({ loss, advice }, context) => {
  const cluster = await KvdCluster.create(1, []);
  context.onTestFinished(() => cluster.close());
  const member = cluster.members[0]!;
  const { directory } = member.options;
  const host = kvdHost(member);
  await host.start([]);
  for (const value of [needle, 'x'.repeat(2_000), 'the last value'])
    await withClient(member.endpoint, (client) => client.put(value.slice(0, 8), value));
  await host.stop();
  rmSync(join(directory, 'db.index'), { force: true });
  corruptStore(directory, 'value', needle);
  const path = join(directory, 'wal', readdirSync(join(directory, 'wal')).sort()[0]!);
  const bytes = readFileSync(path);
  if (loss === 'its end') writeFileSync(path, bytes.fill(0, bytes.indexOf('the last value') & ~511));

  const failure = await host.start(['--initial-cluster-state=existing']);
  context.expect(failure?.replaceAll('\\"', '"')).toContain(advice);
  const rebuildFailure = await host.start(['--rebuild-store=yes']);
  context.expect(rebuildFailure === undefined).toBe(loss === 'nothing');
});

test.concurrent(
  'a corruption marker applies only to the store that it was written for',
  async (context) => {
    const cluster = await KvdCluster.create(1, ['--snapshot-count', '10', '--snapshot-catchup-entries', '1']);
    context.onTestFinished(() => cluster.close());
    const member = cluster.members[0]!;
    const { directory } = member.options;
    const [host, path] = [kvdHost(member), join(directory, 'db')];
    await host.start([]);
    await waitFor('a compacted WAL', limitMs, async () => {
      await withClient(member.endpoint, (client) => client.put('needle', needle));
      return (await isCompacted(directory)) || undefined;
    });
    await host.stop();
    const intact = readFileSync(path);

    // The store is missing, then partly copied, then complete.
    rmSync(path);
    context.expect(await host.start([])).toContain('older than the first entry');
    writeFileSync(path, intact.subarray(0, 8_192));
    context.expect(await host.start([])).not.toContain('marked as corrupt');
    context.expect(await host.start([])).toContain('marked as corrupt');
    writeFileSync(path, intact);
    context.expect(await host.start([])).toBeUndefined();
    await host.stop();

    // The marker of a running member outlasts a startup without its store, but not the creation of a new one.
    writeFileSync(join(directory, 'store-damaged'), 'a row does not match its checksum\n');
    renameSync(path, `${path}.aside`);
    await host.start([]);
    renameSync(`${path}.aside`, path);
    context.expect(await host.start([])).toContain('marked as corrupt');
    for (const name of ['db', 'wal']) rmSync(join(directory, name), { recursive: true });
    context.expect(await host.start([])).toBeUndefined();
    context.expect(existsSync(join(directory, 'store-damaged'))).toBe(false);
  },
  limitMs,
);

test.concurrent(
  'without its WAL, a member of a cluster with one voter and a learner gets both procedures',
  async (context) => {
    const cluster = await KvdCluster.create(1, []);
    context.onTestFinished(() => cluster.close());
    const member = cluster.members[0]!;
    const host = kvdHost(member);
    await host.start([]);
    const learner = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    context.onTestFinished(() => void learner.close());
    await once(learner, 'listening');
    await runKvctl([
      '--endpoints',
      member.endpoint,
      'member',
      'add',
      'm2',
      '--learner',
      `--peer-urls=http://127.0.0.1:${(learner.address() as AddressInfo).port}`,
    ]);
    await host.stop();
    rmSync(join(member.options.directory, 'wal'), { recursive: true });
    context.expect(await host.start([])).toMatch(/Restore the store.*Replace the member.*The only voter/);
  },
  limitMs,
);

/** Runs the commands in the procedure's section, and returns the flags that it adds to the next startup. */
async function follow(procedure: string, directory: string): Promise<string[]> {
  const { script, flags } = recoveryCommands(procedure, directory);
  const result = await runCommand('sh', ['-ec', `cd "${directory}/.."\n${script}`]);
  if (result.code !== 0) throw new Error(`${procedure} failed: ${result.stderr}`);
  return flags;
}

function kvdHost(member: KvdProcess): Host {
  return {
    start: (flags) => {
      member.start({ flags });
      return member.healthy(limitMs).then(
        () => undefined,
        () => member.log().trimEnd().split('\n').at(-1),
      );
    },
    stop: () => member.kill('SIGTERM'),
  };
}

function embeddedHost(
  { name, endpoint, options }: KvdProcess,
  { members: all }: KvdCluster,
  { isFleet, snapshotCount }: { readonly isFleet: boolean; readonly snapshotCount: number },
): Host {
  const members = Object.fromEntries(all.map((one) => [one.name, [`http://127.0.0.1:${one.options.peerPort}`]]));
  const peers = isFleet ? { voters: all.length, join: Object.values(members).flat() } : { members };
  let db: Quorate | undefined;
  return {
    start: async (flags) => {
      const rejoins = flags.includes('--rejoin-after-data-loss') ? { rejoinAfterDataLoss: true } : {};
      try {
        db = await open({
          name,
          dataDir: options.directory,
          listenClientUrls: [`http://${endpoint}`],
          logger: silent,
          tuning: { snapshotCount, snapshotCatchUpEntries: 1 },
          ...(all.length > 1 && { cluster: { ...peers, ...rejoins, listenPeerUrls: members[name]! } }),
        });
        return undefined;
      } catch (error) {
        return String(error);
      }
    },
    stop: async () => db?.close(),
  };
}

async function withClient<T>(endpoint: string, use: (client: RawClient) => Promise<T>): Promise<T> {
  const client = new RawClient(endpoint);
  return use(client).finally(() => client.close());
}

/** Reads all keys from the member's own store. A replaced member serves them once it is a voter. */
async function read(endpoint: string): Promise<{ memberId: bigint; keys: Record<string, string> }> {
  const all = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
  const { header, kvs } = await waitFor('a read', limitMs, () =>
    withClient(endpoint, (client) => client.range(all)).catch(() => undefined),
  );
  return { memberId: header!.memberId, keys: Object.fromEntries(kvs.map(({ key, value }) => [`${key}`, `${value}`])) };
}

/** The member is running, so the check may see a partial write. */
function isCompacted(directory: string): Promise<boolean> {
  return verifyWal({ disk: new NodeDisk(directory), directory: 'wal', logger: silentLogger }).then(
    ({ snapshotIndex }) => snapshotIndex > 0,
    () => false,
  );
}

function corruptWal(directory: string): void {
  const [first] = readdirSync(join(directory, 'wal')).sort();
  const path = join(directory, 'wal', first!);
  const bytes = readFileSync(path);
  bytes[bytes.indexOf(needle)]! ^= 1;
  writeFileSync(path, bytes);
}
