/**
 * Exercises the macOS and Windows code paths on Linux, by faking the platform while using Linux's
 * files, sockets and lmdb.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { KvdProcess, kvctlProgram } from '../../support/servers/kvd-process.ts';

const run = promisify(execFile);
const folder = mkdtempSync(join(tmpdir(), 'quorate-machines-'));
afterAll(() => rmSync(folder, { recursive: true }));

const quorate = fileURLToPath(new URL('../../../dist/quorate.js', import.meta.url));
const preload = fileURLToPath(new URL('../../support/embedded/other-platform.cjs', import.meta.url));

/** Opens a member with the options in its argument, and keeps running. */
const holding = `
  import { open } from ${JSON.stringify(quorate)};
  await open(JSON.parse(process.argv[1]));
  console.log('opened');
  process.stdin.resume();
`;

/** Prints the result of opening a directory, which tries to lock it repeatedly for a second. */
const contending = `
  import { open } from ${JSON.stringify(quorate)};
  console.log(await open({ dataDir: process.argv[1] }).then((db) => db.close().then(() => 'opened'), (error) => error.message));
`;

/** Listens on an address that the emulation treats as a named pipe. */
async function listenOnPipe(name: string): Promise<Server> {
  const server = createServer();
  onTestFinished(() => void server.close());
  await once(server.listen(`\0\\\\.\\pipe\\${name}`), 'listening');
  return server;
}

/** Opens a member, tries a concurrent second open, reopens it, and prints the results. */
const embedding = `
  import { open } from ${JSON.stringify(quorate)};
  const [dataDir] = process.argv.slice(1);
  const reasonOf = (error) => error.message;
  const db = await open({ dataDir });
  await db.text.put('a', 'kept');
  const second = await open({ dataDir }).catch(reasonOf);
  const defragmented = await db.maintenance.defragment().then(() => 'done', reasonOf);
  await db.close();
  const again = await open({ dataDir });
  console.log(JSON.stringify({ second, defragmented, value: await again.text.get('a') }));
  await again.close();
`;

