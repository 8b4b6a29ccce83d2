/** Tests the kvd process: startup errors, configuration and shutdown. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, credentials } from '@grpc/grpc-js';
import { needs } from '@quorate/base/testing';
import { HealthCheckRequest, services } from '@quorate/proto';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { CommandSession } from '../../support/cli/command-session.ts';
import { type CommandResult, runCommand, runKvctlHere } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';
import { otherNodes } from '../../support/vitest/process-pool.ts';

const kvdProgram = join(root, 'dist', 'bin', 'kvd.cjs');

const clusters: KvdCluster[] = [];
let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'kvd-daemon-'));
});
afterEach(async () => {
  for (const cluster of clusters.splice(0)) await cluster.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Prepares a single member without starting it. */
async function single(...flags: string[]): Promise<KvdProcess> {
  const cluster = await KvdCluster.create(1, flags);
  clusters.push(cluster);
  return cluster.members[0]!;
}

async function running(...flags: string[]): Promise<KvdProcess> {
  const member = await single(...flags);
  member.start();
  await member.healthy();
  return member;
}

/** Runs kvd until it exits. */
function run(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<CommandResult> {
  return runCommand(process.execPath, [kvdProgram, ...args], { env, limitMs: 20_000 });
}

function urls(clientPort: number, peerPort: number): string[] {
  const client = `http://127.0.0.1:${clientPort}`;
  const peer = `http://127.0.0.1:${peerPort}`;
  return [
    ...['--listen-client-urls', client, '--advertise-client-urls', client],
    ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer],
  ];
}

async function get(port: number, path: string): Promise<string> {
  return (await fetch(`http://127.0.0.1:${port}${path}`)).text();
}

/** Whether the port is closed. */
function isRefused(endpoint: string): Promise<boolean> {
  const [host, port] = endpoint.split(':');
  return new Promise((resolve) => {
    const socket = connect(Number(port), host!);
    socket.once('connect', () => {
      socket.destroy();
      resolve(false);
    });
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code === 'ECONNREFUSED'));
  });
}

test('logs JSON lines and returns etcd errors under --frozen-intrinsics', async () => {
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const node = [process.execPath, '--frozen-intrinsics', '--no-warnings'];
  const kvd = new CommandSession([...node, kvdProgram, '--data-dir', directory, ...urls(clientPort, peerPort)]);
  onTestFinished(() => kvd.kill());
  await kvd.warns(/ready to serve client requests/);
  const response = await fetch(`http://127.0.0.1:${clientPort}/v3/kv/put`, { method: 'POST', body: '{}' });
  expect(await response.json()).toMatchObject({ message: 'etcdserver: key is not provided' });
  kvd.signal('SIGTERM');
  const { end, stderr } = await kvd.ended();
  const lines = stderr.trimEnd().split('\n');
  expect([end, lines.map((line) => JSON.parse(line))[0]]).toMatchObject([
    0,
    { msg: 'starting kvd', caller: expect.stringMatching(/^dist\/.*:\d+$/) },
  ]);
});

test('says on a terminal where it listens and where the dashboard is', needs('script'), async () => {
  const [peerPort = 0] = await freePorts(1);
  const line = [process.execPath, kvdProgram, '--data-dir', directory, ...urls(0, peerPort)].map((word) => `'${word}'`);
  const terminal = new CommandSession(['script', '-qec', `exec ${line.join(' ')}`, '/dev/null']);
  onTestFinished(() => terminal.kill());
  const [, client, dashboard] = await terminal.says(/Clients: +(\S+)\s+Dashboard: (\S+)\s/);
  expect([dashboard, (await fetch(dashboard!)).status]).toEqual([`${client}/dashboard`, 200]);
  terminal.type('\x03');
  expect((await terminal.ended()).end).toBe(0);
});

