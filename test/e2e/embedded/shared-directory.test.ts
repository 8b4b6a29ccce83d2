/** Shares a data directory between real processes, and with kvctl. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, chownSync, lstatSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { optional } from '@quorate/base/testing';
import { open, type Quorate } from 'quorate';
import { Queue } from 'quorate/queue';
import { expect, onTestFinished, test, vi } from 'vitest';
import { runKvctl, runModule } from '../../support/cli/kvctl.ts';
import { SharedDirScenario } from '../../support/embedded/shared-dir-scenario.ts';
import { freePorts } from '../../support/ports.ts';

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-shared-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

test('processes keep incrementing a counter while its owner is killed or frozen', async () => {
  const scenario = new SharedDirScenario();
  await scenario.progress();
  await scenario.killOwner();
  await scenario.progress();

  // The script freezes the owner, and must exit although its last call never gets a response.
  const { owner, dataDir } = scenario;
  const script = await runModule(`
    import { open } from 'quorate';
    const options = { dataDir: ${JSON.stringify(dataDir)}, shared: true };
    const db = await open(options);
    process.kill(${owner.pid}, 'SIGSTOP');
    console.log(await open({ ...options, timeoutMs: 300 }).catch((error) => error.name));
    const pending = db.kv.get('counter').catch((error) => error.name);
    await db.close();
    console.log(await pending);
  `);
  expect(script).toEqual({ code: 0, stdout: 'StartError\nClosedError\n', stderr: '' });
  expect(scenario.owner).toBe(owner);

  await scenario.killOwner();
  await scenario.progress();
  expect(await scenario.finish()).toBeGreaterThan(0);
});

test('a shared member of a cluster moves to another handle, with its identity and its ports', async () => {
  const directory = newDirectory();
  const [a, b, c, client] = (await freePorts(4)).map((port) => `http://127.0.0.1:${port}`);
  const cluster = { members: { a: a!, b: b!, c: c! } };
  const start = async (name: string): Promise<Quorate> => {
    const listenClientUrls = name === 'a' ? [client!] : [];
    const db = await open({ name, dataDir: join(directory, name), shared: true, cluster, listenClientUrls });
    onTestFinished(() => db.close());
    return db;
  };
  const [owner, peer] = await Promise.all([start('a'), start('b'), start('c')]);
  const other = await start('a');

  await Promise.all([other.json.update<number>('count', (count = 0) => count + 1), owner.close()]);
  await other.json.update<number>('count', (count = 0) => count + 1);

  expect([other.isOwner, other.memberId, await peer.json.get('count')]).toEqual([true, owner.memberId, 2]);
  expect((await fetch(`${client}/version`)).status).toBe(200);
  const attached = await start('a');
  await vi.waitFor(() => expect([peer.leader !== 0n, attached.leader]).toEqual([true, peer.leader]), 30_000);
});

test('kvctl --data-dir has full access to the running member, also at a long path', async () => {
  const dataDir = join(newDirectory(), 'x'.repeat(150));
  const kvctl = (...args: string[]) =>
    runKvctl(['--data-dir', dataDir, ...args], { env: { ETCDCTL_USER: 'ignored:password' } });
  const db = await open({ dataDir, shared: true });
  onTestFinished(() => db.close());
  await db.auth.userAdd('root');
  await db.auth.userGrantRole('root', 'root');
  await db.auth.enable();

  const [put, defrag, conflict] = await Promise.all([
    runKvctl(['put', 'hello', 'world'], { env: { KVCTL_DATA_DIR: dataDir } }),
    kvctl('defrag'),
    kvctl('--endpoints', '127.0.0.1:1', 'get', 'hello'),
  ]);
  expect([put, await db.text.get('hello')]).toEqual([{ code: 0, stdout: 'OK\n', stderr: '' }, 'world']);
  expect(defrag.stdout).toContain('Finished defragmenting etcd member');
  expect(conflict.stderr).toContain('--endpoints cannot be combined with --data-dir');
  await db.close();
  expect((await kvctl('get', 'hello')).stderr).toMatch(
    /no process has opened.*\nHint: the application must be running/,
  );
});

test('KVCTL_DATA_DIR selects the same store whether or not the application is running', async () => {
  await using other = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
  await other.text.put('store', 'other');
  const [shared, exclusive] = [newDirectory(), newDirectory()];
  const read = async (dataDir: string): Promise<string | number | null> => {
    const env = { KVCTL_DATA_DIR: dataDir, ETCDCTL_ENDPOINTS: `127.0.0.1:${other.clientPorts[0]}` };
    const { code, stdout } = await runKvctl(['get', 'store', '--print-value-only'], { env });
    return code === 0 ? stdout : code;
  };
  const apps = await Promise.all([open({ dataDir: shared, shared: true }), open({ dataDir: exclusive })]);
  const stop = async (): Promise<void> => void (await Promise.all(apps.map((app) => app.close())));
  onTestFinished(stop);
  await apps[0].text.put('store', 'shared');

  expect(await Promise.all([shared, exclusive].map(read))).toEqual(['shared\n', 'other\n']);
  await stop();
  expect(await Promise.all([shared, exclusive].map(read))).toEqual([2, 'other\n']);

  const listenClientUrls = [`http://127.0.0.1:${other.clientPorts[0]}`];
  await expect(open({ dataDir: shared, listenClientUrls })).rejects.toMatchObject({ name: 'ListenError' });
  expect(await read(shared)).toBe(2);
  await (await open({ dataDir: shared })).close();
  expect(await read(shared)).toBe('other\n');
});

test('another user cannot connect to the socket', optional('root', process.getuid?.() === 0), async () => {
  const dataDir = newDirectory();
  chmodSync(dataDir, 0o755);
  await using _db = await open({ dataDir, shared: true });
  const socket = join(dataDir, 'socket.tmp', 'member');
  // The permissions of the socket itself depend on the umask, so they must not matter.
  chmodSync(socket, 0o777);

  const connect = `process.setuid(65534);
    net.connect(process.argv[1], () => process.exit()).on('error', ({ code }) => console.log(code));`;
  expect(spawnSync(process.execPath, ['-e', connect, socket], { encoding: 'utf8' }).stdout).toBe('EACCES\n');
});

test(
  "root leaves all files to the directory's owner, even if it is killed",
  optional('root', process.getuid?.() === 0),
  async () => {
    const dataDir = newDirectory();
    chownSync(dataDir, 65534, 65534);
    await runModule(`
    import { open } from 'quorate';
    const options = { dataDir: ${JSON.stringify(dataDir)}, shared: true };
    await (await open(options)).close();
    const db = await open(options);
    await db.text.put('key', 'value');
    await db.maintenance.defragment();
    process.kill(process.pid, 'SIGKILL');
  `);
    const names = readdirSync(dataDir, { recursive: true, encoding: 'utf8' });
    expect(names).toEqual(expect.arrayContaining(['db', 'wal', 'lock.tmp', 'socket.tmp/member']));
    expect(names.filter((name) => lstatSync(join(dataDir, name)).uid !== 65534)).toEqual([]);
  },
);

test(
  'a process with a read-only mount waits for the next owner, and cannot be the first',
  optional('unshare as root', spawnSync('unshare', ['--mount', 'true']).status === 0),
  async () => {
    const dataDir = newDirectory();
    const program = `
      import { open } from 'quorate';
      const options = { dataDir: ${JSON.stringify(dataDir)}, shared: true };
      const db = await open(options);
      process.on('warning', async () => {
        console.log('waiting');
        console.log(await db.text.get('key', { timeoutMs: 30_000 }));
        await db.close();
      });
      console.log('opened');`;
    const mount = 'mount --bind -o ro "$0" "$0" && exec "$@"';
    const args = ['--mount', 'sh', '-c', mount, dataDir, process.execPath, '--input-type=module', '-e', program];
    expect(spawnSync('unshare', args, { encoding: 'utf8', timeout: 30_000 }).stderr).toContain('EROFS');

    const first = await open({ dataDir, shared: true });
    await first.text.put('key', 'value');
    const child = spawn('unshare', args, { stdio: ['ignore', 'pipe', 'ignore'] });
    onTestFinished(() => void child.kill('SIGKILL'));
    const closed = once(child, 'close');
    let output = '';
    child.stdout.on('data', (text) => (output += text));
    await vi.waitUntil(() => output.includes('opened'), 30_000);
    await first.close();
    await vi.waitUntil(() => output.includes('waiting'), 30_000);
    await using _next = await open({ dataDir, shared: true });
    expect([(await closed)[0], output]).toEqual([0, 'opened\nwaiting\nvalue\n']);
  },
);

test('handles keep working through an owner that gives up its seat, and then closes', async () => {
  const directory = newDirectory();
  const ports = await freePorts(4);
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const start = async (host: number): Promise<Quorate> => {
    const cluster = { join: addresses.slice(0, 3), voters: 3, listenPeerUrls: [`http://${addresses[host]}`] };
    const db = await open({ name: `h${host}`, dataDir: join(directory, `h${host}`), shared: true, cluster });
    onTestFinished(() => db.close());
    return db;
  };
  const increment = (db: Quorate): Promise<number> => db.json.update<number>('count', (count = 0) => count + 1);
  const [owner] = await Promise.all([start(0), start(1), start(2)]);
  await start(3);
  const [leaving, promoted] = await Promise.all([start(0), start(3)]);
  expect([await increment(promoted), promoted.memberId]).toEqual([1, 0n]);

  await Promise.all([leaving.leave(), increment(leaving)]);
  await vi.waitFor(() => expect([leaving.memberId, promoted.memberId === 0n]).toEqual([0n, false]), 30_000);
  await Promise.all([owner.close(), increment(leaving)]);

  expect([await increment(leaving), leaving.isOwner]).toEqual([4, true]);
});

test('a queue worker and its running job continue while the owners close', async () => {
  const options = { dataDir: join(newDirectory(), 'data'), shared: true };
  await using first = await open(options);
  await using second = await open(options);
  await using last = await open(options);
  const queue = new Queue<number>(last, 'jobs');
  const attempts: object[] = [];
  const worker = queue.work(async ({ data, attempt, signal }) => {
    await [first, second][data]?.close();
    attempts.push({ data, attempt, isAborted: signal.aborted });
    return data;
  });

  for (const data of [0, 1, 2]) expect(await queue.result(await queue.add(data, { keepResultMs: 60_000 }))).toBe(data);
  await worker.close();

  expect(attempts).toEqual([0, 1, 2].map((data) => ({ data, attempt: 1, isAborted: false })));
  expect(last.isOwner).toBe(true);
});
