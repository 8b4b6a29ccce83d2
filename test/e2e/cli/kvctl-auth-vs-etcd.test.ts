/**
 * Checks that kvctl prints the same as etcdctl for users, roles and permission errors, against both
 * servers.
 */

import { Etcd3 } from 'etcd3';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runEtcdctl } from '../../support/cli/etcdctl.ts';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';
import { type CtlResult, masked } from './ctl-cases.ts';

const installation = installedEtcds().at(-1);
const flags = ['--bcrypt-cost', '4'];

/** The commands, in order. `''` is an empty argument, and the text after `<` is standard input. */
const walk: readonly string[] = [
  'auth status',
  '-w json auth status',
  '-w fields auth status',
  'user add root --new-user-password rootpw',
  'user add ann:pw',
  '-w json user add bob --no-password',
  'user add carl --interactive=false < word\n',
  'user add dora < pw\npw\n',
  'user add e:f:g',
  'user add y:p --no-password',
  'user list',
  '-w json user list',
  'role add r1',
  "role add ''",
  '-w json role add r2',
  '-w fields role add r3',
  'role list',
  '-w json role list',
  '-w fields role list',
  'role grant-permission r1 readwrite foo',
  'role grant-permission r1 read foo bar',
  'role grant-permission r1 read bar foo',
  'role grant-permission r1 write dir/ --prefix',
  'role grant-permission r1 write zed --from-key',
  'role grant-permission r1 write x z',
  "role grant-permission r2 READ '' --prefix",
  "role grant-permission r3 read '' --from-key",
  "role grant-permission r3 read ''",
  "role grant-permission r2 write '' end",
  'role get r1',
  'role get r2',
  'role get r3',
  '-w json role get r1',
  '-w fields role get r1',
  '-w protobuf role get r1',
  'role get nobody',
  'role revoke-permission r1 foo',
  'role revoke-permission r1 foo',
  'role revoke-permission r1 dir/ --prefix',
  'role revoke-permission r1 zed --from-key',
  'role revoke-permission r1 x z',
  "role revoke-permission r2 '' --prefix",
  'role grant-permission r1 readwrite a --prefix',
  'user grant-role ann r1',
  'user grant-role ann nobody',
  'user grant-role nobody r1',
  '-w json user grant-role ann r2',
  'user get ann',
  'user get ann --detail',
  '-w json user get ann',
  '-w json user get ann --detail',
  'user get nobody',
  'user get root --detail',
  'user revoke-role ann r2',
  'user revoke-role ann r2',
  'user passwd ann --interactive=false < newpw\n',
  'user delete carl',
  'role delete r3',
  '--user ann:wrong put a 1',
  'auth enable',
  'get a',
  'auth status',
  '--user root:wrong get a',
  '--user root:rootpw get a',
  '--user root --password rootpw get a',
  '--user root:rootpw --password other get a',
  '--user root get a < rootpw\n',
  '--user nobody:x get a',
  '--user ann:newpw get a',
  '--user ann:newpw put b 1',
  '--user ann:newpw auth status',
  '--user ann:newpw user get ann',
  '--user ann:newpw user get root',
  '--user ann:newpw endpoint health',
  '--user ann:wrong endpoint health',
  'endpoint health',
  '--user ann:newpw compaction 1',
  '--user ann:newpw lock a/lock true',
  '--user ann:newpw lock b/lock true',
  '--user ann:newpw txn < mod("a") > "0"\n\nput a 2\n\n\n',
  '--user root:rootpw auth status',
  '--user root:rootpw auth enable',
  '--user root:rootpw role delete root',
  '--user root:rootpw user delete root',
  '--user root:rootpw user revoke-role root root',
  '--user root:rootpw member list',
];

type Run = (args: readonly string[], stdin: string) => Promise<CtlResult>;

