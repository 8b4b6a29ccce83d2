/** Config files with the settings that Pigsty and k3s generate for etcd start a member. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { kvdProgram, waitFor } from '../../support/servers/kvd-process.ts';

let ca: TestCa;
let child: ChildProcess | undefined;
let stderr: string;
beforeEach(() => {
  ca = new TestCa();
  stderr = '';
});
afterEach(async () => {
  if (child?.kill('SIGKILL') === true) await once(child, 'exit');
  ca.close();
});

/** Starts a member, and resolves with its client port once `log` says that it is ready. */
async function start(settings: string, log = (): string => stderr): Promise<number> {
  const [client, secure, peer] = (await freePorts(3)) as [number, number, number];
  const { cert, key } = ca.issue('member');
  const tls = `{ cert-file: ${cert}, key-file: ${key}, trusted-ca-file: ${ca.cert}, client-cert-auth: true }`;
  const file = join(ca.directory, 'etcd.conf');
  writeFileSync(
    file,
    `name: one
data-dir: ${join(ca.directory, 'data')}
initial-cluster: one=https://127.0.0.1:${peer}
initial-advertise-peer-urls: https://127.0.0.1:${peer}
listen-peer-urls: https://127.0.0.1:${peer}
listen-client-urls: http://127.0.0.1:${client},https://127.0.0.1:${secure}
advertise-client-urls: http://127.0.0.1:${client}
client-transport-security: ${tls}
peer-transport-security: ${tls}
logger: zap
${settings}`,
  );
  const kvd = spawn(process.execPath, [kvdProgram, '--config-file', file], { stdio: ['ignore', 'ignore', 'pipe'] });
  child = kvd;
  kvd.stderr.on('data', (chunk: Buffer) => {
    stderr += chunk;
  });
  await waitFor('the member is ready', 60_000, async () => {
    if (kvd.exitCode !== null) throw new Error(`kvd exited: ${stderr}${log()}`);
    return log().includes('ready to serve client requests') || undefined;
  });
  return client;
}

async function statusOf(port: number, path: string): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`);
  await response.arrayBuffer();
  return response.status;
}

test('Pigsty: starts, and rotates and compresses a full log file', async () => {
  const log = join(ca.directory, 'etcd.log');
  writeFileSync(log, '\n'.repeat(1024 * 1024));
  const settings = `
quota-backend-bytes: 17179869184
auto-compaction-mode: periodic
auto-compaction-retention: "24h"
log-outputs: ["${log}"]
enable-log-rotation: true
log-rotation-config-json: '{"maxsize": 1, "maxage": 14, "maxbackups": 0, "localtime": true, "compress": true}'
`;
  const currentLog = (): string => readFileSync(log, { encoding: 'utf8', flag: 'a+' });
  expect(await statusOf(await start(settings, currentLog), '/health')).toBe(200);
  const rotated = (): string[] => readdirSync(ca.directory).filter((name) => name.startsWith('etcd-'));
  await expect.poll(rotated, { timeout: 20_000 }).toEqual([expect.stringMatching(/\.log\.gz$/)]);
});

test('k3s: starts, serves HTTP on its own port, and logs the ignored settings', async () => {
  const [http] = (await freePorts(1)) as [number];
  const client = await start(`
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
listen-client-http-urls: http://127.0.0.1:${http}
socket-options:
  reuse-address: true
  reuse-port: true
discovery-config:
  token: ""
  secure: { insecure-transport: true }
  auth: { username: ann }
`);
  expect([await statusOf(http, '/health'), await statusOf(client, '/health')]).toEqual([200, 404]);
  expect(stderr).toMatch(/socket-options\.reuse-port=true.*auth\.username=ann.*settings that have no effect/);
});
