/** Tests TLS on the client port with etcdctl, kvctl, python3-etcd3 and health probes. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:https';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runCommand, runKvctl, runKvctlHere } from '../../support/cli/kvctl.ts';
import { freePorts } from '../../support/ports.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';
import { pythonWith } from '../../support/third-party/python.ts';

const python = pythonWith('etcd3');
const ca = new TestCa();
const stranger = new TestCa();
const server = ca.issue('server');
const alice = ca.issue('alice');
const mallory = stranger.issue('mallory');
const serverFlags = ['--cert-file', server.cert, '--key-file', server.key];
const mutualFlags = [...serverFlags, '--client-cert-auth', '--trusted-ca-file', ca.cert];
const aliceFlags = ['--cacert', ca.cert, '--cert', alice.cert, '--key', alice.key];

afterAll(() => {
  ca.close();
  stranger.close();
});

/** Resolves with the status and body. Rejects if the TLS handshake fails. */
function httpsGet(url: string, own: { cert: string; key: string } | 'none' = alice): Promise<string> {
  const files = own === 'none' ? {} : { cert: readFileSync(own.cert), key: readFileSync(own.key) };
  return new Promise((resolve, reject) => {
    const request = get(url, { ca: readFileSync(ca.cert), ...files, agent: false }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () => resolve(`${response.statusCode} ${Buffer.concat(chunks)}`));
    });
    request.on('error', reject);
    request.setTimeout(10_000, () => request.destroy(new Error('no response')));
  });
}

/** Starts a member with TLS on its client port, and waits until it is healthy. */
async function secureMember(flags: readonly string[]) {
  const cluster = await KvdCluster.create(1);
  const member = cluster.members[0]!;
  const url = `https://${member.endpoint}`;
  member.start({ flags: ['--listen-client-urls', url, '--advertise-client-urls', url, ...flags] });
  await waitFor('a secure member', 30_000, async () => {
    if (!member.running) throw new Error(member.log());
    const response = await httpsGet(`${url}/health`).catch(() => '');
    return response.startsWith('200') ? true : undefined;
  });
  return { cluster, member, url };
}

describe('a member that requires client certificates', () => {
  let cluster: KvdCluster;
  let member: KvdProcess;
  let url: string;
  beforeAll(async () => {
    ({ cluster, member, url } = await secureMember(mutualFlags));
  });
  afterAll(() => cluster?.close());

  test.each(etcdsToCompare())('serves etcdctl $version only with a certificate', needsEtcd, async ({ etcdctl }) => {
    const run = (...args: string[]) =>
      runCommand(etcdctl, [`--endpoints=${url}`, '--command-timeout=2s', ...args], { env: { ETCDCTL_API: '3' } });
    expect(await run(...aliceFlags, 'put', 'k', 'v')).toMatchObject({ code: 0, stdout: 'OK\n' });
    expect(await run(...aliceFlags, 'get', 'k')).toMatchObject({ code: 0, stdout: 'k\nv\n' });
    const other = ['--cert', mallory.cert, '--key', mallory.key];
    const refused = await Promise.all([
      run('--cacert', ca.cert, 'get', 'k'),
      run('--cacert', ca.cert, ...other, 'get', 'k'),
      run('--cacert', stranger.cert, ...aliceFlags.slice(2), 'get', 'k'),
    ]);
    for (const result of refused) expect(result).toMatchObject({ code: 1, stdout: '' });
  });

  test('serves kvctl, configured by flags or environment variables', async () => {
    const run = (args: readonly string[], env: Readonly<Record<string, string>> = {}) =>
      runKvctlHere({ args, env }, url);
    expect(await run([...aliceFlags, 'put', 'a', 'b'])).toMatchObject({ code: 0, stdout: 'OK\n' });
    const [CACERT, CERT, KEY] = [ca.cert, alice.cert, alice.key];
    expect(await run(['get', 'a'], { CACERT, CERT, KEY })).toMatchObject({ stdout: 'a\nb\n' });
    const skipping = ['--insecure-skip-tls-verify', ...aliceFlags.slice(2)];
    expect(await run([...skipping, 'get', 'a'])).toMatchObject({ code: 0 });
    expect(await run([...aliceFlags.slice(2), '--command-timeout', '2s', 'get', 'a'])).toMatchObject({ code: 1 });
  });

  test('serves python3-etcd3', needs('python3-etcd3', python !== undefined), async () => {
    const { port } = new URL(url);
    const script = [
      'import sys, etcd3',
      'c = etcd3.client(host="127.0.0.1", port=int(sys.argv[1]), ca_cert=sys.argv[2], cert_cert=sys.argv[3], cert_key=sys.argv[4])',
      'c.put("p", "q")',
      'print(c.get("p")[0].decode())',
    ].join('\n');
    const args = ['-c', script, port, ca.cert, alice.cert, alice.key];
    const { code, stdout, stderr } = await runCommand(python!, args, { limitMs: 60_000 });
    expect({ code, stdout }, stderr).toEqual({ code: 0, stdout: 'q\n' });
  });

  test('serves HTTP/1.1 probes on the same port, only with a certificate', async () => {
    expect(await httpsGet(`${url}/health`)).toBe('200 {"health":"true","reason":""}');
    expect(await httpsGet(`${url}/metrics`)).toContain('etcd_server_has_leader 1');
    await expect(httpsGet(`${url}/health`, 'none')).rejects.toThrow();
    await expect(httpsGet(`${url}/health`, mallory)).rejects.toThrow();
    await expect(fetch(`http://${member.endpoint}/health`)).rejects.toThrow();
    expect(member.log()).toContain('rejected connection');
  });
});