/** Returns each command with its outcome, without member-specific details. */
async function outcomes(run: Run, endpoint: string): Promise<string[]> {
  const results: string[] = [];
  for (const line of walk) {
    const [words, stdin = ''] = line.split(' < ', 2) as [string, string?];
    const args = words.split(' ').map((word) => (word === "''" ? '' : word));
    const { code, stdout, stderr } = masked(await run(args, stdin));
    const text = `${code} ${stdout}${stderr.replace(/^stty: .*\n/gm, '')}`;
    results.push(`${line}\n${normalize(text, args).replaceAll(endpoint, '<endpoint>')}`);
  }
  return results;
}

function normalize(text: string, args: readonly string[]): string {
  // Skips the response header, whose ids are arbitrary and whose revision is 1.
  if (args.includes('protobuf')) return text.slice(text.indexOf('\x18\x01 ') + 4);
  return text
    .replace(/("(?:cluster_id|member_id|raft_term)":)\d+/g, '$1<id>')
    .replace(/("(?:ClusterID|MemberID|RaftTerm)" : )\d+/g, '$1<id>')
    .replace(/^(\d )?[0-9a-f]+, started, .*/gm, '$1<member>')
    .replace(/\/lock\/[0-9a-f]+/g, '/lock/<lease>');
}

describe('with users and roles', needsEtcd, () => {
  let etcds: EtcdProcess[] = [];
  let kvd: KvdCluster | undefined;
  beforeAll(async () => {
    const start = (): Promise<EtcdProcess> => EtcdProcess.start({ installation: installation!, flags });
    [etcds, kvd] = await Promise.all([Promise.all([start(), start()]), KvdCluster.start(1, flags)]);
  });
  afterAll(async () => {
    for (const etcd of etcds) etcd.stop();
    await kvd?.close();
  });

  test('kvctl prints the same as etcdctl against both servers', async () => {
    const [theirs, ours] = etcds.map(({ endpoint }) => endpoint) as [string, string];
    const own = kvd!.members[0]!.endpoint;
    const etcdctl: Run = (args, stdin) =>
      runEtcdctl(installation!.etcdctl, ['--endpoints', theirs, ...args], { stdin });
    const kvctl =
      (endpoint: string): Run =>
      (args, stdin) =>
        runKvctlHere({ args, stdin }, endpoint);
    const [expected, toEtcd, toKvd] = await Promise.all([
      outcomes(etcdctl, theirs),
      outcomes(kvctl(ours), ours),
      outcomes(kvctl(own), own),
    ]);
    expect(toEtcd).toEqual(expected);
    expect(toKvd).toEqual(expected);
  });

  test.each(['etcd', 'kvd'])('clients of %s log in again when their tokens expire', async (server) => {
    const endpoint = server === 'etcd' ? etcds[1]!.endpoint : kvd!.endpoints[0]!;
    const root = new Client({ endpoints: [endpoint], username: 'root', password: 'rootpw' });
    const ann = new Client({ endpoints: [endpoint], username: 'ann', password: 'newpw' });
    const others = new Etcd3({ hosts: endpoint, auth: { username: 'ann', password: 'newpw' } });
    try {
      const watcher = ann.watch('a/', { prefix: true });
      await watcher.created;
      const { id } = await ann.lease.grant(3);
      const renewals = ann.lease.keepAlive(id)[Symbol.asyncIterator]();
      await others.put('a/1').value('1');
      for (const key of ['a/2', 'a/3']) {
        // Invalidates the user's tokens.
        await root.auth.userChangePassword('ann', 'newpw');
        await ann.watch('a/').created;
        await ann.kv.put(key, '1', { lease: id });
      }
      expect((await renewals.next()).value).toMatchObject({ ttl: 3 });
      expect((await renewals.next()).value).toMatchObject({ ttl: 3 });
      const keys: string[] = [];
      for await (const update of watcher) {
        if (update.kind === 'events') keys.push(...update.events.map(({ kv }) => String(kv.key)));
        if (keys.length >= 3) break;
      }
      expect(keys).toEqual(['a/1', 'a/2', 'a/3']);
    } finally {
      others.close();
      ann.close();
      root.close();
    }
  });
});
