/** Tests peer TLS with three members, using certificates from one CA and self-signed ones. */
import { readFileSync } from 'node:fs';
import { connect } from 'node:tls';
import { afterAll, expect, test } from 'vitest';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const ca = new TestCa();
afterAll(() => ca.close());

/** Three members whose peer URLs are https. */
async function secureCluster(flagsOf: (name: string) => readonly string[]): Promise<KvdCluster> {
  const cluster = await KvdCluster.create(3);
  const urlOf = (port: number): string => `https://127.0.0.1:${port}`;
  const initial = cluster.members.map(({ options }) => `${options.name}=${urlOf(options.peerPort)}`).join(',');
  for (const member of cluster.members) {
    const url = urlOf(member.options.peerPort);
    const urls = ['--listen-peer-urls', url, '--initial-advertise-peer-urls', url, '--initial-cluster', initial];
    member.start({ flags: [...urls, ...flagsOf(member.options.name)] });
  }
  await cluster.healthy(60_000);
  return cluster;
}

/** Connects without a certificate, and resolves with the reason that the connection closed. */
function dialWithout(port: number): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port, ca: readFileSync(ca.cert), ALPNProtocols: ['h2'] });
    socket.on('error', (error) => resolve(error.message));
    socket.on('close', () => resolve('closed'));
  });
}

test('three members with certificates replicate and reject other peers', async () => {
  const cluster = await secureCluster((name) => {
    const { cert, key } = ca.issue(name);
    const auth = ['--peer-client-cert-auth', '--peer-trusted-ca-file', ca.cert, '--peer-cert-allowed-cn', 'm1,m2,m3'];
    return ['--peer-cert-file', cert, '--peer-key-file', key, ...auth];
  });
  try {
    const [first, second, third] = cluster.members.map(({ endpoint }) => endpoint) as [string, string, string];
    expect(await runKvctlHere({ args: ['put', 'k', 'v'] }, first)).toMatchObject({ code: 0 });
    for (const endpoint of [second, third]) {
      expect(await runKvctlHere({ args: ['get', 'k'] }, endpoint)).toMatchObject({ code: 0, stdout: 'k\nv\n' });
    }
    expect(await dialWithout(cluster.members[0]!.options.peerPort)).toMatch(/certificate required|closed|ECONNRESET/);
  } finally {
    await cluster.close();
  }
});

test('three members with --peer-auto-tls replicate', async () => {
  const cluster = await secureCluster(() => ['--peer-auto-tls']);
  try {
    const [first, , third] = cluster.members.map(({ endpoint }) => endpoint) as [string, string, string];
    expect(await runKvctlHere({ args: ['put', 'k', 'v'] }, first)).toMatchObject({ code: 0 });
    expect(await runKvctlHere({ args: ['get', 'k'] }, third)).toMatchObject({ code: 0, stdout: 'k\nv\n' });
  } finally {
    await cluster.close();
  }
});
