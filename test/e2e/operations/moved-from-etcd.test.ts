/**
 * Runs kvd in place of etcd in an existing deployment: ETCD_ environment variables, sd_notify,
 * HTTP/2 health checks, authenticated clients, and more connections than the file descriptor limit.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findProgram, needs } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { freePorts } from '../../support/ports.ts';
import { kvdProgram, waitFor } from '../../support/servers/kvd-process.ts';

const fileLimit = 300;
const hasPerl = findProgram('perl') !== undefined;
/** A fake service manager on an abstract socket, which prints the messages that it receives. */
const manager = `
use Socket;
my $s;
$| = 1;
socket($s, AF_UNIX, SOCK_DGRAM, 0) && bind($s, pack_sockaddr_un("\\0" . $ARGV[0])) or die;
print "listening\\n";
while (defined recv($s, my $text, 100, 0)) { print "$text\\n" }
`;

const directory = mkdtempSync(join(tmpdir(), 'kvd-moved-'));
const notifyName = `kvd-moved-${process.pid}`;
const processes: ChildProcess[] = [];
let reported = '';
let log = '';
let plain: string;
let secure: string;
let monitored: string;

beforeAll(async () => {
  const [plainPort, securePort, metricsPort, peerPort] = await freePorts(4);
  plain = `http://127.0.0.1:${plainPort}`;
  secure = `https://127.0.0.1:${securePort}`;
  monitored = `https://127.0.0.1:${metricsPort}`;
  const peer = `http://127.0.0.1:${peerPort}`;
  if (hasPerl) {
    const listener = spawn('perl', ['-e', manager, notifyName], { stdio: ['ignore', 'pipe', 'inherit'] });
    processes.push(listener);
    listener.stdout.on('data', (data) => {
      reported += data;
    });
    await once(listener.stdout, 'data');
  }
  const env = {
    ...process.env,
    ETCD_NAME: 'm',
    ETCD_DATA_DIR: join(directory, 'm'),
    ETCD_LISTEN_CLIENT_URLS: `${plain},${secure},unix://${directory}/plain,unixs://${directory}/secure`,
    ETCD_ADVERTISE_CLIENT_URLS: plain,
    ETCD_LISTEN_METRICS_URLS: monitored,
    ETCD_LISTEN_PEER_URLS: peer,
    ETCD_INITIAL_ADVERTISE_PEER_URLS: peer,
    ETCD_INITIAL_CLUSTER: `m=${peer}`,
    ETCD_AUTO_TLS: 'true',
    ETCD_LOGGER: 'zap',
    NOTIFY_SOCKET: `@${notifyName}`,
  };
  const start = `ulimit -n ${fileLimit}; exec "$0" "$1"`;
  const kvd = spawn('sh', ['-c', start, process.execPath, kvdProgram], { env, stdio: ['ignore', 'ignore', 'pipe'] });
  processes.push(kvd);
  kvd.stderr.on('data', (data) => {
    log += data;
  });
  await waitFor(`ready to serve\n${log}`, 40_000, async () => (log.includes('ready to serve') ? true : undefined));
});

afterAll(async () => {
  for (const child of processes) {
    if (child.exitCode === null && child.kill()) await once(child, 'exit');
  }
  rmSync(directory, { recursive: true });
});

/** Returns the status and body of an HTTP/2 request. */
function get(origin: string, path: string): Promise<readonly [status: unknown, body: string]> {
  return new Promise((resolve, reject) => {
    const session = connect(origin, { rejectUnauthorized: false });
    session.on('error', reject);
    const request = session.request({ ':path': path });
    let status: unknown;
    let body = '';
    request.on('response', (headers) => {
      status = headers[':status'];
    });
    request.on('data', (data) => {
      body += data;
    });
    request.on('close', () => {
      session.destroy();
      resolve([status, body]);
    });
  });
}

test('notifies systemd when a member with etcd settings is ready', needs('perl'), async () => {
  await waitFor('READY=1', 20_000, async () => (reported.includes('READY=1\n') ? true : undefined));
});

test('serves health, metrics and version over HTTP/2, with and without TLS, also on metrics ports', async () => {
  for (const origin of [plain, secure, monitored]) {
    for (const path of ['/health', '/livez', '/readyz', '/metrics']) {
      const [status, body] = await get(origin, path);
      expect([origin, path, status, body.length > 0]).toEqual([origin, path, 200, true]);
    }
  }
  expect((await get(secure, '/version'))[1]).toContain('etcdserver');
});

test('kvctl reaches a member through Unix sockets, with and without TLS', async () => {
  const line = { args: ['endpoint', 'health', '--insecure-skip-tls-verify'] };
  for (const endpoint of [`unix://${directory}/plain`, `unixs://${directory}/secure`]) {
    expect(await runKvctlHere(line, endpoint)).toMatchObject({ code: 0, stderr: '' });
  }
});

test('writes and health checks succeed with more connections than the file descriptor limit', async () => {
  const client = new Client({ endpoints: [new URL(plain).host] });
  await client.kv.put('a', 'b');
  const sessions = Array.from({ length: fileLimit }, () => connect(plain).on('error', () => {}));
  const ends = sessions.map(
    (session) =>
      new Promise<string>((resolve) => {
        session.once('remoteSettings', () => resolve('served'));
        session.once('close', () => resolve('closed'));
      }),
  );
  const outcomes = await Promise.all(ends);
  const served = outcomes.filter((outcome) => outcome === 'served').length;
  expect(served).toBeGreaterThan(50);
  expect(served).toBeLessThanOrEqual(fileLimit - 150);
  for (let i = 0; i < 20; i++) await client.kv.put(`k${i}`, 'x'.repeat(100_000), {}, { timeoutMs: 20_000 });
  const [, metrics] = await get(monitored, '/metrics');
  const refused = Number(/^quorate_connections_refused_total (\d+)$/m.exec(metrics)?.[1]);
  expect(refused).toBeGreaterThanOrEqual(fileLimit - served);
  expect(log.match(/too many open files/g)).toHaveLength(1);
  for (const session of sessions) session.destroy();
  client.close();
});