describe('a failed startup', () => {
  test('exits with 2 and prints the usage for malformed flags', async () => {
    const { code, stderr } = await run(['--heartbeat-interval', 'abc']);
    expect(code).toBe(2);
    expect(stderr).toContain('invalid value "abc" for flag -heartbeat-interval: parse error');
    expect(stderr).toContain('Usage:');
  });

  test.each([
    [['--election-timeout', '300'], '--election-timeout[300ms] should be at least as 5 times'],
    [
      ['--initial-cluster', 'b=http://localhost:2380'],
      'couldn\'t find local name \\"default\\" in the initial cluster',
    ],
    [['--initial-cluster-state', 'existing'], 'could not retrieve cluster information from the given URLs'],
  ])('%s exit with 1, log the error of etcd, and write nothing', async (flags, words) => {
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const dataDir = join(directory, 'data');
    const { code, stderr } = await run(['--data-dir', dataDir, ...urls(clientPort, peerPort), ...flags]);
    expect(code).toBe(1);
    expect(stderr).toContain(words);
    expect(existsSync(dataDir) ? readdirSync(dataDir) : []).toEqual([]);
  });

  test('an environment variable that conflicts with its flag, or an unknown crash point, exits with 1', async () => {
    const both = await run(['--name', 'a'], { KVD_NAME: 'b' });
    expect(both).toMatchObject({ code: 1 });
    expect(both.stderr).toContain('conflicting environment variable "KVD_NAME"');
    const crash = await run(['--data-dir', join(directory, 'data')], { KVD_CRASH_AT: 'nonsense' });
    expect(crash).toMatchObject({ code: 1 });
    expect(crash.stderr).toContain('unknown crash point');
  });

  test("exits with 1 instead of serving an empty store beside etcd's default directory", async () => {
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const name = join(directory, 'm1');
    mkdirSync(`${name}.etcd/member`, { recursive: true });
    const refused = await run(['--name', name, ...urls(clientPort, peerPort)]);
    expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('m1.etcd contains etcd data') });
    expect(readdirSync(directory)).toEqual(['m1.etcd']);
  });

  test('names a client port that is in use, and leaves the directory unchanged', async () => {
    const first = await running();
    const [peerPort = 0] = await freePorts(1);
    const dataDir = join(directory, 'data');
    const { code, stderr } = await run(['--data-dir', dataDir, ...urls(first.options.clientPort, peerPort)]);
    expect(code).toBe(1);
    expect(stderr).toContain(`listen tcp 127.0.0.1:${first.options.clientPort}: bind: address already in use`);
    expect(readdirSync(dataDir)).toEqual([]);
  });

  test('names a peer port that is in use', async () => {
    const first = await running();
    const [clientPort = 0] = await freePorts(1);
    const peerUrl = `http://127.0.0.1:${first.options.peerPort}`;
    const flags = ['--data-dir', join(directory, 'data'), '--initial-cluster', `default=${peerUrl}`];
    const { code, stderr } = await run([...flags, ...urls(clientPort, first.options.peerPort)]);
    expect(code).toBe(1);
    expect(stderr).toContain(`cannot listen on peer URL ${peerUrl}`);
  });

  test('exits with 3 for a corrupt WAL, names the file, and leaves it unchanged', async () => {
    const member = await running();
    const client = new RawClient(member.endpoint);
    for (let i = 0; i < 20; i++) await client.put(`key${i}`, 'x'.repeat(1_000));
    client.close();
    await member.kill('SIGKILL');
    const walDir = join(member.options.directory, 'wal');
    const segment = readdirSync(walDir)
      .filter((name) => name.endsWith('.wal'))
      .sort()[0]!;
    const bytes = readFileSync(join(walDir, segment));
    bytes.fill(0xff, 400, 500);
    writeFileSync(join(walDir, segment), bytes);
    member.start();
    expect(await member.exited()).toBe(3);
    expect(member.log()).toContain(segment);
    expect(readFileSync(join(walDir, segment)).equals(bytes)).toBe(true);
  });
});

