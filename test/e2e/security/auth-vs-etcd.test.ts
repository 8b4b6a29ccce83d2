/**
 * Runs etcdctl's user and role commands against kvd and etcd, both with JWT tokens, and compares
 * output and exit codes.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { neutralEnvironment, runBytes } from '../../support/cli/byte-command.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const installation = installedEtcds().at(-1);
const isOld = installation?.minor === '3.4' || installation?.minor === '3.5';
const directory = mkdtempSync(join(tmpdir(), 'kvd-jwt-'));
const secret = join(directory, 'secret');
const flags = ['--bcrypt-cost', '4', '--auth-token', `jwt,sign-method=HS256,priv-key=${secret}`];

/** The commands run in order, and each depends on the earlier ones. */
const walk: readonly string[] = [
  'auth status',
  'auth enable',
  'user add root:rootpw',
  'user add alice:pw',
  'user add alice:pw',
  'user add card --no-password',
  'user list',
  'role add app',
  'role grant-permission app readwrite --prefix /app/',
  'role grant-permission app read /shared',
  'role grant-permission app write --from-key z',
  'role grant-permission app read b a',
  'role get app',
  'role list',
  'user grant-role alice app',
  'user grant-role alice none',
  'user get alice --detail',
  'put /app/a 1',
  'put /shared 1',
  'put /other 1',
  'auth enable',
  'auth status',
  'get /app/a',
  '--user root:rootpw auth status',
  '--user alice:pw get --prefix /app/',
  '--user alice:pw get /other',
  '--user alice:pw get --prefix /',
  '--user alice:pw put /app/b 2',
  '--user alice:pw put /shared 2',
  '--user alice:pw put --prev-kv zz 2',
  '--user alice:pw del /app/b --prev-kv',
  '--user alice:pw del /shared',
  '--user alice:wrong get /app/a',
  '--user card:pw get /app/a',
  '--user alice:pw user get alice',
  '--user alice:pw user get root',
  '--user alice:pw role get app',
  '--user alice:pw role add more',
  '--user alice:pw alarm list',
  '--user alice:pw member list -w fields',
  'member list',
  '--user alice:pw defrag',
  '--user alice:pw endpoint health',
  '--user root:rootpw role get root',
  '--user root:rootpw user delete root',
  '--user root:rootpw user passwd alice --interactive=false < new',
  '--user alice:pw get /app/a',
  '--user alice:new get /app/a',
  '--user root:rootpw role revoke-permission app /shared',
  '--user root:rootpw role revoke-permission app --prefix /app/',
  '--user alice:new get /app/a',
  '--user root:rootpw user revoke-role alice app',
  '--user root:rootpw role delete app',
  '--user root:rootpw auth disable',
  'auth disable',
  'get /app/a',
];

/** Responses of newer servers where etcd 3.5 differs, as its etcdctl prints them. */
const sinceThen: Readonly<Record<string, string>> = {
  'auth status': '0 Authentication Status: true\nAuthRevision: 11\n',
  '--user alice:pw defrag': '1 Failed to defragment etcd member[<endpoint>] (etcdserver: permission denied)\n',
  '--user root:rootpw role get root':
    '0 Role root\nKV Read:\n\t[, <open ended> (prefix )\nKV Write:\n\t[, <open ended> (prefix )\n',
};

async function ctl(endpoint: string, line: string): Promise<string> {
  const [words, stdin] = line.split(' < ');
  const { code, stdout, stderr } = await runBytes(
    [installation!.etcdctl, '--endpoints', endpoint, ...words!.split(' ')],
    {
      ...(stdin === undefined ? {} : { stdin }),
      env: { ...neutralEnvironment(), ETCDCTL_API: '3' },
    },
  );
  const said = stderr.replace(/^\{"level":.*\n/gm, '');
  return `${code} ${stdout}${said}`
    .replaceAll(endpoint, '<endpoint>')
    .replace(/took (= )?\S+/, 'took $1<time>')
    .replace(/"(MemberID|ClusterID|RaftTerm|ID|Name|PeerURL|ClientURL)" : .*/g, '"$1"')
    .replace(/lease [0-9a-f]+ granted/, 'lease <id> granted');
}

describe('etcdctl', needsEtcd, () => {
  let kvd: KvdCluster;
  let etcd: EtcdProcess;
  beforeAll(async () => {
    writeFileSync(secret, 'known to both');
    [kvd, etcd] = await Promise.all([
      KvdCluster.start(1, flags),
      EtcdProcess.start({ installation: installation!, flags }),
    ]);
  });
  afterAll(async () => {
    etcd?.stop();
    await kvd?.close();
    rmSync(directory, { recursive: true });
  });

  test('prints the same for user and role commands on both servers', async () => {
    const reported: string[] = [];
    const expected: string[] = [];
    for (const line of walk) {
      const [ours, theirs] = await Promise.all([ctl(kvd.endpoints[0]!, line), ctl(etcd.endpoint, line)]);
      reported.push(`${line} => ${ours}`);
      expected.push(`${line} => ${isOld ? (sinceThen[line] ?? theirs) : theirs}`);
    }
    expect(reported).toEqual(expected);
  });
});