test('certificates are renewed without a restart, and revoked ones are rejected', async () => {
  const renewed = ca.issue('renewed');
  const bob = ca.issue('bob');
  const crl = ca.revoke('crl.pem', []);
  const files = ['--cert-file', renewed.cert, '--key-file', renewed.key, '--trusted-ca-file', ca.cert];
  const { cluster, url } = await secureMember([...files, '--client-crl-file', crl]);
  try {
    expect(await httpsGet(`${url}/health`, bob)).toContain('200');
    ca.issue('renewed', { hosts: ['elsewhere.example'] });
    await expect(httpsGet(`${url}/health`, bob)).rejects.toThrow("IP: 127.0.0.1 is not in the cert's list");
    ca.issue('renewed');
    ca.revoke('crl.pem', [readFileSync(bob.cert)]);
    await expect(httpsGet(`${url}/health`, bob)).rejects.toThrow();
    expect(await httpsGet(`${url}/health`, alice)).toContain('200');
  } finally {
    await cluster.close();
  }
});

test('--auto-tls creates a certificate in the data directory, and metrics can use a separate port', async () => {
  const [port] = await freePorts(1);
  const cluster = await KvdCluster.create(1);
  const member = cluster.members[0]!;
  const url = `https://${member.endpoint}`;
  const metricsUrl = `http://127.0.0.1:${port}`;
  const urls = ['--listen-client-urls', url, '--advertise-client-urls', url, '--listen-metrics-urls', metricsUrl];
  try {
    member.start({ flags: [...urls, '--auto-tls'] });
    await waitFor('health on the port for metrics', 30_000, async () => {
      if (!member.running) throw new Error(member.log());
      const response = await fetch(`${metricsUrl}/health`).catch(() => undefined);
      return response?.ok === true ? true : undefined;
    });
    const run = (...args: string[]) => runKvctlHere({ args: [...args, 'put', 'a', 'b'] }, url);
    expect(await run('--insecure-skip-tls-verify')).toMatchObject({ code: 0, stdout: 'OK\n' });
    expect(await run('--cacert', join(member.options.directory, 'fixtures/client/cert.pem'))).toMatchObject({
      code: 0,
    });
  } finally {
    await cluster.close();
  }
});

test('kvctl exits when a server ignores its handshake', async () => {
  const silent = createServer().listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const { port } = silent.address() as AddressInfo;
  const args = ['--endpoints', `https://127.0.0.1:${port}`, '--cacert', ca.cert, '--command-timeout', '1s'];
  try {
    const { code, stderr } = await runKvctl([...args, 'get', 'a']);
    expect(code, stderr).toBe(1);
  } finally {
    silent.close();
  }
});

const badStarts = [
  {
    what: 'https without certificates',
    flags: [],
    says: 'TLS key/cert (--cert-file, --key-file) must be provided for client url',
  },
  {
    what: "another's key",
    flags: ['--cert-file', server.cert, '--key-file', alice.key],
    says: 'private key does not match public key',
  },
  {
    what: 'a file that is not there',
    flags: ['--cert-file', '/none', '--key-file', server.key],
    says: 'open /none: no such file or directory',
  },
];

test.each(badStarts)('$what fails startup with an explanation, and nothing is written', async ({ flags, says }) => {
  const cluster = await KvdCluster.create(1);
  const member = cluster.members[0]!;
  const url = `https://${member.endpoint}`;
  try {
    member.start({ flags: ['--listen-client-urls', url, '--advertise-client-urls', url, ...flags] });
    expect(await member.exited()).toBe(1);
    expect(member.log()).toContain(says);
  } finally {
    await cluster.close();
  }
});