describe('a running kvd', () => {
  const node = otherNodes()[0]?.program;

  test('saves its compile cache before it exits or crashes', needs('Node.js 24', node !== undefined), async () => {
    const member = await single();
    member.start({ env: { NODE_COMPILE_CACHE: directory }, node: node! });
    const files = () => readdirSync(directory, { recursive: true, withFileTypes: true }).filter((one) => one.isFile());
    await waitFor('a file in the compile cache', 60_000, async () => files()[0]);
    expect(member.running).toBe(true);
  });

  test('serves metrics and health on a separate port, with optional latency histograms', async () => {
    const [metricsPort = 0] = await freePorts(1);
    const member = await running('--listen-metrics-urls', `http://127.0.0.1:${metricsPort}`, '--metrics', 'extensive');
    const client = new RawClient(member.endpoint);
    await client.put('a', 'b');
    client.close();
    expect(await get(metricsPort, '/health')).toBe('{"health":"true","reason":""}');
    expect(await get(metricsPort, '/readyz')).toBe('ok\n');
    expect(await get(metricsPort, '/version')).toBe('404 page not found\n');
    const metrics = await get(metricsPort, '/metrics');
    const labels = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"';
    expect(metrics).toContain(`grpc_server_handled_total{grpc_code="OK",${labels}} 1`);
    expect(metrics).toContain(`grpc_server_handling_seconds_count{${labels}} 1`);
    expect(metrics).toMatch(/^process_resident_memory_bytes \d+$/m);
    expect(metrics).toMatch(/^etcd_server_id\{server_id="[0-9a-f]+"\} 1$/m);
  });

  test('keeps its WAL in --wal-dir across a restart', async () => {
    const walDir = join(directory, 'wal-elsewhere');
    const member = await running('--wal-dir', walDir);
    const client = new RawClient(member.endpoint);
    await client.put('a', 'b');
    await member.kill('SIGKILL');
    expect(readdirSync(walDir).some((name) => name.endsWith('.wal'))).toBe(true);
    expect(existsSync(join(member.options.directory, 'wal'))).toBe(false);
    member.start();
    await member.healthy();
    expect((await client.range({ key: Buffer.from('a') })).kvs[0]?.value.toString()).toBe('b');
    client.close();
  });

  test('refuses to replay an old --wal-dir into a restored store, and starts with a copy of the new WAL', async () => {
    const [dataDir, walDir, file] = ['data', 'wal', 'backup.db'].map((name) => join(directory, name)) as [
      string,
      string,
      string,
    ];
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const args = ['--data-dir', dataDir, '--wal-dir', walDir, ...urls(clientPort, peerPort)];
    const peerUrl = `http://127.0.0.1:${peerPort}`;
    const kvctl = async (...words: string[]): Promise<string> => {
      const result = await runKvctlHere({ args: words }, `127.0.0.1:${clientPort}`);
      expect(result).toMatchObject({ code: 0 });
      return result.stdout;
    };
    const whileRunning = async (use: () => Promise<unknown>): Promise<void> => {
      const child = spawn(process.execPath, [kvdProgram, ...args], { stdio: 'ignore' });
      const exited = once(child, 'exit');
      try {
        await use();
      } finally {
        child.kill();
        await exited;
      }
    };
    await whileRunning(async () => {
      await kvctl('--dial-timeout=30s', '--command-timeout=30s', 'put', 'a', 'saved');
      await kvctl('snapshot', 'save', file);
      await kvctl('put', 'a', 'unwanted');
    });
    rmSync(dataDir, { recursive: true });
    const member = ['--initial-cluster', `default=${peerUrl}`, '--initial-advertise-peer-urls', peerUrl];
    await kvctl('snapshot', 'restore', file, '--data-dir', dataDir, ...member);
    const walFiles = () =>
      readdirSync(walDir)
        .filter((name) => name.endsWith('.wal'))
        .map((name) => readFileSync(join(walDir, name)));
    const before = Buffer.concat(walFiles());
    expect(await run(args)).toMatchObject({ code: 1, stderr: expect.stringContaining('--wal-dir has another one') });
    // Without the restored WAL in the data directory, only the store's index shows it.
    const restoredWal = `${walDir}.restored`;
    renameSync(join(dataDir, 'wal'), restoredWal);
    expect(await run(args)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('check that --wal-dir has the restored WAL'),
    });
    expect(Buffer.concat(walFiles()).equals(before)).toBe(true);

    renameSync(restoredWal, join(dataDir, 'wal'));
    renameSync(walDir, `${walDir}.old`);
    cpSync(join(dataDir, 'wal'), walDir, { recursive: true });
    await whileRunning(async () => {
      expect(await kvctl('--dial-timeout=30s', '--command-timeout=30s', 'get', 'a')).toBe('a\nsaved\n');
    });
  });

  test('uses only the config file when it has one', async () => {
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const client = `http://127.0.0.1:${clientPort}`;
    const peer = `http://127.0.0.1:${peerPort}`;
    const logFile = join(directory, 'kvd.log');
    const settings = {
      name: 'filed',
      'data-dir': join(directory, 'data'),
      'listen-client-urls': client,
      'advertise-client-urls': client,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'log-outputs': logFile,
      'log-format': 'console',
      'heartbeat-interval': 50,
      'election-timeout': 500,
    };
    const file = join(directory, 'kvd.json');
    writeFileSync(file, JSON.stringify(settings));
    const refused = await run(['--config-file', file], { KVD_DATA_DIR: join(directory, 'other') });
    expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('KVD_DATA_DIR conflicts with data-dir') });
    const ended = runCommand(process.execPath, [kvdProgram, '--config-file', file]);
    await waitFor('health', 30_000, async () => {
      const response = await fetch(`${client}/health`).catch(() => undefined);
      return response?.ok === true ? true : undefined;
    });
    const { pid } = JSON.parse(readFileSync(join(directory, 'data', 'lock'), 'utf8')) as { pid: number };
    process.kill(pid, 'SIGTERM');
    expect(await ended).toMatchObject({ code: 0, stdout: '', stderr: '' });
    const log = readFileSync(logFile, 'utf8');
    expect(log).toMatch(/^\S+Z\tinfo\tloading the configuration from a file\t/m);
    expect(log).toMatch(/^\S+Z\tinfo\tready to serve client requests$/m);
    expect(existsSync(join(directory, 'other'))).toBe(false);
  });

  test('opens no debugger on SIGUSR1', async () => {
    const member = await running();
    member.signal('SIGUSR1');
    const client = new RawClient(member.endpoint);
    await client.put('a', 'b');
    client.close();
    expect(member.log()).not.toContain('Debugger');
    expect(member.running).toBe(true);
  });
});

