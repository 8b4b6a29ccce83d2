/** Tests the container image's health check against typical member configurations. */
import { afterAll, expect, test } from 'vitest';
import { type CommandResult, runCommand } from '../../support/cli/kvctl.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { enableUsers } from '../../support/security/users.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const program = new URL('../../../deploy/healthcheck.mjs', import.meta.url).pathname;
const authority = new TestCa();
afterAll(() => authority.close());

/** Runs the check with the environment of a member that serves clients at `url`. */
const check = (url: string): Promise<CommandResult> =>
  runCommand(process.execPath, [program], { env: { KVD_LISTEN_CLIENT_URLS: url } });

test('reports healthy with authentication, TLS and client certificates until the member stops', async () => {
  const { cert, key } = authority.issue('m1');
  const cluster = await KvdCluster.start(1, ['--bcrypt-cost', '4']);
  try {
    const [member] = cluster.members;
    const { clientPort } = member!.options;
    await enableUsers(member!.endpoint, []);
    expect(await check(`http://127.0.0.1:${clientPort}`)).toMatchObject({ code: 0, stderr: '' });
    await member!.kill('SIGTERM');

    const url = `https://127.0.0.1:${clientPort}`;
    const tls = ['--cert-file', cert, '--key-file', key, '--listen-client-urls', url, '--advertise-client-urls', url];
    for (const flags of [tls, [...tls, '--client-cert-auth', '--trusted-ca-file', authority.cert]]) {
      member!.start({ flags });
      await expect.poll(() => check(url), { timeout: 60_000 }).toMatchObject({ code: 0, stderr: '' });
      await member!.kill('SIGTERM');
      expect(await check(url)).toMatchObject({ code: 1, stderr: expect.stringContaining('ECONNREFUSED') });
    }
  } finally {
    await cluster.close();
  }
});