describe.each(['darwin', 'win32'] as const)('on %s', (system) => {
  const home = join(folder, system);
  mkdirSync(home);
  // The last environment variable makes lmdb load its Linux binary.
  const env = { NODE_OPTIONS: `--require=${preload}`, QUORATE_TEST_PLATFORM: system, npm_config_platform: 'linux' };
  const node = (...args: string[]): ReturnType<typeof run> =>
    run(process.execPath, args, { cwd: home, env: { ...process.env, ...env } });
  const start = (...args: string[]) => {
    const child = spawn(process.execPath, args, { cwd: home, env: { ...process.env, ...env } });
    const exited = once(child, 'close');
    const kill = async (): Promise<void> => {
      child.kill('SIGKILL');
      await exited;
    };
    onTestFinished(kill);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
    const prints = (text: string): Promise<void> => vi.waitFor(() => expect(output).toContain(text), 60_000);
    return { child, kill, prints };
  };
  const hold = async (options: object): Promise<ReturnType<typeof start>> => {
    const holder = start('--input-type=module', '-e', holding, JSON.stringify(options));
    await holder.prints('opened');
    return holder;
  };
  const contend = async (dataDir: string): Promise<string> =>
    String((await node('--input-type=module', '-e', contending, dataDir)).stdout);

  test('an embedded member locks its directory, keeps its data, and reports unsupported features', async () => {
    // Too long for the address of a Unix socket inside it.
    const dataDir = join(home, 'long'.repeat(20));
    const { stdout } = await node('--input-type=module', '-e', embedding, dataDir);
    expect(JSON.parse(String(stdout))).toEqual({
      second: expect.stringContaining('in use by this process'),
      defragmented: system === 'win32' ? expect.stringContaining(`kvctl defrag --data-dir "${dataDir}"`) : 'done',
      value: 'kept',
    });
    expect(readdirSync(dataDir).includes('lock.tmp')).toBe(system === 'win32');
    expect((await node(kvctlProgram, 'defrag', '--data-dir', dataDir)).stdout).toContain('Finished defragmenting');
  });

  test('a paused owner keeps the lock, and a killed one loses it', async () => {
    const dataDir = join(home, 'paused');
    const owner = await hold({ dataDir });
    owner.child.kill('SIGSTOP');
    expect(await contend(dataDir)).toContain(`in use by process ${owner.child.pid}`);
    // Releases before 0.15.0 check only these.
    const { dev, ino } = statSync(dataDir);
    if (system === 'win32') await expect(listenOnPipe(`quorate-${dev}-${ino}`)).rejects.toThrow('EADDRINUSE');
    // File watchers cannot open the file of Windows, and skip it because of its name.
    expect(readdirSync(join(dataDir, 'lock.tmp'))).toEqual([system === 'win32' ? 'held~' : expect.any(String)]);
    await owner.kill();
    expect(await contend(dataDir)).toBe('opened\n');
  });

  test.for(['darwin', 'linux'])('a directory that a killed owner left here opens on %s', async (other) => {
    const [dataDir, copy] = [join(home, `for-${other}`), join(home, `on-${other}`)];
    await (await hold({ dataDir, shared: true })).kill();
    // Archives omit sockets, and macOS adds metadata files.
    cpSync(dataDir, copy, { recursive: true, filter: (path) => !statSync(path).isSocket() });
    writeFileSync(join(copy, 'lock.tmp', '.DS_Store'), '');
    const emulation = other === 'linux' ? {} : { ...env, QUORATE_TEST_PLATFORM: other };
    const args = ['--input-type=module', '-e', contending, copy];
    expect((await run(process.execPath, args, { env: { ...process.env, ...emulation } })).stdout).toBe('opened\n');
  });

  test('kvd serves kvctl, and Linux-only features report that', async () => {
    const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
    const place = { name: system, directory: join(home, 'kvd'), clientPort, peerPort };
    const kvd = new KvdProcess({ ...place, initialCluster: `${system}=http://127.0.0.1:${peerPort}`, flags: [] });
    const kvctl = (...args: string[]): ReturnType<typeof run> =>
      node(kvctlProgram, '--endpoints', kvd.endpoint, ...args);
    kvd.start({ env });
    try {
      await kvd.healthy(60_000);
      expect((await kvctl('put', 'a', 'b')).stdout).toBe('OK\n');
      await expect(kvctl('standby', 'run', 'group', '--', 'true')).rejects.toThrow('standby run needs Linux');
    } finally {
      await kvd.kill('SIGTERM');
    }
  });

  if (system !== 'win32') return;

  test('honors the pipe that an older release holds as its lock', async () => {
    const dataDir = join(home, 'older');
    mkdirSync(dataDir);
    const { dev, ino } = statSync(dataDir);
    await listenOnPipe(`quorate-${dev}-${ino}`);
    expect(await contend(dataDir)).toContain('in use by another process');
  });

  test('processes and kvctl follow a takeover, and ignore the pipe of a dead owner', async () => {
    const options = { dataDir: join(home, 'shared'), shared: true, thread: true };
    const kvctl = [kvctlProgram, '--data-dir', options.dataDir];
    const first = await hold(options);
    const second = await hold(options);
    const watch = start(...kvctl, 'watch', 'key', '--rev=1');
    await node(...kvctl, 'put', 'key', 'before');
    await watch.prints('before');
    await first.kill();
    await vi.waitFor(() => node(...kvctl, 'put', 'key', 'after'), 60_000);
    await watch.prints('after');

    await Promise.all([watch.kill(), second.kill()]);
    const name = readFileSync(join(options.dataDir, 'socket.tmp', 'member'), 'latin1').slice(0, 32);
    const onConnection = vi.fn();
    (await listenOnPipe(`quorate-${name}`)).on('connection', onConnection);
    await expect(node(...kvctl, 'get', 'key')).rejects.toThrow('no process has opened');
    await hold(options);
    expect(onConnection).not.toHaveBeenCalled();
  });

  test('open rejects if the pipe of the owner denies access', async () => {
    const options = { dataDir: join(home, 'elevated'), shared: true };
    await hold(options);
    const program = `process.env.QUORATE_TEST_PIPES = 'denied'; ${holding}`;
    await expect(node('--input-type=module', '-e', program, JSON.stringify(options))).rejects.toThrow(
      'as administrator',
    );
  });

  test('a store that is filling up recommends offline defragmentation', async () => {
    const dataDir = join(home, 'filling');
    const program = `
      import { open } from ${JSON.stringify(quorate)};
      const db = await open({ dataDir: process.argv[1], tuning: { quotaBackendBytes: 2_000_000 } });
      for (let i = 0; i < 33; i++) await db.text.put('key/' + i, 'x'.repeat(50_000));
      process.stdin.resume();
    `;
    await start('--input-type=module', '-e', program, dataDir).prints('run: kvctl defrag --data-dir');
  });
});