describe('shutdown', () => {
  test('exits with 0 on SIGTERM and SIGINT, and keeps all data', async () => {
    const member = await running();
    const client = new RawClient(member.endpoint);
    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
      await client.put('last', signal);
      expect(await member.kill(signal)).toBe(0);
      expect(existsSync(join(member.options.directory, 'lock'))).toBe(false);
      member.start();
      await member.healthy();
      expect((await client.range({ key: Buffer.from('last') })).kvs[0]?.value.toString()).toBe(signal);
    }
    client.close();
  });

  test('works while the member is waiting for a quorum', async () => {
    const cluster = await KvdCluster.create(3);
    clusters.push(cluster);
    const alone = cluster.members[0]!;
    alone.start();
    const says = 'not serving clients yet: waiting for a leader';
    await waitFor('its log', 30_000, async () => (alone.log().includes(says) ? true : undefined));
    expect(await alone.kill('SIGTERM')).toBe(0);
  });

  test('waits briefly for open streams, and exits immediately on a second signal', async () => {
    const member = await running();
    const client = new Client(member.endpoint, credentials.createInsecure());
    const path = services.health.methods.watch.path;
    const same = (bytes: Buffer): Buffer => bytes;
    const stream = client.makeServerStreamRequest(path, same, same, HealthCheckRequest.encode({ service: '' }));
    stream.on('error', () => {});
    await new Promise((resolve) => stream.once('data', resolve));
    member.signal('SIGTERM');
    await waitFor('the port to close', 30_000, async () => ((await isRefused(member.endpoint)) ? true : undefined));
    expect(member.running).toBe(true);
    expect(await member.kill('SIGINT')).toBe('SIGKILL');
    client.close();
  });
});

test('rejects a data directory that is a file', async () => {
  const file = join(directory, 'file');
  writeFileSync(file, '');
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const { code, stderr } = await run(['--data-dir', file, ...urls(clientPort, peerPort)]);
  expect(code).toBe(1);
  expect(stderr).toContain('cannot open data-dir');
});
